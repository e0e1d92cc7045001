"""Floating addresses: parsing, interface choice, keepalived's configuration and its check."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from ipaddress import ip_interface
from pathlib import Path
from types import SimpleNamespace

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SkipTest, SynchronousTestCase

import ood
from ood.cluster.address import check, keepalived
from ood.cluster.address.configuration import (
    InterfaceBinding,
    NoInterfaceError,
    VrrpInstance,
    find_binding,
    interface_address,
    render_configuration,
)
from ood.errors import InvalidError
from ood.model.cluster.addresses import FloatingAddress, parse_address
from tests.support.machines import why_not

FLOATING = FloatingAddress(address="203.0.113.10")
MEMBER = "10.0.0.1"


def interfaces(**addresses: str):
    return {name: [ip_interface(one) for one in text.split()] for name, text in addresses.items()}


class ParseTests(SynchronousTestCase):
    def test_address_is_parsed_with_or_without_a_prefix_length(self) -> None:
        for text, address, length in (
            ("203.0.113.10", "203.0.113.10", None),
            ("203.0.113.10/24", "203.0.113.10", 24),
            ("10.0.0.7/32", "10.0.0.7", 32),
            ("2001:DB8::10/64", "2001:db8::10", 64),
        ):
            self.assertEqual(parse_address(text), FloatingAddress(address=address, length=length))

    def test_unusable_address_is_rejected_and_quoted_in_the_error(self) -> None:
        """An address that visitors could not use is rejected and quoted in the error."""
        for text in (
            "shop.example",
            "203.0.113.300",
            "203.0.113.10/33",
            "127.0.0.1",
            "224.0.0.18",
            "0.0.0.0",
            "255.255.255.255",
            "fe80::1",
            "2001:db8::1%eth0",
            "203.0.113.0/24",
            "203.0.113.255/24",
            "",
        ):
            error = self.assertRaises(InvalidError, parse_address, text)
            self.assertIn(f"address: {text} is", error.message)


class KeepalivedTests(SynchronousTestCase):
    """Supervision of keepalived, with a fake process."""

    def setUp(self) -> None:
        self.directory = Path(self.mktemp())
        self.directory.mkdir()
        self.clock = Clock()
        self.found: list[set[str]] = []
        self.processes: list[SimpleNamespace] = []
        self.patch(keepalived, "find_keepalived", lambda: "keepalived")
        self.patch(keepalived, "start_daemon", self.start)
        self.keepalived = keepalived.Keepalived(None, self.clock, self.directory)
        self.keepalived.configure("text")

    def start(self, *_: object) -> SimpleNamespace:
        self.found.append({path.name for path in self.directory.iterdir()})
        end: Deferred[None] = Deferred()
        self.processes.append(SimpleNamespace(running=True, ended=lambda: end))
        return self.processes[-1]

    def run_it(self) -> None:
        self.keepalived.start()
        self.addCleanup(
            lambda: self.successResultOf(Deferred.fromCoroutine(self.keepalived.stop()))
        )

    def end(self) -> None:
        """Make the process exit on its own."""
        self.processes[-1].running = False
        self.processes[-1].ended().callback(None)

    def test_another_process_has_its_number(self) -> None:
        """Stale PID files from the last boot are removed before keepalived starts."""
        for name in (keepalived.PID_FILE, keepalived.VRRP_PID_FILE):
            (self.directory / name).write_text(str(os.getpid()))
        self.run_it()
        self.assertEqual(self.found, [{keepalived.CONFIGURATION}])

    def test_keepalived_that_dies_is_restarted_immediately(self) -> None:
        self.run_it()
        self.clock.advance(keepalived.RETRY_SECONDS)
        self.end()
        self.assertEqual((len(self.processes), self.keepalived.problem), (2, None))

    def test_keepalived_that_dies_of_an_early_reload_is_no_problem(self) -> None:
        self.run_it()
        self.processes[0].pid = 0
        self.patch(keepalived, "os", SimpleNamespace(kill=lambda *_: None, environ={}, defpath=""))
        self.keepalived.configure("other text")
        self.end()
        self.assertEqual((len(self.processes), self.keepalived.problem), (2, None))

    def test_does_not_come_up(self) -> None:
        """A keepalived that exits at startup is retried, and reported until it stays up."""
        self.run_it()
        for attempt in (1, 2, 3):
            self.assertEqual(len(self.processes), attempt)
            self.end()
            self.clock.advance(keepalived.RETRY_SECONDS)
            self.assertIn("exits as soon as it is started", str(self.keepalived.problem))
        self.clock.advance(keepalived.RETRY_SECONDS)
        self.assertIs(self.keepalived.problem, None)


class PlaceTests(SynchronousTestCase):
    """Which network interface gets an address."""

    def find(self, floating: FloatingAddress, **addresses: str) -> InterfaceBinding:
        taken = {"203.0.113.10", "203.0.113.11", "2001:db8::10"}
        return find_binding(floating, interfaces(**addresses), taken, MEMBER)

    def test_interface_on_the_network_of_the_address_is_chosen(self) -> None:
        """The interface on the address's network is chosen, along with its prefix length."""
        found = self.find(FLOATING, lan="10.0.0.1/8", wan="203.0.113.2/25")
        self.assertEqual(found, InterfaceBinding("wan", "203.0.113.2", 25))

    def test_another_floating_address_is_never_used_as_the_source(self) -> None:
        found = self.find(FLOATING, wan="203.0.113.11/24 203.0.113.3/24")
        self.assertEqual(found.source, "203.0.113.3")

    def test_cluster_interface_is_the_fallback(self) -> None:
        """The fallback is the cluster interface, with /32 or the configured prefix length."""
        self.assertEqual(
            self.find(FLOATING, lan="10.0.0.1/8", wan="198.51.100.2/24"),
            InterfaceBinding("lan", MEMBER, 32),
        )
        named = FloatingAddress(address=FLOATING.address, length=28)
        self.assertEqual(self.find(named, lan="10.0.0.1/8").length, 28)

    def test_link_local_address_is_enough_as_the_ipv6_source(self) -> None:
        floating = FloatingAddress(address="2001:db8::10")
        found = self.find(floating, lan="10.0.0.1/8 fe80::1/64", wan="fe80::2/64")
        self.assertEqual(found, InterfaceBinding("lan", "fe80::1", 128))
        named = FloatingAddress(address=floating.address, length=64)
        found = self.find(named, wan="2001:db8::2/64")
        self.assertEqual(found, InterfaceBinding("wan", "2001:db8::2", 128))
        error = self.assertRaises(NoInterfaceError, self.find, floating, lan="10.0.0.1/8")
        self.assertIn("lan has no IPv6 address", error.message)

    def test_netmasks_are_parsed_in_each_form_that_the_system_reports(self) -> None:
        for address, netmask, wanted in (
            ("10.0.0.1", "255.0.0.0", "10.0.0.1/8"),
            ("fe80::1%eth0", "ffff:ffff:ffff:ffff::", "fe80::1/64"),
            ("10.0.0.1", None, "10.0.0.1/32"),
        ):
            self.assertEqual(interface_address(address, netmask), ip_interface(wanted))


class ConfigurationTests(SynchronousTestCase):
    """The generated keepalived configuration."""

    def instance(self, *peers: str, address: str = "203.0.113.10", rank: int = 0) -> VrrpInstance:
        source, length = ("fe80::1", 64) if ":" in address else (MEMBER, 24)
        floating = FloatingAddress(address=address)
        return VrrpInstance(floating, 1, InterfaceBinding("wan", source, length), peers, rank)

    def test_keepalived_accepts_the_configuration(self) -> None:
        """keepalived's own config test passes, in a separate network namespace."""
        reason = why_not("keepalived")
        if reason:
            raise SkipTest(reason)
        instances = [self.instance("10.0.0.2", "10.0.0.3"), self.instance(address="2001:db8::10")]
        path = Path(self.mktemp())
        path.write_text(render_configuration("server1", instances, "/bin/true", ["127.0.0.1:80"]))
        script = 'ip link add wan type bridge; exec keepalived --config-test --use-file "$0"'
        done = subprocess.run(
            ["unshare", "--net", "sh", "-c", script, str(path)],
            check=False,
            capture_output=True,
            text=True,
        )
        self.assertEqual((done.returncode, done.stderr), (0, ""))

    def test_lone_machine_lists_loopback_as_its_peer(self) -> None:
        """A lone machine lists loopback as its peer, since no peers would mean multicast."""
        text = render_configuration("server1", [self.instance()], "check", [])
        self.assertIn("unicast_peer {\n        127.0.0.1 ", text)

    def test_every_machine_gets_a_distinct_priority(self) -> None:
        """Every machine gets a distinct priority, even in a large cluster."""
        peers = [f"10.0.1.{number}" for number in range(100)]
        found = set()
        for rank in range(101):
            text = render_configuration("server1", [self.instance(*peers, rank=rank)], "check", [])
            found.add(int(text.split("priority ")[1].split()[0]))
        self.assertEqual(len(found), 101)
        self.assertTrue(found <= {*range(1, 255)})


class CheckTests(SynchronousTestCase):
    """The check that decides whether this machine should keep an address."""

    def setUp(self) -> None:
        self.patch(check, "ANSWER_SECONDS", 0.5)
        self.patch(check, "OTHERS_SECONDS", 1.0)  # the machine may be busy

    def server(self, answer: bytes | None, asked: Callable[[], object] = bool) -> str:
        """Start a server that sends ``answer`` (or nothing, if None); return its address."""
        sock = socket.create_server(("127.0.0.1", 0))
        self.addCleanup(sock.close)
        # close() alone leaves the thread in accept(), where it can take a later test's clients.
        self.addCleanup(sock.shutdown, socket.SHUT_RDWR)

        def serve() -> None:
            while answer is not None:
                try:
                    connection, _ = sock.accept()
                except OSError:
                    return
                with connection:
                    connection.recv(1024)
                    asked()
                    connection.sendall(answer)

        threading.Thread(target=serve, daemon=True).start()
        return f"127.0.0.1:{sock.getsockname()[1]}"

    def test_check_fails_only_if_another_machine_answers_instead(self) -> None:
        """The check fails only if ood does not answer HTTP here but does on another machine."""
        good, mute = self.server(b"HTTP/1.1 400 Bad Request\r\n\r\n"), self.server(None)
        other = self.server(b"SSH-2.0")
        for here, others, wanted in (
            (good, [], True),
            (good, [good], True),
            (mute, [good], False),
            (other, [mute, good], False),
            (mute, [mute, other], True),
            (mute, [], True),
        ):
            self.assertIs(check.should_keep_addresses(here, *others), wanted)

    def test_address_stays_during_an_upgrade(self) -> None:
        """The address stays during an ood upgrade, even one that begins during the check."""
        self.patch(check, "OTHERS_SECONDS", 60.0)
        path = Path(self.mktemp()).absolute()
        good, mute = b"HTTP/1.1 400 Bad Request\r\n\r\n", self.server(None)
        for renewed, status in ((0, 1), (time.monotonic() + 60, 0)):
            other = self.server(good, partial(path.write_text, str(renewed)))
            self.assertEqual(check.main([str(path), mute, other]), status)
            self.assertEqual(check.main([str(path), mute, other]), status)
            path.unlink()


REMOVED_MEANWHILE = """
import socket, subprocess, sys
from ood.cluster.address import check

def ip(*words):
    return subprocess.run(["ip", *words], check=True, capture_output=True, text=True).stdout

def created(address):
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW) as netlink:
        own = check.local_addresses(netlink)
    return next(at for (*_, one), at in own.items() if one == check.packed_address(address))

def is_past(address):
    # the kernel counts hundredths of a second
    ip("address", "add", "198.51.100.1/32", "dev", "lo")
    newer = created("198.51.100.1") != created(address)
    ip("address", "del", "198.51.100.1/32", "dev", "lo")
    return newer

change = check.change_address

def removed(netlink, kind, own):
    if sys.argv[2] == "removed" and kind == check.RTM_NEWADDR:
        ip("address", "del", sys.argv[1], "dev", "wan")
    change(netlink, kind, own)

ip("link", "add", "wan", "up", "type", "bridge")
ip("address", "add", sys.argv[1], "dev", "wan", *["nodad"] * (":" in sys.argv[1]))
while not is_past(sys.argv[1]):
    pass
check.change_address = removed
check.main([f"{sys.argv[1]}@wan", "198.51.100.9/32@wan"])
print(ip("-oneline", "address", "show", "dev", "wan", "scope", "global"))
"""
"""Runs the check on an address that keepalived holds, or removes concurrently."""


class ProlongTests(SynchronousTestCase):
    """Address lifetimes, in a separate network namespace."""

    def setUp(self) -> None:
        reason = why_not()
        if reason:
            raise SkipTest(reason)

    def check(self, address: str, state: str) -> str:
        command = ["unshare", "--net", sys.executable, "-c", REMOVED_MEANWHILE, address, state]
        environment = {**os.environ, "PYTHONPATH": str(Path(ood.__file__).parents[1])}
        done = subprocess.run(command, check=True, capture_output=True, text=True, env=environment)
        return done.stdout.strip()

    def test_address_expires_unless_checked_again(self) -> None:
        """The check gives the address a short lifetime, so it expires unless checked again."""
        for address in ("203.0.113.10/24", "2001:db8::10/128"):
            shown = self.check(address, "there")
            self.assertIn(f" {address} ", shown)
            self.assertIn(f"valid_lft {check.LIFETIME_SECONDS}sec", shown)
            self.assertEqual(shown.count("valid_lft"), 1)

    def test_released_address_is_not_added_again(self) -> None:
        """The check does not re-add an address that keepalived has just released."""
        for address in ("203.0.113.10/24", "2001:db8::10/128"):
            self.assertEqual(self.check(address, "removed"), "")
