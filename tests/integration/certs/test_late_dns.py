"""A domain whose record is added after the app's start, and lost later."""

from __future__ import annotations

from ood.common.speed import SPEED, WAIT_SPEED
from ood.system.dns.request import NAME_SERVER
from tests.integration.certs.test_end_to_end import SHOP, AcmeServiceCase
from tests.support.ood import wait_until


class LateDnsTests(AcmeServiceCase):
    def set_ports(self) -> None:
        super().set_ports()
        server = f"127.0.0.1:{self.ca.dns_port}"
        self.service.environment |= {NAME_SERVER: server, WAIT_SPEED: "30", SPEED: "200"}

    def codes(self) -> list[str]:
        return [problem["code"] for problem in self.service.json("problems")["problems"]]

    def test_missing_record_is_named_and_the_certificate_follows_it(self) -> None:
        self.ca.resolve_to("")
        self.agree()
        self.service.ood("init", SHOP, "--cwd", str(self.site))
        self.assertIn(f"{SHOP} doesn't resolve: add an A record", self.service.ood("start", SHOP))
        wait_until(lambda: "add an A record" in self.state(SHOP)["trouble"], "the reason")
        self.assertNotIn("dns_missing", self.codes())

        self.ca.resolve_to("127.0.0.1")
        self.until_valid(SHOP)
        self.assertNotIn("record", self.service.ood("start", SHOP))
        self.assertIn(f"{SHOP} points to this server", self.service.run("doctor").stdout)

        self.ca.resolve_to("")
        wait_until(lambda: "dns_missing" in self.codes(), "the lost record is a problem")
