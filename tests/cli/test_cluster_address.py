"""``ood cluster address``, and the routes that it uses."""

from __future__ import annotations

from unittest import mock

from ood.cli import packages
from ood.errors import OodError
from ood.model.cluster.addresses import NO_KEEPALIVED, AddressFault
from ood.testing.addresses import MemoryAddresses
from tests.cli.support import CliCase

ADDRESS = "203.0.113.10"
HINT = "install it: sudo apt install keepalived"


class NoKeepalivedError(OodError):
    code = NO_KEEPALIVED


class AddressTests(CliCase):
    """Floating addresses."""

    def setUp(self) -> None:
        super().setUp()
        self.addresses = self.api.address_handlers.addresses = MemoryAddresses()

    def test_standalone_machine_suggests_creating_a_cluster(self) -> None:
        """On a standalone machine, the error suggests ``ood cluster create``."""
        self.api.address_handlers.addresses = None
        for arguments in ((), (ADDRESS,), ("--off", ADDRESS)):
            result = self.ood("cluster", "address", *arguments)
            self.assertEqual(result.status, 1)
            self.assertIn("ood cluster create", result.err)

    def test_empty_list_shows_how_to_add_an_address(self) -> None:
        """Without addresses, the output shows how to add one."""
        result = self.ood("cluster", "address")
        self.assertEqual(result.status, 0)
        self.assertIn("ood cluster address IP", result.out)

    def test_addresses_can_be_added_listed_and_removed(self) -> None:
        """Addresses can be added with or without a prefix length, listed and removed."""
        result = self.ood("cluster", "address", f"{ADDRESS}/24", "2001:db8::10")
        self.assertEqual(result.status, 0, result.err)
        self.assertIn(f"{ADDRESS}  server1", result.out)
        self.assertEqual(self.ood("cluster", "address", "--off", "2001:db8::10").status, 0)
        self.assertEqual(self.addresses.known, (ADDRESS,))
        self.assertEqual(self.ood("cluster", "address", "--off", "2001:db8::10").status, 1)

    def test_invalid_addresses_and_missing_arguments_are_reported(self) -> None:
        self.assertIn("is not an IP address", self.ood("cluster", "address", "shop.example").err)
        self.assertEqual(self.ood("cluster", "address", "--off").status, 2)
        answer = self.ood("--json", "cluster", "address", "127.0.0.1")
        self.assertIn("127.0.0.1", answer.out + answer.err)

    def test_machine_that_cannot_hold_addresses_is_reported_once(self) -> None:
        """A machine that can't hold addresses is reported once. An unheld address exits with 3."""
        self.ood("cluster", "address", ADDRESS, "203.0.113.11")
        trouble = AddressFault(
            code=NO_KEEPALIVED, reason="there is no program keepalived", hint=HINT
        )
        for address in self.addresses.known:
            self.addresses.change(address, troubles={"server2": trouble})
        result = self.ood("cluster", "address")
        self.assertEqual(result.status, 0)
        self.assertEqual(result.out.count("server2 can't take any"), 1)
        self.assertIn("apt install keepalived", result.out)
        self.addresses.change(ADDRESS, machines=())
        result = self.ood("cluster", "address")
        self.assertEqual(result.status, 3)
        self.assertIn(f"{ADDRESS}  nowhere", result.out)

    def test_missing_keepalived_is_installed(self) -> None:
        """A missing keepalived is installed, and the address is then added."""
        self.addresses.failures.append(NoKeepalivedError("there is no program keepalived", HINT))
        installed = []

        async def install(
            _output: object, package: packages.DebianPackage, _missing: object
        ) -> None:
            installed.append(package.name)

        with mock.patch.object(packages, "install_package", install):
            result = self.ood("cluster", "address", ADDRESS)
        self.assertEqual((result.status, installed), (0, ["keepalived"]), result.err)
        self.assertEqual(self.addresses.known, (ADDRESS,))
