"""Cluster certificates against pebble: one machine orders, any answers the CA, all serve."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

from twisted.internet import reactor
from twisted.internet.defer import Deferred, DeferredList
from twisted.internet.task import deferLater
from twisted.trial.unittest import TestCase

from ood.common.clock import MonotonicClock
from tests.certs.machines import ClusterMachines
from tests.integration.certs.test_service import (
    HTTP,
    PATIENCE_SECONDS,
    PAUSE_SECONDS,
    TLS,
    document,
)
from tests.support.pebble import MISSING, Pebble, serve_http, serve_tls
from tests.support.shown import shown, told

NAMES = ("one", "two", "three")
SHOP = "shop.ood-test.com"


class ClusterTests(TestCase):
    """Three machines; the CA's validation requests go to the one named by :attr:`asked`."""

    if MISSING:
        skip = MISSING
    timeout = 180

    def setUp(self) -> None:
        self.ca = Pebble(0)
        self.addCleanup(self.ca.stop)
        self.ca.start()
        directory = Path(self.mktemp()).absolute()
        self.machines = ClusterMachines(directory, reactor, MonotonicClock(reactor), *NAMES)
        self.addCleanup(self.stop_all)
        self.asked = "three"
        for port in (
            serve_http(reactor, self.ca.http_port, self),
            serve_tls(reactor, self.ca.tls_port, self),
        ):
            self.addCleanup(port.stopListening)

    def stop_all(self) -> Deferred[Any]:
        return DeferredList([part.stopService() for part in self.machines.parts.values()])

    def token(self, host: str, path_token: str) -> bytes | None:
        return told(self.machines.parts[self.asked]).token(host, path_token)

    def challenge(self, server_name: str) -> Any:
        return told(self.machines.parts[self.asked]).challenge(server_name)

    def begin(self, *names: str, domain: str = SHOP, **settings: Any) -> None:
        """Start machines; the first one places the orders."""
        ca = {"acme_directory": self.ca.url, "acme_ca_file": str(self.ca.ca_file)}
        settings = {**ca, "acme_agree_tos": True, "acme_challenges": HTTP, **settings}
        for name in names:
            part = self.machines.make(name)
            part.converge(document((domain,), **settings))
            part.startService()

    async def until(self, condition: Callable[[], Any], what: str) -> None:
        for _ in range(int(PATIENCE_SECONDS / PAUSE_SECONDS)):
            if condition():
                return
            await deferLater(reactor, PAUSE_SECONDS)
        self.fail(f"{what}\n{self.machines.events}\n{self.ca.log.read_text()[-3000:]}")

    def served(self, name: str = SHOP) -> set[str]:
        """Return the fingerprints that the machines serve, with "" for none."""
        found = [shown(part, name) for part in self.machines.parts.values()]
        return {one.fingerprint if one else "" for one in found}

    async def all_serve(self, name: str = SHOP) -> str:
        """Wait until all machines serve the same certificate; return its fingerprint."""
        await self.until(
            lambda: len(self.served(name)) == 1 and "" not in self.served(name),
            f"all machines serve {name}",
        )
        return self.served(name).pop()

    def placed(self) -> int:
        """Return the number of orders that the CA has received."""
        return len(re.findall(r"There are now \d+ orders in the db", self.ca.log.read_text()))

    def test_one_machine_orders_and_all_serve_the_certificate(self) -> Deferred[None]:
        """One machine orders, another answers the CA, and all serve the same certificate."""

        async def work() -> None:
            self.begin(*NAMES)
            await self.all_serve()
            self.assertEqual(self.placed(), 1)
            self.assertEqual(
                [name for name, _, text in self.machines.events if "has a certificate" in text],
                ["one"],
            )
            left = [key for key in self.machines.shared.values if key.startswith("certs/answers")]
            self.assertEqual(left, [])

        return Deferred.fromCoroutine(work())

    def test_single_order_suffices_with_the_tls_challenge(self) -> Deferred[None]:
        """A single order also suffices with tls-alpn-01."""

        async def work() -> None:
            self.begin(*NAMES, acme_challenges=TLS)
            await self.all_serve()
            self.assertEqual(self.placed(), 1)

        return Deferred.fromCoroutine(work())

    def test_dns_hook_runs_only_once_for_the_whole_cluster(self) -> Deferred[None]:
        async def work() -> None:
            hook = tuple(self.ca.hook())
            self.begin(
                *NAMES,
                domain="*.ood-test.com",
                acme_dns_hook=hook,
                acme_challenges=("dns-01",),
            )
            await self.all_serve("any.ood-test.com")
            calls = [line.split()[0] for line in self.ca.hook_calls()]
            self.assertEqual(calls, ["add", "remove"])

        return Deferred.fromCoroutine(work())

    def dies_at(self, key: str) -> Deferred[None]:
        """Kill the ordering machine once it has shared ``key``; check that another takes over."""

        async def work() -> None:
            self.begin("one")
            connection = self.machines.connections["one"]
            connection.dies_at = f"certs/{key}"
            self.begin("two", "three")
            await connection.died
            self.machines.shared.lose("certificates")
            dead = self.machines.parts.pop("one")
            self.addCleanup(dead.stopService)
            await self.all_serve()
            self.assertEqual(self.machines.orders(), "two")
            self.assertEqual(self.placed(), 1)

        return Deferred.fromCoroutine(work())

    def test_dies_with_order(self) -> Deferred[None]:
        """If a machine dies after placing an order, another machine resumes that order."""
        return self.dies_at(f"files/orders/{SHOP}")

    def test_dies_with_answer(self) -> Deferred[None]:
        """If a machine dies after publishing the challenge, another resumes its order."""
        return self.dies_at("answers/")

    def test_renewed_from_anywhere(self) -> Deferred[None]:
        """Any machine can renew or revoke a certificate, and all serve the new one."""

        async def work() -> None:
            self.begin(*NAMES)
            first = await self.all_serve()
            status = await self.machines.parts["two"].renew_certificate(SHOP)
            self.assertNotEqual(status.fingerprint, first)
            self.assertEqual(await self.all_serve(), status.fingerprint)
            revoked = await self.machines.parts["three"].revoke_certificate(SHOP)
            self.assertEqual(await self.all_serve(), revoked.fingerprint)

        return Deferred.fromCoroutine(work())

    def test_all_machines_report_the_same_failed_order(self) -> Deferred[None]:
        """After one failed order, all machines report the same reason and retry time."""

        async def work() -> None:
            self.token = lambda *_: None  # type: ignore[method-assign]
            self.begin(*NAMES)
            states = [part.app_certificate for part in self.machines.parts.values()]
            await self.until(
                lambda: all("next try" in " ".join(state("shop").trouble) for state in states),
                "all know of the failure",
            )
            self.assertEqual(len({state("shop").trouble for state in states}), 1)
            self.assertEqual(self.placed(), 1)

        return Deferred.fromCoroutine(work())
