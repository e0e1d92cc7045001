"""Finishes a restore with the privileges that the service lacks: nginx, and crontabs.

The service has made the apps private that need nginx's rules. They are published last, so any
failure or interruption leaves them closed, and the next restore goes on from there.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from msgspec import to_builtins
from msgspec.structs import replace
from twisted.internet import reactor
from twisted.internet.threads import deferToThread

from ood.cli.connection import responses, routes
from ood.cli.connection.access import service_pid
from ood.cli.packages import DebianPackage, install_package
from ood.cli.server.switchover import ServiceSwitcher
from ood.cli.session import CommandContext
from ood.cli.systemd import UNIT_NAME
from ood.cli.takeover.nginx import rebuild, unit
from ood.cli.takeover.nginx.front import has_front
from ood.cli.takeover.service import read_document
from ood.cli.takeover.systemctl import run_checked
from ood.common.apt import SYSTEMD
from ood.common.system import SYSTEM_PATH
from ood.errors import OodError, Remedy
from ood.model.data.backups import PORTS_STAY_OPEN
from ood.model.data.snapshots import DataGap
from ood.store import surroundings as records
from ood.store.surroundings import Leftovers
from ood.system.mirror import Merge
from ood.system.users.own_accounts import jobs_in, missing_node, read_crontab

CRON = DebianPackage("cron", "crontab")


async def finish_restore(
    session: CommandContext, result: responses.RestoreResult, *, is_whole: bool
) -> responses.RestoreResult:
    """Restore what the service has left for the apps in a result, and bring that up to date.

    :param is_whole: whether the whole server was restored, so that nginx may get its ports.
    """
    if session.invocation.host is not None or os.geteuid() != 0:
        return result
    top = session.invocation.home_path / records.DIRECTORY
    names = dict.fromkeys((*result["sites"], *result["done"]))
    found = {name: left for name in names if (left := records.read_record(top / name, Leftovers))}
    if not found:
        return result
    work = _Rebuild(session, top, found)
    await work.run([*names] if is_whole else [])
    known = {(gap.app, gap.text) for left in found.values() for gap in left.gaps}
    others = (gap for gap in result["unrestored"] if (gap["app"], gap["text"]) not in known)
    notes = (note for note in result["notes"] if not (work.has_nginx and note == PORTS_STAY_OPEN))
    return {
        **result,
        "notes": [*notes, *work.notes],
        "unrestored": [*others, *to_builtins(work.gaps)],
    }


class _Rebuild:
    """One attempt at the leftovers of restored apps.

    :ivar has_nginx: whether the saved nginx runs, and ood has its former ports beside it.
    """

    def __init__(self, session: CommandContext, top: Path, found: dict[str, Leftovers]) -> None:
        self._session, self._top, self._left = session, top, dict(found)
        self._home = session.invocation.home_path
        self.has_nginx = False
        self.notes: list[str] = []
        self.gaps: list[DataGap] = []

    async def run(self, whole: Sequence[str]) -> None:
        """Restore as much as possible, and note the rest in ``gaps``.

        :param whole: all apps of a restored server; empty if only some were asked for.
        """
        for name, left in self._left.items():
            if left.served_gap:
                with self._reporting(name, "its served files"):
                    await deferToThread(Merge().run, self._top / name / records.SERVED, "/")
                    self._left[name] = replace(left, served_gap=None)
        if whole and (behind := [name for name, left in self._left.items() if left.nginx]):
            newest = max(behind, key=lambda name: self._left[name].time)
            with self._reporting(newest, "nginx"):
                await self._set_up_nginx(newest, whole)
        for name in self._left:
            with self._reporting(name, "its public access"):
                await self._publish(name)
            with self._reporting(name, "its crontab"):
                await self._install_crontab(name)
            self._conclude(name, keeps_nginx=bool(whole) and not self.has_nginx)

    @contextmanager
    def _reporting(self, name: str, subject: str) -> Iterator[None]:
        try:
            yield
        except (OodError, OSError) as error:
            reason = error.message if isinstance(error, OodError) else str(error)
            remedies = (*getattr(error, "remedies", ()), Remedy("then repeat this command"))
            self.gaps.append(DataGap(app=name, text=f"{subject}: {reason}", remedies=remedies))

    def _conclude(self, name: str, *, keeps_nginx: bool) -> None:
        left = self._left[name]
        self.gaps += left.gaps
        if left.gaps or (left.nginx and keeps_nginx):
            records.write_record(self._top / name, left, durable=True)
        else:
            shutil.rmtree(self._top / name)

    async def _set_up_nginx(self, name: str, restored: Sequence[str]) -> None:
        """Start the nginx of an app's backup, unless it would disturb what this server had."""
        setup, files = self._left[name].nginx, self._top / name / records.NGINX
        assert setup is not None, "the caller has chosen the app for it"
        document = read_document(self._home)
        if setup.settings["listen"] not in {None, document.settings.listen}:
            return  # the restored settings are those of a server without it
        apps = document.apps
        others = [other for other in apps if other not in restored and apps[other].serves_http]
        is_unit = SYSTEMD.is_dir() and unit.main_pid(UNIT_NAME) == service_pid(self._home)
        if not is_unit:
            obstacle = "ood doesn't run as a system service"
        elif others:
            obstacle = f"it would take the ports from {', '.join(others)}"
        elif not (rebuild.is_absent() or rebuild.has_files(files)):
            obstacle = "this server has its own, which stays as it is"
        else:
            obstacle = ""
        if obstacle:
            if not all(self._has_front(app) for app, left in self._left.items() if left.nginx):
                text = f"nginx, whose files are in {files}: {obstacle}"
                self.gaps.append(DataGap(app=name, text=text))
            return
        if rebuild.is_absent():
            self._session.output.remark("Installing nginx with its saved sites ...")
            lacking = await deferToThread(rebuild.install, setup, files)
            self.gaps += (DataGap(app=name, text=text) for text in lacking)
        rebuild.check()
        await self._session.client.ask(routes.change_settings(), dict(setup.settings))
        service = ServiceSwitcher(reactor, self._session.invocation)
        await service.upgrade_in_place()
        await service.wait_until_up()
        rebuild.start()
        self.has_nginx = True
        self.notes.append("Restored nginx with its sites.")

    def _has_front(self, name: str) -> bool:
        document, front = read_document(self._home), self._left[name].front
        if front is None or (service := service_pid(self._home)) is None:
            return False
        return has_front(name, document.app(name), front, document.settings, service)

    async def _publish(self, name: str) -> None:
        left, app = self._left[name], read_document(self._home).app(name)
        if left.front_gap is None or (app.private and not self._has_front(name)):
            return
        if app.private and left.link_key and app.link_key == left.link_key:
            await self._session.client.ask(routes.publish_app(name), {"force": True})
        self._left[name] = replace(left, front_gap=None, link_key="")

    async def _install_crontab(self, name: str) -> None:
        left, file = self._left[name], self._top / name / records.CRONTAB
        if left.crontab_gap is None or not left.user:
            return
        saved, present = file.read_text("utf-8"), read_crontab(left.user)
        if not present.strip():
            if shutil.which(CRON.program, path=SYSTEM_PATH) is None:
                await install_package(self._session.output, CRON, OodError("cron isn't installed"))
            run_checked(CRON.program, "-u", left.user, str(file))
            self.notes.append(f"Restored the crontab of {left.user}.")
            if program := missing_node(saved):
                text = f"{program}, which the crontab of {left.user} calls"
                remedy = Remedy("install it, or make the job one of the app's", "ood help cron")
                self.gaps.append(DataGap(app=name, text=text, remedies=(remedy,)))
        elif not {*jobs_in(saved)} <= {*jobs_in(present)}:
            return
        self._left[name] = replace(left, crontab_gap=None)
