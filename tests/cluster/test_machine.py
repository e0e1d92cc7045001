"""What a machine is called, and where others reach it."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.cluster.features.lifecycle.machine import machine_address, machine_name, parse_member
from ood.errors import InvalidError, QuestionError

LOOPBACK = ["127.0.0.1", "::1"]
SERVER = {
    "lo": LOOPBACK,
    "eth0": ["10.0.0.1", "2001:db8::1", "fe80::1"],
    "docker0": ["172.17.0.1"],
}


class AddressTests(SynchronousTestCase):
    """Machines with one address, with several, and with none."""

    def test_one(self) -> None:
        """Containers' networks don't count, nor does IPv6 beside IPv4."""
        self.assertEqual(machine_address(None, SERVER), "10.0.0.1")
        self.assertEqual(machine_address("2001:DB8::1", SERVER), "2001:db8::1")
        self.assertEqual(machine_address(None, {"eth0": ["2001:db8::1", "fe80::1"]}), "2001:db8::1")

    def test_several(self) -> None:
        """Which one it is can't be known: it is asked, and the interfaces help to choose."""
        own = {**SERVER, "eth1": ["203.0.113.1"]}
        error = self.assertRaises(QuestionError, machine_address, None, own)
        self.assertEqual(error.option, "address")
        choices = [(one.value, one.text) for one in error.choices]
        self.assertEqual(choices, [("10.0.0.1", "eth0"), ("203.0.113.1", "eth1")])

    def test_wrong(self) -> None:
        """What is no address, another machine's, or of no use to others is refused."""
        for wanted in ("server1", "10.0.0.2", "127.0.0.1"):
            error = self.assertRaises(InvalidError, machine_address, wanted, SERVER)
            self.assertIn("10.0.0.1", error.message)
        self.assertRaises(InvalidError, machine_address, None, {"lo": LOOPBACK})


class NameTests(SynchronousTestCase):
    """Names of machines, as people give them."""

    def test_own(self) -> None:
        """Without a name it is the host's, without the domain."""
        self.assertEqual(machine_name(None, "Web-1.example.com"), "web-1")
        self.assertEqual(machine_name("web2", "other"), "web2")
        for wrong in ("", "a b", "-a", "a.b", "a" * 64):
            self.assertRaises(InvalidError, machine_name, wrong, "other")

    def test_member(self) -> None:
        """A machine to join by: a name or an address, with or without a port."""
        for text, expected in (
            ("server1", ("server1", 2017)),
            ("10.0.0.1:3000", ("10.0.0.1", 3000)),
            ("2001:db8::1", ("2001:db8::1", 2017)),
            ("[2001:db8::1]:3000", ("2001:db8::1", 3000)),
        ):
            self.assertEqual(parse_member(text), expected)
        for wrong in ("", "http://server1", "server1/x", "server1:x", "a@server1"):
            self.assertRaises(InvalidError, parse_member, wrong)
