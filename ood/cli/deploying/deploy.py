"""``ood deploy``, ``update`` and ``releases``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from functools import partial
from shlex import quote
from typing import Any, TypeVar

import click
import msgspec
from twisted.internet.defer import CancelledError

from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError
from ood.cli.connection.requests import ProgressRequest
from ood.cli.console.input import absolute_source
from ood.cli.console.progress import StepDisplay
from ood.cli.console.prompts import ask_question, confirm, is_interactive
from ood.cli.console.text import escape_controls
from ood.cli.console.variable_table import show_variables
from ood.cli.deploying.plan_text import show_changes
from ood.cli.deploying.source_options import commit_option, prebuilt_option
from ood.cli.names import APP
from ood.cli.packages import install_missing
from ood.cli.root import command
from ood.cli.session import CommandContext, Invocation, LocalOnlyError
from ood.cli.settings.config import degrade_if_unready, show_app_trouble
from ood.cli.side_effects import asking_about_losses
from ood.cli.status.describe import one_line_status
from ood.cli.status.steps import show_steps, steps_of
from ood.errors import LossError, Remedy, SnapshotFailedError, UnavailableError
from ood.model.deployment.clones import RehearsalResult, UnisolatedError
from ood.model.deployment.release import (
    MIGRATING,
    NO_SNAPSHOT_WANTED,
    SNAPSHOT_OPTIONAL,
    UNCANCELLABLE_STEPS,
)
from ood.model.deployment.verdict import ReleaseVerdict
from ood.model.plan import PlanChanges, PlanEntry

T = TypeVar("T")


class DeployProgress(StepDisplay[T]):
    """Shows the steps, plan and notes of a running deployment, and collects its result.

    :param path: the API path of the request.
    :param seen: plan entries that the user has already reviewed, which aren't printed again.
    :ivar order: the request's body.
    :ivar notes: what was detected and done.
    :ivar migrated: whether a release command has begun.
    """

    def __init__(
        self, session: CommandContext, path: str, order: dict[str, Any], seen: Sequence[PlanEntry]
    ) -> None:
        super().__init__(session.output, session.client.clock, "deploying")
        self.app, self.order = order.get("name") or path.split("/")[2], order
        self.migrated = False
        self.notes: list[str] = []
        self._is_new = path.endswith("/init") and not seen
        self._seen = seen
        self._shows_log = session.invocation.is_by_url and not session.output.json
        self._plans: list[PlanChanges] = []
        self._is_below_plan = False  # where a note would pass for a line of the plan

    def json_fields(self: DeployProgress[responses.Deployed]) -> dict[str, object]:
        """Return the fields that ``--json`` adds to the status of the deployed app."""
        plans = {"planChanges": msgspec.to_builtins(self._plans)} if self._plans else {}
        return {"changed": self.finished().get("changed", True), "notes": self.notes, **plans}

    def on_step(self, step: responses.Step) -> None:
        if "plan" in step:
            self._take_plan(msgspec.convert(step["plan"], PlanChanges))
        elif note := step.get("note"):
            self.notes.append(note)
            if not self._output.json:
                self.progress.clear()
                if self._is_below_plan:
                    self._output.say("Notes:")
                    self._is_below_plan = False
                self._output.sentence(f"  {note}")
                self._output.flush()
        else:
            super().on_step(step)
            if self._shows_log and step["line"]:
                self.progress.clear()
                self._output.err.write(f"{'':10}{escape_controls(step['line'])}\n")
            self.migrated |= self.step.startswith(MIGRATING)

    def _take_plan(self, changes: PlanChanges) -> None:
        is_first = self._is_new and all(plan.part != changes.part for plan in self._plans)
        self._plans.append(changes)
        if not self._output.json:
            self.progress.clear()
            entries = tuple(entry for entry in changes.entries if entry not in self._seen)
            unseen = msgspec.structs.replace(changes, entries=entries)
            show_changes(self._output, self.app, unseen, is_first=is_first)
            if changes.variables and not self._seen:
                heading = "New variables" if changes.variables[0].is_new else "Variables"
                suffix = f" ({changes.part})" if changes.part else ""
                show_variables(self._output, changes.variables, heading + suffix)
                self._is_below_plan = True
            self._is_below_plan |= bool(entries or changes.removed or changes.findings)
            self._output.flush()


async def deploy(session: CommandContext, app: str, order: Mapping[str, Any]) -> None:
    """Deploy a new release of an app, uploading the source if necessary, and print the result.

    :param order: parameters for the API, with the source as it was typed.
    """
    request, body = routes.deploy_app(app), with_resolved_source(session, order)
    async with AsyncExitStack() as stack:
        if session.invocation.is_by_url and (body["source"] or "").startswith("/"):
            from ood.cli.deploying.upload import temporary_upload

            body["source"] = await stack.enter_async_context(
                temporary_upload(session, body["source"], prebuilt="prebuilt" in body)
            )
        steps = await run_deployment(session, request, body)
    show_release(session, steps.finished()["app"], steps.json_fields())


def with_resolved_source(session: CommandContext, order: Mapping[str, Any]) -> dict[str, Any]:
    """Return the request body ``order`` with a local ``source`` path made absolute.

    :raises LocalOnlyError: the path is relative, but the service is reached over SSH.
    """
    source = order.get("source")
    return {
        **order,
        "source": absolute_source(source) if session.tunnel is None else _remote_source(source),
    }


async def run_deployment(
    session: CommandContext,
    request: ProgressRequest[T],
    body: dict[str, Any],
    *,
    seen: Sequence[PlanEntry] = (),
    installs: bool = True,
) -> DeployProgress[T]:
    """Send a request that builds or plans a release, and show its progress.

    If the service needs an answer or a confirmation, prompt for it and repeat the request.

    :param seen: plan entries that the user has already reviewed, which aren't printed again.
    :param installs: whether to install missing system packages.
    :return: the progress display, which holds the result.
    :raises OodError: the deployment failed, or the user can't be prompted.
    """
    path = request.path
    installed: list[list[str]] = []
    is_asked = is_interactive(session.output)
    clones = is_asked and path.endswith(("/clones", "/rehearsal"))
    while True:
        try:
            steps = await asking_about_losses(
                session, partial(_attempt, session, request, body, seen)
            )
        except ApiError as error:  # it came before the first step
            if not is_asked:
                raise
            steps = DeployProgress(session, path, body, seen)
            steps.error = error
        if steps.error is None:
            return steps
        packages = steps.error.error.get("packages")
        if installs and packages and packages not in installed:
            installed.append(packages)
            await install_missing(session.invocation, steps.error)
        elif is_asked and steps.error.code == SnapshotFailedError.code:
            session.output.remark(steps.error.message)
            if not confirm("Continue without a way to get the data back?"):
                raise steps.error
            body = {**body, "snapshot": SNAPSHOT_OPTIONAL}
        elif steps.error.code == UnisolatedError.code and clones:
            if not confirm(f"{steps.error.message}. Continue anyway?"):
                raise steps.error
            body = {**body, "unisolated": True}
        else:
            answers = {**body.get("answers", {}), **ask_question(session.output, steps.error)}
            body = {**body, "answers": answers}


async def _attempt(
    session: CommandContext,
    request: ProgressRequest[T],
    body: dict[str, Any],
    seen: Sequence[PlanEntry],
) -> DeployProgress[T]:
    steps: DeployProgress[T] = DeployProgress(session, request.path, body, seen)
    app = steps.app
    try:
        with steps.progress:
            await session.client.follow(request, steps.order, steps)
    except CancelledError:
        if steps.step in UNCANCELLABLE_STEPS:
            session.output.remark(
                "The deployment will finish anyway; see", f"ood releases {quote(app)}"
            )
        elif request.path.endswith("/deploy"):
            session.output.remark("Cancelled; the current release stays in use")
            if steps.migrated:
                session.output.remark(
                    "The release command may have changed the app's data. To look for a snapshot",
                    f"ood snapshots {quote(app)}",
                )
        raise
    if steps.error is None and steps.result is None:
        raise UnavailableError(
            "ood exited before the deployment was complete", Remedy("to check", "ood status")
        )
    if steps.error and steps.error.error.get("option") == LossError.OPTION:
        raise steps.error
    return steps


def _remote_source(source: str | None) -> str | None:
    """Return a source that the service's machine can reach.

    :raises LocalOnlyError: the source exists only on this machine.
    """
    if source is None or ":" in source or source.startswith("/"):
        return source
    hint = "use a git URL, or copy it to the server and use its full path"
    raise LocalOnlyError(f"{source} is a local path, but ood runs on a remote server", hint)


def show_release(
    session: CommandContext,
    status: responses.AppStatus,
    json_fields: Mapping[str, object] | None = None,
) -> None:
    """Print an app's status, current release and problems after a deployment or rollback.

    If the app's database or home page is failing, the command will exit with status 3.

    :param json_fields: extra fields for the output of ``--json``.
    """
    degrade_if_unready(session, status)
    if session.output.json:
        session.output.value({**status, **(json_fields or {})})
        return
    release = f"release {status['release']}" if status["release"] else "in its own directory"
    if session.output.terminal:
        session.output.sentence(one_line_status(status))
        session.output.say(f"  {release}")
    else:
        session.output.say(f"{one_line_status(status)}  {release}")
    show_app_trouble(session, status)
    show_steps(session.output, status["name"], steps_of(status))


unisolated_option = click.option(
    "--unisolated", is_flag=True, help="Allow a clone without network isolation."
)
_no_snapshot = click.option(
    "--no-snapshot", is_flag=True, help="Don't take a snapshot, even before a migration."
)
_no_verify = click.option(
    "--no-verify", is_flag=True, help="Switch to the new release even if its home page fails."
)
_wait = click.option(
    "--wait", is_flag=True, help="Wait for the release's verdict, and fail if it has regressed."
)


@command(
    "deploy",
    "ood deploy example.com",
    "ood deploy example.com /home/dev/site",
    "ood deploy example.com https://github.com/me/site.git --ref v2",
    "ood deploy example.com site-2.0.0.tgz",
    "ood deploy example.com .output --prebuilt",
    "ood deploy example.com --on-push",
)
@click.argument("app", type=APP)
@click.argument("source", required=False)
@click.option("--ref", metavar="R", help="Git branch, tag, commit, or tag pattern such as 'v*'.")
@click.option(
    "--build",
    is_flag=True,
    help="Build even if SOURCE is already built; fail if there is no build command.",
)
@prebuilt_option
@commit_option
@click.option("--directory", metavar="DIR", help="The app's subdirectory in a monorepo.")
@click.option("--script", metavar="FILE", help="The file to run, if it has changed.")
@click.option(
    "--on-push", is_flag=True, help="Turn on deployment on git push, and print the webhook."
)
@_no_snapshot
@_no_verify
@_wait
def deploy_command(invocation: Invocation, /, app: str, *, on_push: bool, **options: Any) -> None:
    """Deploy a new release. If it doesn't work, the current release stays in use.

    SOURCE is a directory, an archive, a git URL or npm:NAME; the default is the app's current
    source. It is copied, installed and built as the app's user. Unlike ood update, this command
    creates a release even if nothing has changed.

    You rarely need --build, because the build is detected and run automatically. The exception is
    an app that was created without a SOURCE and whose files are already built.

    With OOD_API_URL and OOD_API_TOKEN set, the command deploys to a remote server, and uploads
    SOURCE if it is a directory or an archive. See: ood help ci
    """
    if on_push:
        if any(options.values()):
            raise click.UsageError("--on-push can't be combined with a source or other options")

        invocation.run(lambda session: deploy_on_push(session, app))
        return
    directory = options.pop("directory")
    options["snapshot"] = NO_SNAPSHOT_WANTED if options.pop("no_snapshot") else None
    options["verify"] = False if options.pop("no_verify") else None
    options["wait"] = options["wait"] or None
    options["prebuilt"] = options["prebuilt"] or None
    order = {key: value for key, value in options.items() if value is not None}
    if directory:
        order["answers"] = {"directory": directory}
    invocation.run(lambda session: deploy(session, app, order))


async def deploy_on_push(session: CommandContext, app: str) -> None:
    """Turn on an app's deployment on git push, and print the webhook to add."""
    hook = await session.client.ask(routes.get_push_hook(app))
    changed = await session.client.ask(routes.change_app(app), {"onPush": True})
    output = session.output
    if output.json:
        output.value({**hook, "changed": changed["changed"]})
        return
    branch = hook["branch"] or "the default branch"
    output.sentence(f"From now on, pushes to {branch} deploy {app}.", hang=0)
    show_webhook(session, hook, "push")
    output.sentence("To turn it off", f"ood config -a {quote(app)} --unset onPush")


def show_webhook(session: CommandContext, hook: responses.PushHook, events: str) -> None:
    """Print instructions for adding an app's webhook to its git repository.

    :param events: the events to subscribe to, in words, such as ``push and delete``.
    """
    output = session.output
    output.say("Add this webhook to the repository (GitHub, GitLab, Bitbucket, Gitea, Forgejo):")
    output.say(f"  URL     {hook['url']}")
    output.say(f"  Secret  {hook['secret']}")
    output.say(f"  Type    application/json, only for {events} events")
    output.say('GitLab calls the secret "Secret token"; its signing token doesn\'t work.')


@command(
    "update",
    "ood update example.com",
    "ood update example.com --security",
    "ood update example.com --fresh",
    "ood update example.com --rehearse",
)
@click.argument("app", type=APP)
@click.option(
    "--security", is_flag=True, help="Patch vulnerable packages, and keep the deployed source code."
)
@click.option(
    "--fresh", is_flag=True, help="Install and build from scratch, even if nothing has changed."
)
@click.option(
    "--new-recipe",
    is_flag=True,
    help="Apply the catalog's current recipe, and keep the deployed version and your own settings.",
)
@click.option("--rehearse", is_flag=True, help="Test the update on a temporary clone instead.")
@unisolated_option
@_no_snapshot
@_no_verify
@_wait
async def update_command(session: CommandContext, app: str, **options: bool) -> None:
    """Deploy the latest version of an app's source, if anything has changed.

    Creates a release only if the source code or a build setting has changed, or an environment
    variable of an app that has a build. To deploy a different source, branch or tag, use
    ood deploy.
    """
    rehearses, unisolated = options.pop("rehearse"), options.pop("unisolated")
    if any(options.values()) if rehearses else unisolated:
        raise click.UsageError(
            "--unisolated requires --rehearse, which can't be combined with other options"
        )
    if rehearses:
        await _rehearse(session, app, unisolated=unisolated)
        return
    snapshot = {"snapshot": NO_SNAPSHOT_WANTED} if options.pop("no_snapshot") else {}
    verify = {"verify": False} if options.pop("no_verify") else {}
    wait = {"wait": True} if options.pop("wait") else {}
    options["newRecipe"] = options.pop("new_recipe")
    chosen = {option: True for option, is_given in options.items() if is_given}
    await deploy(session, app, {**(chosen or {"ifNew": True}), **snapshot, **verify, **wait})


async def _rehearse(session: CommandContext, app: str, *, unisolated: bool) -> None:
    steps = await run_deployment(session, routes.rehearse_update(app), {"unisolated": unisolated})
    output = session.output
    if output.json:
        output.value(steps.finished())
        return
    output.sentence(f"The update works on a clone of {app}:")
    for line in msgspec.convert(steps.finished(), RehearsalResult).lines():
        output.sentence(f"  {line}")
    output.sentence(f"{app} was not updated. To update it", f"ood update {quote(app)}")


def _origin(release: responses.Release) -> str:
    if not release.get("prebuilt"):
        return release["source"]
    commit = f" from {release['commit']['name'][:7]}" if release["commit"] else ""
    return f"{release['source']} (prebuilt{commit})"


def _show_releases(session: CommandContext, releases: Sequence[responses.Release]) -> None:
    """Print the table of releases, and explain the latest verdict."""
    verdicts = {
        release["name"]: msgspec.convert(release["verdict"], ReleaseVerdict)
        for release in releases
        if "verdict" in release
    }
    rows = [
        [
            release["name"],
            "current" if release["current"] else "",
            release["time"][:19],
            _origin(release),
            verdicts[release["name"]].label if release["name"] in verdicts else "",
        ]
        for release in releases
    ]
    headers = ("release", "", "time", "source", *(("verdict",) if verdicts else ()))
    session.output.table(headers, [row[: len(headers)] for row in rows])
    if verdict := verdicts.get(releases[0]["name"]):
        session.output.remark(f"{releases[0]['name']}: {verdict.summary}")


@command("releases", "ood releases example.com")
@click.argument("app", type=APP)
async def releases_command(session: CommandContext, app: str) -> None:
    """Show an app's releases with their verdicts, newest first."""
    answer = await session.client.ask(routes.list_releases(app))
    if session.output.json:
        session.output.value(answer)
    elif answer["releases"]:
        _show_releases(session, answer["releases"])
    else:
        session.output.advise(f"{app} has no releases. To create one", f"ood deploy {quote(app)}")
