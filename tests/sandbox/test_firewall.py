"""ood's nftables tables beside a firewall, in a network namespace of the test's own."""

from __future__ import annotations

import ctypes
import errno
import os
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from select import select
from typing import Any

from twisted.internet.task import Clock
from twisted.internet.testing import MemoryReactor
from twisted.trial.unittest import SynchronousTestCase

from ood.common.landlock import check_libc_result
from ood.common.userfiles import UserIdentity, acting_as
from ood.model.document import App, Document
from ood.model.logins import Login
from ood.system.sandbox.outgoing import BUILDS, DOWNLOADS, INSTALLS
from ood.system.sandbox.ports import AppFirewall, FirewallSubject
from ood.system.sandbox.watch import RulesetWatch
from tests.support.forks import in_network

SHOP, CLONE, LATER, SERVER = 61001, 61002, 61003, 61004
DATABASE, MAIL, EPHEMERAL = 5432, 2525, 40000
WORKER = 25000
LOCAL = ("127.0.0.1", "::1", "::ffff:127.0.0.1")
NEAR = ("192.0.2.1", "2001:db8::1")
REMOTE = ("192.0.2.2", "2001:db8::2")
CLONE_NEWNET = 0x40000000
libc = ctypes.CDLL(None, use_errno=True)


def shell(script: str, given: str = "") -> str:
    return subprocess.check_output(("sh", "-ec", script), input=given, text=True)


@contextmanager
def new_network() -> Iterator[str]:
    """Move this thread to a new network namespace; yield the path of the previous one."""
    with open("/proc/thread-self/ns/net", "rb") as previous:
        check_libc_result(libc.unshare(CLONE_NEWNET), "unshare")
        try:
            shell("ip link set lo up")
            yield f"/proc/{os.getpid()}/fd/{previous.fileno()}"
        finally:
            check_libc_result(libc.setns(previous.fileno(), CLONE_NEWNET), "setns")


class NetworkCase(SynchronousTestCase):
    if os.geteuid() != 0 or not (shutil.which("ip") and shutil.which("nft")):
        skip = "this needs root, ip and nft"

    def setUp(self) -> None:
        network = new_network()
        network.__enter__()
        self.addCleanup(network.__exit__, None, None, None)
        self.apps: dict[str, App] = {}
        self.ports = AppFirewall("/home", lambda app: int(app.user or 0))
        self.addCleanup(self.ports.stop)
        self.ports.start({})
        self.use_database("127.0.0.1", DATABASE)
        self.configure("shop", SHOP, port=4000)
        self.allow("none")

    def configure(self, name: str, user: int, **settings: Any) -> None:
        self.apps[name] = App(user=str(user), confine=True, **settings)
        self.ports.converge(Document(apps=dict(self.apps)))

    def allow(self, *values: str) -> None:
        self.configure("clone", CLONE, port=4001, clone_of="shop", allow_outgoing=values)

    def use_database(self, host: str, port: int) -> None:
        login = Login(engine="postgres", host=host, port=port, database="", user="", password="")
        self.ports.logins_of = lambda app: [login] if app == "shop" else []
        self.ports.repair()

    def listen(self, *ports: int, user: int = SERVER) -> None:
        for port in ports:
            with acting_as(UserIdentity(user, user, ())):
                server = socket.create_server(
                    ("", port), family=socket.AF_INET6, dualstack_ipv6=True
                )
            self.addCleanup(server.close)

    def listen_remotely(self, *ports: int) -> str:
        """Connect another host that listens on ``ports``; return the path of its namespace."""
        up = "ip a add 192.0.2.{0}/24 dev v{0};"
        up += "ip a add 2001:db8::{0}/64 dev v{0} nodad; ip l set v{0} up"
        with new_network() as near:
            shell(f"ip link add v2 type veth peer name v1 netns {near}; {up.format(2)}")
            self.listen(*ports)
            far = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
            self.addCleanup(os.close, far)
        shell(up.format(1))
        return f"/proc/self/fd/{far}"

    def socket_of(self, user: int, host: str = LOCAL[0], group: int = 0) -> socket.socket:
        with acting_as(UserIdentity(user, group or user, ())):
            client = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
        client.settimeout(10)
        return client

    def reaches(self, user: int, port: int, host: str = LOCAL[0], group: int = 0) -> bool:
        with self.socket_of(user, host, group) as client:
            result = client.connect_ex((host, port))
        self.assertIn(result, (0, errno.ECONNREFUSED), (host, port))
        return not result

    def assert_closed_to_clone(self, port: int, *hosts: str) -> None:
        for host in hosts:
            reached = [self.reaches(user, port, host) for user in (SHOP, CLONE)]
            self.assertEqual(reached, [True, False], host)


class CloneTests(NetworkCase):
    def test_ephemeral_port_is_open_only_if_the_clone_listens_on_it(self) -> None:
        self.listen(EPHEMERAL)
        self.listen(EPHEMERAL + 1, user=CLONE)
        self.assert_closed_to_clone(EPHEMERAL, *LOCAL)
        self.assertTrue(all(self.reaches(CLONE, EPHEMERAL + 1, host) for host in LOCAL))
        self.configure("other", LATER, allow_outgoing=("none",))
        self.assertTrue(self.reaches(LATER, EPHEMERAL))
        self.allow(str(EPHEMERAL))
        self.assertTrue(self.reaches(CLONE, EPHEMERAL))

    def test_production_can_use_the_source_port_of_a_refused_clone(self) -> None:
        self.listen(EPHEMERAL)
        for user, result in ((CLONE, errno.ECONNREFUSED), (SHOP, 0)):
            with self.socket_of(user) as client:
                client.bind(("", 50000))
                self.assertEqual(client.connect_ex((LOCAL[0], EPHEMERAL)), result)

    def test_port_that_is_forwarded_to_a_container_is_closed(self) -> None:
        self.listen_remotely(EPHEMERAL)
        rule = f"ip daddr 192.0.2.1 tcp dport 1-65535 dnat to {REMOTE[0]}:{EPHEMERAL}"
        shell(
            "nft -f -",
            f"table ip nat {{ chain o {{ type nat hook output priority -100; {rule}; }}; }}",
        )
        self.assert_closed_to_clone(EPHEMERAL, "192.0.2.1")
        self.allow()
        self.assert_closed_to_clone(DATABASE, "192.0.2.1")

    def test_each_stage_reaches_only_its_ports_on_other_servers(self) -> None:
        ports = [22, 53, 443, DATABASE, EPHEMERAL]
        self.listen_remotely(*ports)
        stages = {CLONE: [53], BUILDS: [53, 443], INSTALLS: [22, 53, 443], DOWNLOADS: ports}
        for host in REMOTE:
            for group, wanted in stages.items():
                reached = [port for port in ports if self.reaches(CLONE, port, host, group)]
                self.assertEqual(reached, wanted)

    def test_known_database_is_opened_only_by_its_address_and_port(self) -> None:
        self.listen(DATABASE)
        for values in ((), ("443",), (str(DATABASE),), ("0.0.0.0/0", "::/0")):
            self.allow(*values)
            self.assert_closed_to_clone(DATABASE, *LOCAL)
        self.allow(f"127.0.0.1:{DATABASE}")
        self.assertTrue(self.reaches(CLONE, DATABASE))

    def test_entry_that_was_copied_from_the_original_opens_no_database(self) -> None:
        self.listen(DATABASE)
        self.configure("shop", SHOP, allow_outgoing=(f"127.0.0.1:{DATABASE}",))
        self.allow(f"127.0.0.1:{DATABASE}")
        self.assert_closed_to_clone(DATABASE, LOCAL[0])

    def test_external_database_is_closed_to_an_unisolated_clone(self) -> None:
        self.listen_remotely(DATABASE, 27017)
        self.allow()
        self.assertTrue(self.reaches(CLONE, DATABASE, REMOTE[0]))
        for host in REMOTE:
            self.use_database(host, DATABASE)
            self.assert_closed_to_clone(DATABASE, host)
        self.use_database("db.example", DATABASE)
        self.assert_closed_to_clone(DATABASE, *REMOTE)
        self.use_database(f"a.example:{DATABASE},b.example", 0)
        for port in (DATABASE, 27017):
            self.assert_closed_to_clone(port, *REMOTE)

    def test_connection_to_a_database_ends_when_the_rules_return(self) -> None:
        self.listen(DATABASE)
        shell("nft flush ruleset")
        with self.socket_of(CLONE) as client:
            client.connect((LOCAL[0], DATABASE))
            self.ports.repair()
            client.send(b"DROP")
            self.assertRaises(ConnectionResetError, client.recv, 1)


class WorkerPortTests(NetworkCase):
    def setUp(self) -> None:
        super().setUp()
        self.other_host = self.listen_remotely(MAIL)
        self.ports.add("worker", FirewallSubject("shop", None, sandboxed=False, port=WORKER))

    def assert_open_to_other_host(self, port: int, *, is_open: bool) -> None:
        with in_network(self.other_host):
            self.assertEqual([self.reaches(SERVER, port, host) for host in NEAR], [is_open] * 2)

    def test_port_is_closed_to_other_hosts_only_while_a_worker_has_it(self) -> None:
        self.listen(WORKER, WORKER + 1)
        self.assert_open_to_other_host(WORKER, is_open=False)
        self.assert_open_to_other_host(WORKER + 1, is_open=True)
        self.assertTrue(all(self.reaches(SERVER, WORKER, host) for host in (*LOCAL, *NEAR)))
        self.ports.add("next", FirewallSubject("shop", SHOP, sandboxed=True, port=WORKER + 1))
        self.ports.remove("worker")
        self.assert_open_to_other_host(WORKER, is_open=True)
        self.assert_open_to_other_host(WORKER + 1, is_open=False)

    def test_outgoing_connection_from_that_port_gets_its_replies(self) -> None:
        for host in REMOTE:
            with self.socket_of(SERVER, host) as client:
                client.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                client.bind(("", WORKER))
                self.assertEqual(client.connect_ex((host, MAIL)), 0)

    def test_port_is_closed_again_after_any_change_to_the_rules(self) -> None:
        self.listen(WORKER)
        (table,) = (line for line in shell("nft list tables").splitlines() if "_workers" in line)
        for change in (
            "flush ruleset",
            shell("echo flush ruleset; nft list ruleset"),
            f"delete element {table.removeprefix('table ')} ports {{ {WORKER} }}",
        ):
            shell("nft -f -", change)
            self.ports.repair()
            self.assert_open_to_other_host(WORKER, is_open=False)

    def test_port_that_a_script_is_tried_with_is_closed_until_node_listens(self) -> None:
        self.ports.add("script", FirewallSubject("shop", SHOP, sandboxed=True, trial_port=3000))
        self.listen(3000)
        self.assert_open_to_other_host(3000, is_open=False)
        self.ports.end_trial("script")
        self.assert_open_to_other_host(3000, is_open=True)


class ReloadTests(NetworkCase):
    def setUp(self) -> None:
        super().setUp()
        self.listen(4001, DATABASE, MAIL, EPHEMERAL)
        self.listen(EPHEMERAL + 1, user=CLONE)

    def assert_enforced(self) -> None:
        self.assertFalse(self.reaches(SHOP, 4001))
        for port in (DATABASE, MAIL):
            self.assert_closed_to_clone(port, *LOCAL)
        self.assert_closed_to_clone(EPHEMERAL, LOCAL[0])
        self.assertTrue(self.reaches(CLONE, 4001) and self.reaches(CLONE, EPHEMERAL + 1))

    def test_saved_ruleset_loads_with_the_same_meaning(self) -> None:
        self.allow("443", "192.0.2.0/24", "[2001:db8::5]:25")
        self.assert_enforced()
        shell("nft -f -", shell("echo flush ruleset; nft list ruleset"))
        self.assert_enforced()

    def test_outdated_tables_are_replaced_or_removed(self) -> None:
        saved = shell("echo flush ruleset; nft list ruleset")
        self.configure("later", LATER, clone_of="shop", allow_outgoing=("none",))
        shell("nft -f -", saved)
        self.ports.repair()
        self.assertFalse(self.reaches(LATER, MAIL))
        self.ports.converge(Document())
        shell("nft -f -", saved)
        self.ports.repair()
        self.assertEqual(shell("nft list ruleset"), "")

    def test_any_change_is_undone(self) -> None:
        table = min(shell("nft list tables").splitlines()).removeprefix("table ")
        for change in (
            "flush ruleset",
            f"delete element {table} users {{ {SHOP} }}",
            f"add element {table} allowed {{ {SHOP} . 4001 }}",
            f"add table {table} {{ flags dormant; }}",
            f"add chain {table} output {{ policy drop; }}",
            f"insert rule {table}_outgoing output accept",
            f"flush chain {table}_clones local_syn_ack",
        ):
            shell("nft -f -", change)
            self.ports.repair()
            self.assert_enforced()

    def test_change_to_another_table_causes_no_rewrite(self) -> None:
        before = shell("nft add table inet other; nft --handle list ruleset")
        self.ports.repair()
        self.assertEqual(shell("nft --handle list ruleset"), before)

    def test_change_is_noticed_without_waiting_for_a_timer(self) -> None:
        clock, readers = Clock(), MemoryReactor()
        watch = RulesetWatch(readers, clock, self.ports.repair)
        watch.start()
        self.addCleanup(watch.stop)
        shell("nft flush ruleset")
        (ready,), _, _ = select(readers.getReaders(), [], [], 10)
        ready.doRead()
        clock.advance(0)
        self.assert_enforced()
