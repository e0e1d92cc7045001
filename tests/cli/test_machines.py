"""Output of commands that run on a member of a cluster."""

from __future__ import annotations

from treq.testing import StubTreq

from ood.cli.status.tables import cluster_table
from ood.model.death import DeathList, DeathReport
from ood.model.monitoring.problems import Trouble
from tests.cli.support import CliCase
from tests.support.seen import SeenCluster, SeenMachine


class ClusterCase(CliCase):
    """Commands on ``server1``, one of three."""

    def setUp(self) -> None:
        super().setUp()
        first = SeenMachine("server1", self.clock, self.controller)
        self.cluster = SeenCluster(3, first)
        self.addCleanup(self.cluster.stop)
        self.stub = StubTreq(first.api.root)
        for machine in self.cluster.machines:
            if machine is not first:
                self.successResultOf(machine.controller.init("shop.example", {"cwd": "/srv/shop"}))
            self.successResultOf(machine.controller.scale("shop.example", "2"))
            self.successResultOf(machine.controller.start("shop.example"))
        self.patch_environment("COLUMNS", "80")


class StatusTests(ClusterCase):
    """``ood status``."""

    def test_table_has_a_row_per_app_and_a_column_per_machine(self) -> None:
        result = self.ood("status")
        self.assertEqual(
            result.out,
            """\
name          state   server1  server2  server3   cpu    memory  requests/s
shop.example  online      2/2      2/2      2/2  9.0%  300.0 MB         0.0
""",
        )
        self.assertEqual(result.status, 0)

    def test_problem_of_another_machine_is_shown_and_silenced_there(self) -> None:
        other = self.cluster.machines[2]
        other.troubles.append(Trouble(kind="disk", subject="/", cause="The disk is full."))
        other.problems.startService()
        result = self.ood("status")
        self.assertEqual(result.status, 3)
        self.assertIn("On server3: The disk is full.", result.out)
        id_ = other.problems.unresolved()[0].id
        self.assertEqual(self.ood("problems", "silence", id_).status, 0)
        self.assertEqual(self.ood("status").status, 0)
        self.ood("problems", "unsilence", id_)
        self.assertIsNone(other.problems.unresolved()[0].silenced_until)

    def test_unreachable_machine_is_reported_first(self) -> None:
        """An unreachable machine is reported first, and the exit status is 3."""
        self.cluster.members[0].away("server3")
        for terminal in (False, True):
            result = self.ood("status", terminal=terminal)
            self.assertEqual(result.out.splitlines()[0], "server3 doesn't respond (10.0.0.3)")
            self.assertRegex(result.out, r"shop\.example +\S*online\S* +2/2 +2/2 +\?")
            self.assertEqual(result.status, 3)
        self.assertEqual(self.ood("status", "shop.example").status, 3)

    def test_workers_are_listed_with_their_machines(self) -> None:
        out = self.ood("status", "shop.example").out
        self.assertIn("shop.example is online, 6 workers", out)
        self.assertIn("servers     server1 2/2  server2 2/2  server3 2/2", out)
        self.assertRegex(out, r"(?m)^server +instance .*\nserver1 +0 +4001")

    def test_status_warns_that_changes_are_refused_without_a_majority(self) -> None:
        self.cluster.shared.quorum = False
        self.cluster.members[0].away("server1", "server2", "server3")
        lines = self.ood("status").out.splitlines()
        self.assertEqual(lines[0], "server2 doesn't respond (10.0.0.2)")
        self.assertIn("changes are refused", lines[2])
        self.assertRegex(lines[4], r"^shop\.example +online +2/2 +\? +\?")

    def test_narrow_table_names_only_machines_that_lack_workers(self) -> None:
        """If the machine columns don't fit, only the machines that lack workers are named."""
        answer = self.ood("--json", "status").value
        answer["apps"][0]["machines"][1] |= {"online": 1}
        headers, [row], _ = cluster_table(answer["apps"], answer["machines"], 40)
        self.assertEqual(headers[2:4], ["workers", "missing on"])
        self.assertEqual(row[2:4], ["5/6", "server2"])


class FirstMachineTests(CliCase):
    """A cluster with only one machine."""

    def test_output_is_the_same_as_on_a_standalone_machine(self) -> None:
        self.successResultOf(self.controller.start("shop.example"))
        self.controller.log("shop.example", "hello")
        commands = (("status",), ("status", "shop.example"), ("log",), ("--json", "status"))
        expected = [self.ood(*command).out for command in commands]
        first = SeenMachine("server1", self.clock, self.controller)
        self.addCleanup(SeenCluster(1, first).stop)
        self.stub = StubTreq(first.api.root)
        self.assertEqual([self.ood(*command).out for command in commands], expected)


class PastTests(ClusterCase):
    """``ood why`` and ``ood log``."""

    def test_death_of_a_worker_is_reported_with_its_machine(self) -> None:
        time = "2026-01-02T03:04:05.000Z"
        dead = DeathList(deaths=(DeathReport(time=time, instance=1, pid=7, reason="hung"),))
        self.cluster.machines[1].controller.dead = dead
        for arguments in (("why",), ("why", "shop.example")):
            expected = f"{time}  shop.example: worker 1 on server2 (process 7) hung"
            self.assertIn(expected, self.ood(*arguments).out)

    def test_log_lines_from_all_machines_are_merged(self) -> None:
        """Log lines from all machines are merged, each with its machine's name."""
        for machine in self.cluster.machines[:2]:
            machine.controller.log("shop.example", f"hello from {machine.name}")
        self.assertEqual(
            self.ood("log", "shop.example").out,
            """\
2026-01-02T03:04:00.000Z server1 0 out hello from server1
2026-01-02T03:04:00.000Z server2 0 out hello from server2
""",
        )
        result = self.ood("log")
        self.assertIn("Z shop.example server2 0 out hello from server2", result.out)
        self.assertEqual(result.err, "")

    def test_warning_says_that_an_unreachable_machine_is_missing(self) -> None:
        """A warning says that an unreachable machine's log lines or deaths are missing."""
        self.cluster.members[0].away("server3")
        for arguments, what in ((("log",), "lines"), (("why",), "crashes")):
            expected = f"server3 doesn't respond, so its {what} are not shown\n"
            for app in ((), ("shop.example",)):
                self.assertEqual(self.ood(*arguments, *app).err, expected, (arguments, app))
