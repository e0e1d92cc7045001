"""``ood cluster``."""

from __future__ import annotations

import json
import stat
import sys
from pathlib import Path
from unittest import mock

from twisted.internet.defer import succeed

from ood.api.operations.backups import BackupHandlers
from ood.api.operations.databases import DatabaseHandlers
from ood.cli.cluster import membership
from ood.cli.console import prompts
from ood.errors import Choice, OodError, QuestionError
from ood.model.cluster.members import NO_ETCD
from ood.model.cluster.recovery import LocalCopy, RecoveryPlan
from ood.model.logins import Database
from ood.testing.addresses import MemoryAddresses
from ood.testing.cluster import HERE, OTHER
from tests.cli.support import CliCase, PackageCase, piped
from tests.support.apt import APT_INSTALL

AWAY = type(OTHER)(name="server3", address="10.0.0.3", witness=True)
AWAY_HERE = type(HERE)(name="server1", address="10.0.0.1", here=True)


class NoEtcdError(OodError):
    code = NO_ETCD


class StatusTests(CliCase):
    def test_standalone_machine_suggests_creating_a_cluster(self) -> None:
        """On a standalone machine, the error suggests ``ood cluster create``."""
        result = self.ood("cluster")
        self.assertEqual(result.status, 1)
        self.assertIn("ood cluster create", result.err)

    def test_healthy_cluster_reports_how_many_machines_can_fail(self) -> None:
        self.cluster.machines = (
            HERE,
            OTHER,
            type(AWAY)(name="server3", address="", answering=True),
        )
        result = self.ood("cluster")
        self.assertEqual(result.status, 0)
        self.assertIn("server1 (here)  10.0.0.1  server  online  1.0", result.out)
        self.assertIn("1 server can fail", result.out)

    def test_unreachable_machine_is_named_with_the_command_to_remove_it(self) -> None:
        """An unreachable machine is named with the command to remove it. The exit status is 3."""
        self.cluster.machines = (HERE, OTHER, AWAY)
        result = self.ood("cluster", "status")
        self.assertEqual(result.status, 3)
        self.assertIn("unreachable", result.out)
        self.assertIn("ood cluster remove server3", result.out)
        self.assertIn("If another server fails", result.out)

    def test_other_machines_are_unknown_without_a_majority(self) -> None:
        """Without a majority, the other machines' states are shown as unknown."""
        self.cluster.machines, self.cluster.majority = (HERE, OTHER, AWAY), False
        result = self.ood("cluster")
        self.assertEqual(result.status, 3)
        self.assertEqual(result.out.count("unknown"), 2)
        self.assertIn("changes, jobs and certificate renewals are blocked", result.out)
        self.assertRegex(result.out, "loses nothing\n.*ood cluster recover")
        self.assertNotIn("keep running", result.out)

    def test_removed_machine_suggests_leaving_by_force(self) -> None:
        """A machine that the others have removed reports that and suggests ``leave --force``."""
        self.cluster.machines, self.cluster.removed = (AWAY_HERE, OTHER), True
        for majority in (True, False):
            self.cluster.majority = majority
            result = self.ood("cluster")
            self.assertEqual(result.status, 3)
            self.assertRegex(result.out, r"server1 \(here\) .* removed ")
            self.assertIn("ood cluster leave --force", result.out)
            self.assertNotIn("ood cluster remove", result.out)

    def test_fewer_than_three_machines_suggests_adding_more(self) -> None:
        """With fewer than three machines, the status suggests adding more."""
        self.cluster.machines = (HERE, OTHER)
        self.assertIn("add a third one", self.ood("cluster").out)
        self.cluster.machines = (HERE,)
        self.assertIn("add two more", self.ood("cluster").out)


class RecoveryTests(CliCase):
    def setUp(self) -> None:
        super().setUp()
        self.cluster.machines, self.cluster.majority = (HERE, OTHER, AWAY), False
        copy = LocalCopy(app="shop.example", current_at="2020-01-02T03:04:05.000Z")
        self.plan = RecoveryPlan(machine="server1", copies=(copy,), lost={"wiki": "server2"})
        self.api.cluster_handlers.recovery = lambda: self.plan

    def refusal(self, *options: str) -> str:
        result = self.ood("cluster", "recover", *options)
        self.assertNotEqual(result.status, 0)
        self.assertEqual(len(self.cluster.machines), 3)
        return result.out + result.err

    def test_consequences_come_before_the_confirmation(self) -> None:
        self.assertRegex(self.refusal(), "(?s)2020-01-02 03:04:05.*wiki.*must stay off.*--yes")

    def test_recovery_is_refused_while_another_server_may_run_the_apps(self) -> None:
        self.plan = RecoveryPlan(responding=("server2",))
        self.assertIn("server2 still responds", self.refusal("--yes"))
        self.cluster.majority = True
        self.assertIn("has a quorum", self.refusal("--yes"))
        self.cluster.removed = True
        self.assertIn("has removed this server", self.refusal("--yes"))

    def test_new_cluster_keeps_the_name_and_floating_ip_and_names_lost_apps(self) -> None:
        self.plan = RecoveryPlan(machine="server1", lost={"wiki": "server2"})
        self.api.address_handlers.addresses = MemoryAddresses()
        self.patch(membership, "floating_addresses", lambda _: succeed(["203.0.113.10"]))
        self.patch(membership, "_is_member", bool)
        result = self.ood("cluster", "recover", "--yes")
        self.assertEqual((result.status, self.cluster.orders[-1].name), (3, "server1"))
        self.assertTrue(self.cluster.orders[-1].recover)
        self.assertIn("wiki is down until server2 is back", result.out)
        self.assertNotIn("ood restore", result.out)
        self.assertIn("203.0.113.10", self.ood("cluster", "address").out)

    def test_database_of_a_deleted_app_is_no_loss(self) -> None:
        self.cluster.machines, self.cluster.majority = (HERE,), True
        self.plan = RecoveryPlan(recovered=True)
        address = {"host": "127.0.0.1", "port": 5432, "database": "blog", "user": "blog"}
        left = Database(
            app="blog", engine="postgres", title="", deleted=True, machine="server2", **address
        )
        self.patch(DatabaseHandlers, "_admin", mock.Mock(databases=lambda: [left]))
        self.assertIn("blog", self.ood("database", "list").out)
        result = self.ood("cluster", "recover", "--yes")
        self.assertEqual((result.status, "blog" in result.out), (0, False))

    def test_repeated_recovery_restores_the_floating_ip_and_offers_a_backup(self) -> None:
        self.cluster.machines, self.cluster.majority = (HERE,), True
        self.plan = RecoveryPlan(
            lost={"wiki": "server2"}, floating=("203.0.113.10",), recovered=True
        )
        self.api.address_handlers.addresses = MemoryAddresses()
        self.patch(BackupHandlers, "_backups", mock.Mock(plan=lambda _: succeed({})))
        text = self.ood("cluster", "recover", "--yes").out
        self.assertRegex(text, "(?s)ood restore wiki --machine server2.*ood cluster readmit")
        self.assertEqual(self.cluster.orders, [])
        self.assertIn("203.0.113.10", self.ood("cluster", "address").out)

    def test_forced_leave_names_the_way_to_the_local_copy(self) -> None:
        text = self.ood("cluster", "leave", "--force").out
        self.assertRegex(text, "shop.example: down.*ood cluster recover")
        self.assertNotIn("keep running", text)


class FormingTests(CliCase):
    """Creating, joining and leaving a cluster."""

    def test_create_prints_the_join_command_for_the_next_machine(self) -> None:
        result = self.ood("cluster", "create", "--name", "server1")
        self.assertEqual(result.status, 0, result.err)
        self.assertIn("  sudo ood cluster join 10.0.0.1 --token a-token\n", result.out)
        self.assertEqual(self.cluster.orders[0].name, "server1")

    def test_token_can_be_read_from_stdin(self) -> None:
        """The token can be read from stdin, which keeps it out of the process list."""
        self.patch(sys, "stdin", piped("a-token\n"))
        result = self.ood("cluster", "join", "10.0.0.1", "--token", "-", "--witness")
        self.assertEqual(result.status, 0, result.err)
        self.assertIn("in a cluster with server2", result.out)
        [order] = self.cluster.orders
        self.assertEqual((order.host, order.token, order.witness), ("10.0.0.1", "a-token", True))

    def test_question_becomes_an_error_without_a_terminal(self) -> None:
        """Without a terminal, a question becomes an error that names the option to pass."""
        choices = (Choice("10.0.0.1", "eth0"), Choice("192.0.2.1", "eth1"))
        self.cluster.failures.append(QuestionError("at which address?", "address", choices))
        result = self.ood("cluster", "create")
        self.assertEqual(result.status, 1)
        self.assertIn("--address 10.0.0.1 or 192.0.2.1", result.err)

    def test_question_becomes_a_prompt_on_a_terminal(self) -> None:
        choices = (Choice("10.0.0.1", "eth0"), Choice("192.0.2.1", "eth1"))
        self.cluster.failures.append(QuestionError("at which address?", "address", choices))
        with (
            mock.patch("ood.cli.console.prompts.is_interactive", return_value=True),
            mock.patch("ood.cli.console.prompts.choose", return_value="192.0.2.1"),
        ):
            self.assertEqual(self.ood("cluster", "create").status, 0)
        self.assertEqual(self.cluster.orders[-1].address, "192.0.2.1")

    def test_user_is_told_to_restart_a_service_that_cannot_reload(self) -> None:
        self.cluster.renewed = False
        result = self.ood("cluster", "create")
        self.assertEqual(result.status, 1)
        self.assertIn("restart", result.err)

    def test_leave_reports_that_the_sites_keep_running(self) -> None:
        self.cluster.machines = (HERE, OTHER)
        result = self.ood("cluster", "leave")
        self.assertEqual(result.status, 0, result.err)
        self.assertIn("apps keep running", result.out)
        self.assertNotIn("cluster address", result.out)

    def test_leave_asks_before_it_takes_the_database_of_a_site_that_stays(self) -> None:
        self.cluster.machines = (HERE, OTHER)
        questions = []
        self.patch(membership, "is_interactive", lambda _: True)
        self.patch(prompts, "is_interactive", lambda _: True)
        self.patch(prompts, "confirm", questions.append)
        self.patch(
            membership, "database_machines", lambda _: succeed([("pinned", ""), ("shop", "")])
        )
        self.patch(membership, "_apps_elsewhere", lambda *_, **__: succeed({"shop", "wiki"}))
        self.assertNotEqual(self.ood("cluster", "leave").status, 0)
        self.assertRegex(questions[0], "^shop would keep running")
        self.assertEqual(self.cluster.machines, (HERE, OTHER))

    def test_leave_names_the_running_sites_whose_database_stays_behind(self) -> None:
        self.cluster.machines = (HERE, OTHER)
        self.ood("start", "shop.example")
        elsewhere = {"shop.example": "server2", "wiki": "server2"}
        self.patch(membership, "database_machines", lambda _: succeed([*elsewhere.items()]))
        told = self.ood("cluster", "leave", "--force").out
        self.assertIn("shop.example runs without its database, which is on server2", told)
        self.assertNotIn("wiki", told)

    def test_leave_by_force(self) -> None:
        """``leave --force`` prints the command to set up the floating address again."""
        self.cluster.machines = (HERE, OTHER)
        self.api.address_handlers.addresses = MemoryAddresses()
        self.api.address_handlers.addresses.add_address("203.0.113.10")
        result = self.ood("cluster", "leave", "--force")
        self.assertIn("ood cluster address 203.0.113.10", result.out)

    def test_only_unreachable_machines_can_be_removed(self) -> None:
        """Only unreachable machines can be removed. A running one must leave by itself."""
        self.cluster.machines = (HERE, OTHER, AWAY)
        self.assertIn("ood cluster leave", self.ood("cluster", "remove", "server2").err)
        self.assertEqual(self.ood("cluster", "remove", "server3").status, 0)
        self.assertEqual(self.cluster.machines, (HERE, OTHER))


class BackupTests(CliCase):
    def test_there_and_back(self) -> None:
        """The backup file has mode 0600 and can be restored as a new cluster."""
        self.cluster.machines = (HERE,)
        path = Path(self.mktemp()).absolute()
        result = self.ood("cluster", "backup", str(path))
        self.assertEqual(result.status, 0, result.err)
        self.assertEqual(stat.S_IMODE(path.stat().st_mode), 0o600)
        self.cluster.machines = ()
        self.assertEqual(self.ood("cluster", "restore", str(path)).status, 0)
        _, backup = self.cluster.orders[0]
        self.assertEqual(backup.values, {"certs/shop.example": b"a key"})

    def test_restore_says_how_to_take_over_the_floating_address(self) -> None:
        """``restore`` prints the command to take over the backup's floating address."""
        values = {"addresses/at/10.0.0.9": ""}
        backup = {"version": "1", "made": "", "document": {}, "values": values}
        path = Path(self.mktemp())
        path.write_text(json.dumps(backup))
        result = self.ood("cluster", "restore", str(path))
        self.assertIn("ood cluster address 10.0.0.9", result.out, result.err)

    def test_unwritable_target_and_invalid_backup_are_errors(self) -> None:
        """An unwritable target is an error, and an invalid backup is not sent to the service."""
        self.cluster.machines = (HERE,)
        self.assertIn("can't write", self.ood("cluster", "backup", "/proc/none").err)
        path = Path(self.mktemp())
        path.write_text("{")
        self.cluster.machines = ()
        self.assertIn("not a cluster backup", self.ood("cluster", "restore", str(path)).err)
        self.assertEqual(self.cluster.orders, [])


class PackageTests(PackageCase):
    """A machine without etcd."""

    def setUp(self) -> None:
        super().setUp()
        self.cluster.failures.append(
            NoEtcdError("etcd is not installed", "apt install etcd-server")
        )

    def test_missing_etcd_is_installed_before_the_cluster_is_created(self) -> None:
        """etcd is installed, its system service is disabled, and the cluster is then created."""
        self.program(
            "apt-get", f"printf '' >{self.programs}/etcd; /bin/chmod 755 {self.programs}/etcd"
        )
        self.program("systemctl")
        result = self.ood("cluster", "create")
        self.assertEqual(result.status, 0, result.err)
        self.assertEqual(
            self.called.read_text().splitlines(),
            [
                f"{APT_INSTALL} etcd-server",
                "systemctl disable --now etcd",
            ],
        )

    def test_can_not_be_installed(self) -> None:
        """If installation still fails after ``apt-get update``, apt's error is shown."""
        self.program("apt-get", "echo 'E: Unable to locate package etcd-server' >&2; exit 100")
        result = self.ood("cluster", "create")
        self.assertEqual(result.status, 1)
        self.assertIn("Unable to locate package etcd-server", result.err)
        self.assertIn("apt-get update", self.called.read_text())

    def test_missing_program_is_named_without_apt(self) -> None:
        """Without apt, the error names the missing program."""
        self.assertIn("etcd is not installed", self.ood("cluster", "create").err)
