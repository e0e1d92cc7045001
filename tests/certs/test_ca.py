"""The in-memory CA satisfies the same contract as real ones."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from twisted.internet import reactor
from twisted.trial.unittest import TestCase

from ood.certs.account import AcmeSession
from ood.certs.client import AcmeClient
from ood.certs.errors import AcmeError
from ood.certs.jose import AccountKey
from ood.certs.pem import new_key
from ood.certs.responders import HttpResponder
from ood.common.clock import MonotonicClock
from ood.net.httpsclient import Response
from tests.certs.ca import BASE, MemoryCa
from tests.certs.contract import NAMES, CaContract


class MemoryTests(CaContract, TestCase):
    timeout = 30

    def setUp(self) -> None:
        self.clock: Any = MonotonicClock(reactor)
        self.ca = MemoryCa(self.clock)
        self.http = HttpResponder()

    def client(self) -> AcmeClient:
        key = AccountKey.generate()
        session = AcmeSession(self.ca, self.clock, self.ca.now, f"{BASE}/dir", key)
        return AcmeClient(session, self.clock)

    def spoil(self, name: str) -> None:
        self.ca.bad.add(name)

    async def test_client_rejects_a_name_it_did_not_order(self) -> None:
        """The client rejects a name it did not order, so a CA can't choose what goes into DNS."""
        honest = self.ca._authz

        def lying(rest: str, payload: Any) -> Response:
            reply = honest(rest, payload)
            return replace(reply, body=reply.body.replace(NAMES[0].encode(), b"bank.example"))

        self.patch(self.ca, "_authz", lying)
        with self.assertRaises(AcmeError) as caught:
            await self.client().issue(NAMES[:1], new_key("p384"), [self.http])
        self.assertIn("not ordered", caught.exception.message)
        self.assertEqual(self.ca.chosen, [])
