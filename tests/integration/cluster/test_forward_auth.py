"""Forward authentication with the app and its server on different members."""

from __future__ import annotations

from tests.integration.cluster.case import ClusterCase
from tests.integration.proxy.test_forward_auth import PROTECT, SHOP, SSO
from tests.support.http import get
from tests.support.sources import write_sources


class ForwardAuthTests(ClusterCase):
    def test_every_member_asks_the_server(self) -> None:
        one, two, three = self.machines.values()
        for member, name, script in ((one, "shop", SHOP), (two, "sso", SSO)):
            write_sources(member.directory / name, {"server.js": script})
            member.ood("init", name, str(member.directory / name), "-s", "machines", member.name)
            member.ood("start", name)
        login_page = three.run("config", "-a", "shop", "-s", "forwardAuth./", "sso")
        self.assertIn("admits anyone", login_page.stderr)
        three.ood(*PROTECT, "-s", "domains", "shop.test")
        with self.machines.client.network():
            for address in (one.address, two.address, three.address):
                self.assertEqual(get(80, "shop.test", address=address).status, 302)
                self.assertEqual(get(80, "shop.test", address=address, Cookie="ok").body, b"ann")
