"""Sticky clients keep their worker, whichever machine they connect to."""

from __future__ import annotations

import re

from ood.model.document import App
from tests.proxy.machines.support import Machine, MachinesTestCase
from tests.proxy.support import Server

SET = re.compile(rb"Set-Cookie: (ood-worker[A-Za-z0-9_-]*=[A-Za-z0-9_-]+);")
GET = b"GET / HTTP/1.1\r\nHost: site.localhost\r\n"


class StickyTestCase(MachinesTestCase):
    workers = (2, 2, 2)

    async def ask(self, machine: Machine, cookie: bytes = b"") -> tuple[Server, bytes]:
        """Send a request to a machine; return the server that answered and the client's cookie."""
        client = await machine.client()
        client.send(GET + (b"Cookie: %b\r\n\r\n" % cookie if cookie else b"\r\n"))
        servers = [server for one in self.machines for server in one.servers]
        await self.eventually(lambda: any(server.wires for server in servers))
        server = next(one for one in servers if one.wires)
        _, answer = await self.answer(server, client)
        given = SET.search(answer)
        return server, cookie if given is None else given[1]


class ByCookieTests(StickyTestCase):
    site = App(cwd="/", sticky="cookie")

    async def test_every_machine_routes_a_cookie_to_the_same_worker(self) -> None:
        """Every machine routes a cookie to the same worker and leaves the cookie unchanged."""
        for machine in self.machines:
            server, cookie = await self.ask(machine)
            self.assertIn(server, machine.servers)
            for other in self.machines:
                self.assertEqual(await self.ask(other, cookie), (server, cookie))

    async def test_a_machine_that_is_gone(self) -> None:
        """If its machine is gone, the client gets another worker and sticks to that."""
        one, two, three = self.machines
        _, cookie = await self.ask(three)
        await three.proxy.stopService()
        server, new = await self.ask(one, cookie)
        self.assertIn(server, one.servers)
        self.assertNotEqual(cookie, new)
        self.tell(three)
        self.assertEqual(await self.ask(two, new), (server, new))

    async def test_a_worker_that_is_gone(self) -> None:
        """A replaced worker's clients go to its successor on the same machine."""
        one, two, _ = self.machines
        server, cookie = await self.ask(two)
        place = two.servers.index(server)
        old = two.app.backends[place]
        two.add_worker()
        successor = two.app.backends.pop()
        successor.worker.instance = old.worker.instance
        two.app.backends[place] = successor
        found, new = await self.ask(one, cookie)
        self.assertIs(found, two.servers[-1])
        self.assertNotEqual(cookie, new)


class ByAddressTests(StickyTestCase):
    site = App(cwd="/", sticky="ip")

    async def test_all_machines_route_a_client_to_the_same_worker(self) -> None:
        """All machines route a client to the same worker, also after a machine is lost."""
        servers = {(await self.ask(machine))[0] for machine in self.machines}
        (server,) = servers
        home = next(one for one in self.machines if server in one.servers)
        rest = [one for one in self.machines if one is not home]
        await home.proxy.stopService()
        self.tell(home)
        (other,) = {(await self.ask(machine))[0] for machine in rest}
        self.assertTrue(any(other in one.servers for one in rest))
