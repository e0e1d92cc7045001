"""Which requests may go to a second worker."""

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

    def test_harmless(self) -> None:
        """Only what does no harm the second time, and has no body that would be gone."""
        self.assertTrue(self.may_retry("/", "HEAD"))
        self.assertFalse(self.may_retry("/", "POST"))
        self.assertFalse(self.may_retry("/", "PUT", "Content-Length: 1\r\n"))

    def test_deadly(self) -> None:
        """What ended two is not repeated until it was answered; nothing else suffers."""
        self.retries.mark_poisoned("shop", request("/a?1"))
        self.assertFalse(self.may_retry("/a?1"))
        for other in (("/a?2",), ("/a?1", "HEAD")):
            self.assertTrue(self.may_retry(*other))
        self.assertTrue(self.retries.may_retry("blog", request("/a?1")))
        self.retries.answered("blog", request("/a?1"))
        self.assertFalse(self.may_retry("/a?1"))
        self.retries.answered("shop", request("/a?1"))
        self.assertTrue(self.may_retry("/a?1"))

    def test_bounded(self) -> None:
        """The oldest one is forgotten when there are many; one seen again is no old one."""
        for number in range(POISONED_MAX):
            self.retries.mark_poisoned("shop", request(f"/{number}"))
        self.retries.mark_poisoned("shop", request("/0"))
        self.retries.mark_poisoned("shop", request("/new"))
        self.assertEqual([self.may_retry(f"/{n}") for n in (0, 1, 2)], [False, True, False])
