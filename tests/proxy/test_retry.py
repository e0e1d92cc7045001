"""Which requests may be retried on another worker."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.core.heads import Request, parse_request
from ood.proxy.core.retry import POISONED_MAX, RetryPolicy


def request(target: str = "/", method: str = "GET", fields: str = "") -> Request:
    head = f"{method} {target} HTTP/1.1\r\nHost: a.example\r\n{fields}\r\n"
    parsed = parse_request(head.encode())
    assert parsed is not None
    return parsed


class RetryPolicyTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.retries = RetryPolicy()

    def may_retry(self, *arguments: str) -> bool:
        return self.retries.may_retry("shop", request(*arguments))

    def test_only_idempotent_requests_without_a_body_are_retried(self) -> None:
        """Only idempotent requests without a body, which would be gone, are retried."""
        self.assertTrue(self.may_retry("/", "HEAD"))
        self.assertFalse(self.may_retry("/", "POST"))
        self.assertFalse(self.may_retry("/", "PUT", "Content-Length: 1\r\n"))

    def test_request_that_killed_two_workers_is_not_retried(self) -> None:
        """A request that killed two workers is not retried until answered; others still are."""
        self.retries.mark_poisoned("shop", request("/a?1"))
        self.assertFalse(self.may_retry("/a?1"))
        for other in (("/a?2",), ("/a?1", "HEAD")):
            self.assertTrue(self.may_retry(*other))
        self.assertTrue(self.retries.may_retry("blog", request("/a?1")))
        self.retries.answered("blog", request("/a?1"))
        self.assertFalse(self.may_retry("/a?1"))
        self.retries.answered("shop", request("/a?1"))
        self.assertTrue(self.may_retry("/a?1"))

    def test_oldest_marked_request_is_forgotten_when_the_table_is_full(self) -> None:
        """The least recently marked request is forgotten when the table is full."""
        for number in range(POISONED_MAX):
            self.retries.mark_poisoned("shop", request(f"/{number}"))
        self.retries.mark_poisoned("shop", request("/0"))
        self.retries.mark_poisoned("shop", request("/new"))
        self.assertEqual([self.may_retry(f"/{n}") for n in (0, 1, 2)], [False, True, False])
