"""A firewall or a DNS record that keeps visitors out is a problem."""

from __future__ import annotations

from collections.abc import Collection
from types import SimpleNamespace
from typing import Any

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.model.document import Document, Settings
from ood.model.http.domain_targets import DomainTarget, judge_domain
from ood.problems.sources.reachability import DNS_SECONDS, FIREWALL_SECONDS, DnsProbe, FirewallProbe
from ood.system.firewall.closed_ports import Firewalls
from ood.system.firewall.request import ClosedPort

DOMAINS = {"shop.example.com": "shop"}
HERE = "192.0.2.1"
DENY = "Default: deny (incoming)\n"


def firewall_commands(ufw: str, **settings: Any) -> list[str]:
    async def call(
        _program: object, ports: list[int], *_: object, **__: object
    ) -> list[ClosedPort]:
        return [closed for port in ports for closed in Firewalls(ufw=ufw).closing(port)]

    store: Any = SimpleNamespace(document=Document(settings=Settings(**settings)))
    runner: Any = SimpleNamespace(call=call)
    probe = FirewallProbe(clock := Clock(), store, runner, DOMAINS.copy, lambda _: 443)
    probe.startService()
    clock.advance(FIREWALL_SECONDS)
    return [trouble.command for trouble in probe() or ()]


class FirewallTests(SynchronousTestCase):
    def test_closed_ports_are_one_problem_with_one_command(self) -> None:
        command = "sudo ufw allow 80/tcp && sudo ufw allow 443/tcp"
        self.assertEqual(firewall_commands(DENY), [command])

    def test_port_that_visitors_do_not_need_may_be_closed(self) -> None:
        self.assertEqual(firewall_commands(f"{DENY}443/tcp   ALLOW IN    Anywhere\n"), [])
        self.assertEqual(firewall_commands(DENY, listen="loopback"), [])
        self.assertEqual(firewall_commands(DENY, trusted_proxies=("127.0.0.1/32",)), [])


class DnsTests(SynchronousTestCase):
    def test_record_is_missed_only_once_it_has_existed_and_until_it_is_back(self) -> None:
        async def find(names: Collection[str]) -> dict[str, DomainTarget]:
            return dict.fromkeys(names, judge_domain(answers[-1], [HERE]))

        answers: list[list[str] | None] = [None]
        probe = DnsProbe(clock := Clock(), DOMAINS.copy, find, ())
        probe.startService()
        for answer, problems in (([], 0), ([HERE], 0), (None, 0), ([], 1), (None, 1), ([HERE], 0)):
            answers.append(answer)
            clock.advance(DNS_SECONDS)
            self.assertEqual(len(probe() or ()), problems, answers)
