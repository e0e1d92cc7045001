"""The contract that both the in-memory CA and a real CA must satisfy."""

from __future__ import annotations

from typing import Any

from twisted.internet.defer import Deferred

from ood.certs.errors import AcmeError
from ood.certs.pem import load_pair, new_key

NAMES = ("shop.ood-test.com", "www.ood-test.com")


class CaContract:
    """Mixin that needs ``http`` (the http-01 responder) and two methods.

    ``client()`` returns a client with its own account; ``spoil(name)`` makes validation of a name
    fail.
    """

    def test_certificate_matches_the_names_and_the_key(self: Any) -> Deferred[None]:
        """The certificate matches the names and the key, and no challenge is left behind."""

        async def work() -> None:
            key = new_key("p384")
            chain = await self.client().issue(NAMES, key, [self.http])
            certificate, leaf = load_pair(key, b"".join(chain), "acme")
            self.assertEqual(set(certificate.names), set(NAMES))
            self.assertTrue(leaf.ari_id)
            self.assertEqual(self.http.answers, {})

        return Deferred.fromCoroutine(work())

    def test_name_that_another_server_answers_for_fails_readably(self: Any) -> Deferred[None]:
        async def work() -> None:
            self.spoil(NAMES[0])
            with self.assertRaises(AcmeError) as caught:
                await self.client().issue(NAMES[:1], new_key("p384"), [self.http])
            self.assertEqual(caught.exception.kind, "unauthorized")
            self.assertIn("a different server answers", caught.exception.message)
            self.assertEqual(self.http.answers, {})

        return Deferred.fromCoroutine(work())

    def test_earlier_order_is_resumed_or_placed_again(self: Any) -> Deferred[None]:
        """An earlier order is resumed, and an order that no longer exists is placed again."""

        async def work() -> None:
            client, key, names = self.client(), new_key("p384"), NAMES[:1]
            orders: list[str] = []
            first = await client.issue(names, key, [self.http], began=orders.append)
            again = await client.issue(names, key, [self.http], order=orders[0])
            self.assertEqual(first, again)
            gone = orders[0] + "x"
            await client.issue(names, key, [self.http], order=gone, began=orders.append)
            self.assertEqual(len(orders), 2)

        return Deferred.fromCoroutine(work())
