"""A floating address with real keepalived: the site stays reachable through failures."""

from __future__ import annotations

from contextlib import closing
from functools import partial
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException

from tests.integration.cluster.case import SITE, ClusterCase, MachinesCase, Visitor
from tests.support.machines import Machine
from tests.support.ood import wait_until
from tests.support.vrrp import ADDRESS, FloatingName, has_address

BALANCED_PORT = 8000
ANSWER_SECONDS = 5
"""Client timeout before retrying, since a dead machine never answers."""
HOUR_MS = 3_600_000
"""Lifetime of the client's ARP cache entries."""
PID_FILE = "cluster/keepalived/keepalived.pid"


class AddressTests(ClusterCase):
    """Three machines with a site, and one address."""

    programs = ("etcd", "keepalived")

    def setUp(self) -> None:
        super().setUp()
        first = self.machines["server1"]
        first.add_script("shop", SITE, "--default")
        first.ood("config", "--app", "shop", "--set", "machines", ",".join(self.names))

    def having(self) -> set[str]:
        """Return the machines whose kernel has the address, whether or not ood runs there."""
        return {name for name, machine in self.machines.items() if has_address(machine, ADDRESS)}

    def holder(self) -> Machine:
        """Wait until exactly one machine has the address, and return that machine."""
        wait_until(lambda: len(self.having()) == 1, "one machine has the address")
        return self.machines[next(iter(self.having()))]

    def kept_visitor(self, address: str) -> Visitor:
        """Start a visitor that stays on one connection."""
        visitor = self.visit(address, keeps=True)
        wait_until(lambda: visitor.texts, f"{address} answers")
        return visitor

    def assertMoves(self, holder: Machine) -> None:
        """Wait until the address has moved to another machine and the site answers there."""
        wait_until(lambda: self.having() - {holder.name}, f"others than {holder.name} have it")
        wait_until(self.answers, "visitors find the site again")
        wait_until(lambda: not has_address(holder, ADDRESS), f"{holder.name} has it no more")

    def answers(self, port: int = 80) -> bool:
        """Return whether a new connection to the address reaches the site."""
        client = HTTPConnection(ADDRESS, port, timeout=ANSWER_SECONDS)
        with self.machines.client.network(), closing(client):
            try:
                client.request("GET", "/", headers={"Host": "shop"})
                return client.getresponse().status == HTTPStatus.OK
            except (OSError, HTTPException):
                return False

    def renew(self, machine: Machine) -> None:
        """Upgrade ood in place and wait until the new service has taken over."""
        begun = machine.log().count("is ready: HTTP")
        machine.api("/renew", "POST")
        wait_until(lambda: machine.log().count("is ready: HTTP") > begun, "it took over")

    def without_keepalived(self, machine: Machine) -> None:
        """Restart a machine with a keepalived that exits immediately."""
        machine.stop()
        programs = machine.directory / "programs"
        programs.mkdir()
        (programs / "keepalived").symlink_to("/bin/false")
        machine.environment["PATH"] = f"{programs}:{machine.environment['PATH']}"
        machine.start()

    def test_address_moves_when_its_machine_stops_serving(self) -> None:
        """The address moves if its machine dies or leaves, or ood stops; not on an upgrade."""
        status = self.machines["server1"].json("cluster", "address", ADDRESS)
        (shown,) = status["addresses"]
        self.assertEqual(shown["machines"], [self.holder().name])
        short = self.visit(ADDRESS)
        kept = self.kept_visitor(ADDRESS)

        holder = self.holder()
        process = (holder.home / PID_FILE).read_text()
        self.renew(holder)
        self.assertEqual(self.having(), {holder.name})
        self.assertEqual((holder.home / PID_FILE).read_text(), process)
        for visitor in (short, kept):
            visitor.leave()
        self.assertEqual((short.failures, kept.failures, kept.connections), ([], [], 1))

        service = ("-O", ADDRESS, "-R", str(BALANCED_PORT))
        self.machines["server1"].ood("lb", "add-service", *service)
        self.machines["server1"].ood("lb", "add-server", *service, "--app", "shop")
        wait_until(lambda: self.answers(BALANCED_PORT), "the L4 service is there")

        for fail in (Machine.kill, Machine.kill_service, Machine.stop):
            holder = self.holder()
            beside = next(one for one in self.machines.values() if one is not holder)
            other = self.kept_visitor(beside.address)
            fail(holder)
            self.assertMoves(holder)
            wait_until(lambda: self.answers(BALANCED_PORT), "the L4 service has moved, too")
            other.leave()
            kept_on = other.failures, other.connections
            self.assertEqual(kept_on, ([], 1), "connections to other machines go on")
            holder.boot()
            holder.start()

        self.machines.agree()
        holder = self.holder()
        self.without_keepalived(next(one for one in self.machines.values() if one is not holder))
        for command in ("status", "cluster", "doctor"):
            told = partial(holder.run, command)
            wait_until(lambda told=told: "keepalived exits" in told().stdout, f"{command} tells it")

        self.machines.agree()
        backup = str(holder.directory / "backup")
        holder.ood("cluster", "backup", backup)
        holder.ood("cluster", "leave")
        self.assertMoves(holder)
        holder.ood("cluster", "restore", backup, "--apps", "remove")
        self.assertEqual(holder.json("cluster", "address"), {"addresses": []})

        self.machines.agree(*(name for name in self.names if name != holder.name))
        self.holder().ood("cluster", "address", "--off", ADDRESS)
        self.assertEqual(self.having(), set())


class HealedSplitTests(MachinesCase):
    """Both machines held the address during a network partition."""

    names = ("server1", "server2")
    programs = ("keepalived",)

    def test_clients_are_directed_to_the_winner_after_healing(self) -> None:
        """After healing, clients that cached the losing machine are directed to the winner."""
        reachable = "/proc/sys/net/ipv4/neigh/eth0/base_reachable_time_ms"
        self.machines.client.shell("sh", "-c", f"echo {HOUR_MS} >{reachable}")
        once = "    vrrp_garp_master_delay 0\n    script_user"  # no delayed second GARP
        floating = FloatingName(self.machines, ("    script_user", once))
        wait_until(lambda: floating.answering() == "server1", "the first machine has it")
        self.machines.part(*({name} for name in self.names))
        wait_until(lambda: floating.answering() == "server2", "so has the other")
        link = self.machines["server2"].shell("ip", "link", "show", "eth0")
        entry = (ADDRESS, "dev", "eth0", "lladdr", link.split("link/ether ")[1].split()[0])
        self.machines.client.shell("ip", "neighbour", "replace", *entry, "nud", "reachable")
        self.machines.heal()
        self.machines.lose("server2", "server1")  # its adverts would trigger an immediate GARP
        wait_until(lambda: floating.having() == {"server1"}, "one gives it up")
        wait_until(lambda: floating.answering() == "server1", "visitors know it")
