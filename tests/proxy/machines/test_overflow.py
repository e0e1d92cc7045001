"""An overloaded machine passes requests on to the others."""

from __future__ import annotations

from ood.model.document import App
from tests.proxy.machines.support import CLOSING, MachinesTestCase
from tests.proxy.support import Server, Wire

GET = b"GET /page HTTP/1.1\r\nHost: site.localhost\r\n\r\n"


class OverflowTests(MachinesTestCase):
    timeout = 20
    workers = (1, 1)
    site = App(cwd="/", concurrency=1)

    async def request(self) -> Wire:
        client = await self.one.client()
        client.send(GET)
        return client

    async def occupy(self, server: Server) -> Wire:
        await self.request()
        wire = await server.next()
        await wire.until(b"\r\n\r\n")
        return wire

    async def assert_next_request_waits_for(self, local: Wire) -> None:
        client = await self.request()
        policy = self.one.proxy.context.gates.by_app["site"].queue.policy
        await self.eventually(lambda: policy.is_overloaded)
        local.send(CLOSING)
        _, response = await self.answer(self.one.servers[0], client)
        self.assertIn(b" 200 ", response)

    async def test_requests_wait_only_once_the_other_machine_is_full_too(self) -> None:
        local = await self.occupy(self.one.servers[0])
        await self.occupy(self.two.servers[0])
        await self.assert_next_request_waits_for(local)

    async def test_sticky_requests_stay(self) -> None:
        self.converge(sticky="cookie")
        await self.assert_next_request_waits_for(await self.occupy(self.one.servers[0]))
