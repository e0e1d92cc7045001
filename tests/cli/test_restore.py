"""How ``ood restore`` and ``ood move`` install servers, and what a restore asks."""

from __future__ import annotations

import io
from typing import Any

from treq.testing import StubTreq
from twisted.internet.defer import Deferred, succeed

from ood.api.site import Api
from ood.cli import packages
from ood.cli.connection.access import ApiError
from ood.cli.console.output import Output
from ood.cli.restore import runner
from ood.model.data.backups import AppToRestore, RestoreOrder, RestorePlan, RestoreResult
from tests.cli.support import TOKEN, PackageCase
from tests.support.apt import APT_INSTALL

TIME = "2026-03-04T02:00:00.000Z"
INSTALL = f"{APT_INSTALL} mariadb-server"


class RestoreTests(PackageCase):
    """Stands in for the service, on which ``shop`` needs MariaDB.

    :ivar unsafe: whether ``shop`` also needs a confirmation.
    """

    def setUp(self) -> None:
        super().setUp()
        for name in ("restic", "apt-get", "apt-cache"):
            self.program(name)
        self.unsafe = False
        self.orders: list[tuple[RestoreOrder, bool]] = []
        self.stub = StubTreq(Api(self.controller, TOKEN, backups=self).root)

    def is_installed(self) -> bool:
        return INSTALL in self.called.read_text()

    def plan(self, _: RestoreOrder) -> Deferred[RestorePlan]:
        sites = tuple(AppToRestore(name=name, time=TIME) for name in ("blog", "shop"))
        missing = () if self.is_installed() else (("mariadb-server",),)
        return succeed(
            RestorePlan(label="web", machine="web/aa", until="2026", sites=sites, packages=missing)
        )

    def restore(self, order: RestoreOrder, *_: object) -> Deferred[RestoreResult]:
        sites = () if self.orders else ("blog",)
        self.orders.append((order, self.is_installed()))
        failed = {"shop": "not its files"} if self.unsafe and not order.overwrite else {}
        sites += () if failed else ("shop",)
        times = dict.fromkeys(sites, TIME)
        return succeed(
            RestoreResult(time=TIME, sites=sites, times=times, failed=failed, unsafe=tuple(failed))
        )

    def test_servers_are_installed_before_anything_changes(self) -> None:
        self.assertEqual(self.ood("restore").status, 0)
        ((order, was_installed),) = self.orders
        self.assertEqual((was_installed, order.machine, order.until), (True, "web/aa", "2026"))

    def test_failed_installation_does_not_stop_the_restore(self) -> None:
        self.program("apt-get", "echo 'E: no network' >&2; exit 100")
        self.assertIn("can't install mariadb-server: no network", self.ood("restore").err)
        self.assertEqual(len(self.orders), 1)

    def test_yes_does_not_overwrite(self) -> None:
        self.unsafe = True
        done = self.ood("restore", "--yes")
        self.assertEqual((done.status, len(self.orders)), (1, 1))
        self.assertIn("shop could not be restored: not its files", done.err)

    def test_user_is_asked_before_overwriting(self) -> None:
        self.unsafe = True
        self.patch(runner, "is_interactive", lambda _: True)
        self.patch(runner, "confirm", lambda *_, **__: True)
        done = self.ood("restore")
        self.assertEqual([order.overwrite for order, _ in self.orders], [(), ("shop",)])
        self.assertRegex(done.out, "Restored as of .*: blog, shop")


class Tunnel:
    """Runs commands here instead of on the other machine."""

    host = "other"

    def command(self, *words: str) -> list[str]:
        return [f"/usr/bin/{words[0]}", *words[1:]]


class MoveTests(PackageCase):
    def install(self, uid: int) -> Deferred[None]:
        self.program("id", f"echo {uid}")
        self.program("apt-get")
        self.program("apt-cache", '[ "$2" = mariadb-server ]')
        (self.programs / "sh").symlink_to("/bin/sh")
        names = ["mysql-server", "mariadb-server"]
        error: dict[str, Any] = {"code": "missing", "message": "", "hint": "", "packages": names}
        output = Output(io.StringIO(), io.StringIO())
        return Deferred.fromCoroutine(packages.install_over_ssh(output, Tunnel(), ApiError(error)))

    def test_root_installs_the_available_server_on_the_other_machine(self) -> None:
        self.successResultOf(self.install(0))
        self.assertIn(INSTALL, self.called.read_text())

    def test_other_users_get_the_machines_error(self) -> None:
        self.failureResultOf(self.install(1000), ApiError)
        self.assertNotIn("apt-get", self.called.read_text())
