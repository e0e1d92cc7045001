"""Plans, confirms and runs a restore, and reports on it."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import click

from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError, NotRunningError
from ood.cli.console.prompts import UnconfirmedError, confirm, is_interactive
from ood.cli.console.text import decimal_size, format_age, format_time
from ood.cli.data.backup_api import ask_with_key, run_with_progress
from ood.cli.data.interrupted_restore import is_going_down, outcome_of_restore
from ood.cli.data.rollback import show_replacement_notes
from ood.cli.omissions import NOT_RESTORED, report_gaps
from ood.cli.packages import install_first_available
from ood.cli.restore.rebuild import finish_restore
from ood.cli.session import CommandContext
from ood.cli.side_effects import accept_losses, asking_about_losses
from ood.cli.status.problems import ask_findings
from ood.common.clock import wall_time
from ood.errors import DataLossRiskError, OodError, UnavailableError
from ood.model.remedies import see_why


class RestoreRunner:
    """Runs ``ood restore``: plans the restore, asks for confirmation and reports the result.

    :param order: the body of the API request.
    """

    def __init__(self, session: CommandContext, order: Mapping[str, Any]) -> None:
        self._session = session
        self._output = session.output
        self._order = dict(order)
        self._tried_packages: list[Sequence[str]] = []
        self._declined: list[str] = []
        self._planned: list[str] = []

    async def extract_files(self) -> None:
        """Write an app's files into a directory."""
        await self._plan()
        result = await run_with_progress(self._session, routes.restore_backup(), self._order)
        text = f"{self._order['directory']} contains {result['sites'][0]} {_as_of(result['time'])}."
        self._output.result(result, text)
        report_gaps(self._session.invocation, result["gaps"])

    async def restore_path(self, path: str, *, yes: bool) -> None:
        """Restore one file or directory of an app."""
        self._order["path"] = path
        (app,) = (await self._plan())["sites"]
        what = f"{path} of {app['name']} {_as_of(app['time'])}"
        self._confirm_part(
            what, "If it still exists, ood moves it aside and restarts the app.", yes=yes
        )
        self._show_part(what, await self._restore())

    async def restore_only(self, part: str, *, yes: bool, overwrite: bool) -> None:
        """Restore either the database or the files of an app."""
        self._order["only"] = part
        (app,) = (await self._plan())["sites"]
        what = f"the {part} of {app['name']} {_as_of(app['time'])}"
        self._confirm_part(what, "The app restarts, and ood keeps the replaced data.", yes=yes)
        self._order["overwrite"] = [app["name"]] if overwrite else []
        self._show_part(what, await self._attempt())

    def _confirm_part(self, what: str, effect: str, *, yes: bool) -> None:
        if not yes and not is_interactive(self._output):
            raise UnconfirmedError(f"this restores {what}", "confirm it with --yes")
        if not yes and not confirm(f"Restore {what}? {effect}", default=True):
            raise click.Abort

    def _show_part(self, what: str, result: responses.RestoreResult) -> None:
        self._output.result(result, f"Restored {what}.")
        self._report_gaps(result)
        (replaced,) = result["results"].values()
        show_replacement_notes(
            self._session, {**replaced, "notes": result["notes"] + replaced["notes"]}
        )
        _raise_problems(result)

    async def run(self, *, yes: bool, overwrite: bool) -> None:
        """Restore the requested apps, installing missing database servers first.

        :raises OodError: something wasn't restored, or doesn't answer.
        """
        plan = await self._plan()
        if not yes:
            await self._confirm(plan)
        self._order["overwrite"] = [app["name"] for app in plan["sites"] if overwrite]
        while await self._install(plan["packages"]):
            plan = await self._plan()
        result = await self._attempt()
        try:
            while await self._install(result["packages"]) or self._ask_about(result):
                result = _merged(result, await self._attempt())
            result = await finish_restore(self._session, result, is_whole=not self._order["sites"])
        finally:
            await self._show(result)
        _raise_problems(result)

    async def _plan(self) -> responses.RestorePlan:
        """Return the plan, and keep to its backups, even if another one is made meanwhile."""
        plan = await ask_with_key(self._session, routes.plan_restore(), self._order)
        self._order |= {"machine": plan["machine"], "until": plan["until"]}
        self._planned = [app["name"] for app in plan["sites"]]
        return plan

    async def _confirm(self, plan: responses.RestorePlan) -> None:
        """Show what will be restored, and ask for confirmation.

        :raises UnconfirmedError: something would be replaced, and the user can't be prompted.
        """
        replaced = [app["name"] for app in plan["sites"] if app["exists"]]
        if plan["settings"] and (await self._session.client.ask(routes.list_apps()))["apps"]:
            replaced.append("the settings")
        if not is_interactive(self._output) and not replaced:
            return
        for line in _described(plan):
            self._output.remark(line)
        if not is_interactive(self._output):
            raise UnconfirmedError(f"this replaces {', '.join(replaced)}", "confirm it with --yes")
        kept = " The current data is kept as a snapshot." if replaced else ""
        if not confirm(f"Restore now?{kept}", default=True):
            raise click.Abort

    async def _restore(self) -> responses.RestoreResult:
        """Send the order; if ood stops meanwhile, fail with the outcome."""
        try:
            return await run_with_progress(self._session, routes.restore_backup(), self._order)
        except ApiError as error:
            may_stop = error.code == UnavailableError.code
            if not (may_stop and await is_going_down(self._session, self._planned)):
                raise
        except NotRunningError:
            raise
        except UnavailableError:
            pass  # the connection is lost
        raise await outcome_of_restore(self._session, self._planned)

    async def _attempt(self) -> responses.RestoreResult:
        """Run the restore, retrying after installing a package or confirming an overwrite."""
        while True:
            try:
                return await asking_about_losses(self._session, self._restore)
            except ApiError as error:
                packages = error.error.get("packages")
                unsafe = self._order["sites"] if error.code == DataLossRiskError.code else ()
                if not (
                    await self._install([packages] if packages else [])
                    or self._ask_to_overwrite(dict.fromkeys(unsafe, error.message))
                ):
                    raise

    async def _install(self, servers: Iterable[Sequence[str]]) -> bool:
        """Install missing servers, each once; return whether any was installed.

        If that fails, only the apps that need the server fail.
        """
        installed = False
        for names in servers:
            if names in self._tried_packages:
                continue
            self._tried_packages.append(names)
            impossible = OodError(f"can't install {names[0]} from here")
            try:
                await install_first_available(self._session.invocation, names, impossible)
                installed = True
            except OodError as error:
                self._output.error(error)
        return installed

    def _ask_about(self, result: responses.RestoreResult) -> bool:
        """Ask about the apps that were left out to avoid a loss; return whether to try again."""
        if self._ask_to_overwrite({name: result["failed"][name] for name in result["unsafe"]}):
            return True
        losses = result.get("losses", {}) if is_interactive(self._output) else {}
        return bool(losses) and accept_losses(self._session, losses)

    def _ask_to_overwrite(self, reasons: Mapping[str, str]) -> bool:
        """Ask about each app that may lose data; return whether the user accepts that for any."""
        accepted: list[str] = []
        for name, reason in reasons.items() if is_interactive(self._output) else ():
            if name not in (*self._order["overwrite"], *self._declined):
                self._output.remark(f"{name}: {reason}")
                (accepted if confirm("Restore it anyway?") else self._declined).append(name)
        self._order["overwrite"] += accepted
        return bool(accepted)

    async def _show(self, result: responses.RestoreResult) -> None:
        output = self._output
        if output.json:
            output.value(result)
            self._report_gaps(result)
            return
        for line in (*_restored(result["times"]), *_unchanged(result), *result["notes"]):
            output.sentence(line)
        if not (result["sites"] or result["done"] or result["failed"]):
            output.sentence(f"Restored the settings {_as_of(result['time'])}; there are no apps.")
        self._report_gaps(result)
        # Where directories overlap, the last replacement has to be undone first.
        for replaced in reversed(result["results"].values()):
            show_replacement_notes(self._session, {**replaced, "gaps": []})
        apps = (await self._session.client.ask(routes.list_apps()))["apps"]
        if restored := [app for app in apps if app["name"] in result["sites"]]:
            (await ask_findings(self._session)).about(result["sites"]).show(output, restored)

    def _report_gaps(self, result: responses.RestoreResult) -> None:
        report_gaps(self._session.invocation, result["gaps"])
        report_gaps(self._session.invocation, result["unrestored"], NOT_RESTORED)


def _raise_problems(result: responses.RestoreResult) -> None:
    problems = [f"{name} could not be restored: {why}" for name, why in result["failed"].items()]
    problems += (f"{name} was restored, but {why}" for name, why in result["down"].items())
    if problems:
        partly = result["failed"] and (result["sites"] or result["done"])
        hint = "if you repeat the command, it skips the apps that were restored" if partly else ""
        see = (see_why(name) for name in result["down"])
        raise OodError("; ".join(problems), (hint, *see))


def _as_of(time: str) -> str:
    return f"as of {format_time(time)} ({format_age(time, wall_time())} old)"


def _described(plan: responses.RestorePlan) -> Iterator[str]:
    yield f"From the backups of {plan['label']}:"
    for app in plan["sites"]:
        component = f", a component of {app['partOf']}" if app["partOf"] else ""
        yield f"  {app['name']}{component}, {decimal_size(app['bytes'])}, {_as_of(app['time'])}"
    if plan["settings"]:
        yield f"  the settings, {_as_of(plan['settings'])}"
    if plan["missing"]:
        yield f"There is no backup of: {', '.join(plan['missing'])}"
    yield from _unchanged(plan)


def _restored(times: Mapping[str, str]) -> Iterator[str]:
    """Yield a line for each backup that was used, the newest first."""
    for number, time in enumerate(sorted(set(times.values()), reverse=True)):
        names = ", ".join(name for name in times if times[name] == time)
        yield f"Restored{' from an older backup,' if number else ''} {_as_of(time)}: {names}"


def _unchanged(answer: responses.RestorePlan | responses.RestoreResult) -> Iterator[str]:
    """Yield lines about the apps that a plan or a result leaves unchanged."""
    if answer["done"]:
        yield (
            f"Skipped, because an earlier attempt restored them: {', '.join(answer['done'])}. To "
            "restore one again: ood restore APP"
        )
    for app, components in answer["otherParts"].items():
        yield (
            f"The components of {app} keep their current data: {', '.join(components)}. To restore "
            f"them too: ood restore {shlex.join([app, *components])}"
        )


def _merged(
    first: responses.RestoreResult, second: responses.RestoreResult
) -> responses.RestoreResult:
    """Combine the results of two attempts; only the second one's failures count."""
    return {
        **second,
        "sites": first["sites"] + second["sites"],
        "replaced": first["replaced"] + second["replaced"],
        "notes": first["notes"] + second["notes"],
        "gaps": first["gaps"] + second["gaps"],
        "unrestored": first["unrestored"] + second["unrestored"],
        "times": first["times"] | second["times"],
        "results": first["results"] | second["results"],
        "otherParts": first["otherParts"] | second["otherParts"],
        "done": first["done"],
    }
