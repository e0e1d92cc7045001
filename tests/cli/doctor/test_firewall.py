"""The firewall check, with rulesets that the real nft loads in a network namespace."""

from __future__ import annotations

import json
from typing import Any
from unittest import SkipTest

from twisted.trial.unittest import SynchronousTestCase

from ood.cli.doctor.facts import MachineFacts
from ood.cli.doctor.firewall import check_firewall
from ood.common.programs import run_program
from ood.system.firewall.closed_ports import Firewalls

UFW = """Status: active
Default: deny (incoming), allow (outgoing), disabled (routed)

To                         Action      From
22/tcp (OpenSSH)           LIMIT IN    Anywhere
"""
LOAD = ("unshare", "--net", "sh", "-c", "nft -f - && nft --json --terse list ruleset")
TABLE = """table inet filter {
    set web { type inet_service; elements = { 80, 443 }; }
    chain zone { tcp dport 443 accept; }
    chain input {
        type filter hook input priority 0; policy %s;
        iif lo accept; ct state established,related accept; ip protocol icmp accept
        ct state vmap { established: accept, invalid: drop }
        tcp dport 22 counter accept; udp dport 443 accept
        %s
    }
}
"""
IPTABLES = """*nat
:INPUT ACCEPT [0:0]
COMMIT
*filter
:INPUT %s [0:0]
:web - [0:0]
-A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT
-A INPUT -p icmp -j ACCEPT
-A INPUT -i lo -j ACCEPT
-A INPUT -p udp -m udp --sport 123 -j ACCEPT
-A INPUT -p tcp -m state --state NEW -m tcp --dport 22 -j ACCEPT
%s
-A web -p tcp -m tcp --dport 443 -j ACCEPT
COMMIT
"""


def closed(**facts: Any) -> list[int]:
    findings = check_firewall(
        MachineFacts(ports={"httpPort": 80, "httpsPort": 443}, firewalls=Firewalls(**facts))
    )
    return [int(finding.text.split()[3]) for finding in findings]


class FirewallTests(SynchronousTestCase):
    def test_ufw_closes_the_ports_that_no_rule_allows(self) -> None:
        self.assertEqual(closed(ufw="Status: inactive"), [])
        self.assertEqual(closed(ufw=UFW, ufw_rules="-A ufw-before-input --dport 80"), [443])
        for rule, expected in (
            ("8080 ALLOW IN Anywhere", [80, 443]),
            ("443/udp ALLOW IN Anywhere", [80, 443]),
            ("80 ALLOW OUT Anywhere", [80, 443]),
            ("192.0.2.1 80/tcp ALLOW IN Anywhere", [443]),
            ("80,443/tcp (Nginx Full (v6)) ALLOW IN Anywhere (v6)", []),
            ("1:1000/tcp on eth0 ALLOW IN Anywhere", []),
            ("Anywhere ALLOW IN 104.16.0.0/13", []),
        ):
            self.assertEqual(closed(ufw=UFW + rule), expected, rule)

    def test_nftables_closes_the_ports_that_no_rule_could_accept(self) -> None:
        if run_program(LOAD, text="table inet empty\n").returncode:
            raise SkipTest("needs nft and a network namespace")
        for policy, rules, expected in (
            ("accept", "", []),
            ("drop", "", [80, 443]),
            ("drop", "tcp dport { 80, 400-500 } ct state new accept", []),
            ("drop", "tcp dport @web accept", []),
            ("drop", "tcp dport != 25 accept", []),
            ("drop", "ip saddr 104.16.0.0/13 accept", []),
            ("drop", "iifname vmap { eth0: jump zone }", [80]),
            ("accept", "jump zone; reject", [80]),
            ("accept", "goto zone; reject", []),
            ("accept", "tcp dport 80 drop", [80]),
            ("accept", "ip saddr 192.0.2.1 tcp dport 80 drop", []),
            ("accept", "tcp dport 80 limit rate over 9/second drop", []),
        ):
            ruleset = json.loads(run_program(LOAD, text=TABLE % (policy, rules)).stdout)
            self.assertEqual(closed(nftables=ruleset["nftables"]), expected, rules)

    def test_iptables_closes_the_ports_that_no_rule_could_accept(self) -> None:
        for policy, rules, expected in (
            ("ACCEPT", "-j LOG", []),
            ("DROP", "-j LOG", [80, 443]),
            ("ACCEPT", "-j REJECT --reject-with icmp-host-prohibited;-j web", [80, 443]),
            ("ACCEPT", "-j web;-j REJECT", [80]),
            ("ACCEPT", '-p tcp -m tcp --dport 80 -m comment --comment "-j ACCEPT" -j DROP', [80]),
            ("DROP", "-p tcp -m multiport --dports 80,400:500 -j ACCEPT", []),
            ("DROP", "-m set --match-set cdn src -j ACCEPT", []),
            ("DROP", "! -i lo -j ACCEPT", []),
            ("DROP", "-j NFQUEUE", []),
            ("ACCEPT", "-s 192.0.2.1/32 -j DROP", []),
            ("ACCEPT", "-p tcp -m connlimit --connlimit-above 9 -j REJECT", []),
        ):
            lines = "\n".join(f"-A INPUT {rule}" for rule in rules.split(";"))
            self.assertEqual(closed(iptables=IPTABLES % (policy, lines)), expected, rules)
