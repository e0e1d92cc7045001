"""Choosing a machine's name and address."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.cluster.features.lifecycle.machine import (
    choose_machine_address,
    choose_machine_name,
    parse_member_address,
)
from ood.errors import InvalidError, QuestionError

LOOPBACK = ["127.0.0.1", "::1"]
SERVER = {
    "lo": LOOPBACK,
    "eth0": ["10.0.0.1", "2001:db8::1", "fe80::1"],
    "docker0": ["172.17.0.1"],
}


class AddressTests(SynchronousTestCase):
    """Machines with one address, with several, and with none."""

    def test_container_networks_are_ignored_and_ipv4_is_preferred(self) -> None:
        """Container networks are ignored, and IPv4 is preferred over IPv6."""
        self.assertEqual(choose_machine_address(None, SERVER), "10.0.0.1")
        self.assertEqual(choose_machine_address("2001:DB8::1", SERVER), "2001:db8::1")
        self.assertEqual(
            choose_machine_address(None, {"eth0": ["2001:db8::1", "fe80::1"]}), "2001:db8::1"
        )

    def test_user_is_asked_if_there_are_several_candidates(self) -> None:
        """With several candidates the user is asked, with each address's interface as a hint."""
        own = {**SERVER, "eth1": ["203.0.113.1"]}
        error = self.assertRaises(QuestionError, choose_machine_address, None, own)
        self.assertEqual(error.option, "address")
        choices = [(one.value, one.text) for one in error.choices]
        self.assertEqual(choices, [("10.0.0.1", "eth0"), ("203.0.113.1", "eth1")])

    def test_host_names_foreign_and_loopback_addresses_are_rejected(self) -> None:
        """Host names, other machines' addresses and loopback addresses are rejected."""
        for wanted in ("server1", "10.0.0.2", "127.0.0.1"):
            error = self.assertRaises(InvalidError, choose_machine_address, wanted, SERVER)
            self.assertIn("10.0.0.1", error.message)
        self.assertRaises(InvalidError, choose_machine_address, None, {"lo": LOOPBACK})


class NameTests(SynchronousTestCase):
    def test_default_name_is_the_host_name_without_its_domain(self) -> None:
        self.assertEqual(choose_machine_name(None, "Web-1.example.com"), "web-1")
        self.assertEqual(choose_machine_name("web2", "other"), "web2")
        for wrong in ("", "a b", "-a", "a.b", "a" * 64):
            self.assertRaises(InvalidError, choose_machine_name, wrong, "other")

    def test_member_is_a_name_or_address_with_an_optional_port(self) -> None:
        """The member to join through is a name or an address, with an optional port."""
        for text, expected in (
            ("server1", ("server1", 2017)),
            ("10.0.0.1:3000", ("10.0.0.1", 3000)),
            ("2001:db8::1", ("2001:db8::1", 2017)),
            ("[2001:db8::1]:3000", ("2001:db8::1", 3000)),
        ):
            self.assertEqual(parse_member_address(text), expected)
        for wrong in ("", "http://server1", "server1/x", "server1:x", "a@server1"):
            self.assertRaises(InvalidError, parse_member_address, wrong)
