"""``ood rollback``, which returns to an earlier release or copy, and ``ood copies``."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from itertools import takewhile
from shlex import quote
from typing import Any, TypeVar

import click

from ood.api.types import app_path
from ood.cli.access import ApiError
from ood.cli.asking import UnconfirmedError, confirm, is_interactive
from ood.cli.deploy import show_release
from ood.cli.gaps import NOT_RESTORED, report_gaps
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext
from ood.cli.text import age, decimal_size, local_time
from ood.common.clock import wall_time
from ood.errors import NotFoundError, UnsafeError
from ood.model.copies import FAILED, REPLACED, UNSTARTED, UPDATE
from ood.model.copies import rollback_command as command_for
from ood.model.release import OWN_DIRECTORY

T = TypeVar("T")
Copy = Mapping[str, Any]

OVERWRITE = click.option(
    "--overwrite",
    is_flag=True,
    help="Go on even if that replaces others' files, or data that ood can't keep a copy of.",
)


@command(
    "rollback",
    "ood rollback example.com",
    "ood rollback example.com 20260102-030405-1a2b",
    "ood rollback example.com cwd",
    "ood rollback example.com --data",
    "ood rollback example.com --copy 20260105-140211-104729",
)
@click.argument("app", type=APP)
@click.argument("release", required=False)
@click.option("--data", is_flag=True, help="Also restore its data from before the update.")
@click.option("--copy", metavar="NAME", help="Restore this copy; ood copies lists them.")
@OVERWRITE
@click.option("--yes", is_flag=True, help="Don't ask for confirmation of --data or --copy.")
async def rollback_command(
    session: CommandContext,
    app: str,
    release: str | None,
    *,
    data: bool,
    copy: str | None,
    overwrite: bool,
    yes: bool,
) -> None:
    """Return to the previous release, or to RELEASE; cwd is the app's own directory.

    The data is kept, unless --data or --copy is given: then the app and its parts get a copy that
    ood has made, while their visitors wait.
    """
    if copy is not None and release is not None:
        raise click.UsageError("a copy has its own release: specify either RELEASE or --copy")
    if not data and copy is None:

        def go_back(anyway: bool) -> Awaitable[None]:
            return _rollback(
                session, app, {"release": release} | ({"overwrite": True} if anyway else {})
            )

        await overwriting(session, overwrite, go_back)
        return
    copies = await _copies(session, app)
    chosen = _chosen(app, copies, release, copy)
    if _confirmed(session, app, copies, chosen, yes=yes):
        body = {"copy": chosen["name"]}

        async def attempt(anyway: bool) -> None:
            with session.unstoppable("The rollback", app):
                await _rollback(session, app, {**body, "overwrite": True} if anyway else body)

        await overwriting(session, overwrite, attempt)


async def _rollback(session: CommandContext, app: str, body: Mapping[str, object]) -> None:
    with session.restarting(app, f"rolling {app} back"):
        status = await session.client.ask("POST", app_path(app, "rollback"), body)
    show_release(session, status)
    if status.get("replaced"):
        show_replaced(session, status["replaced"])


async def overwriting(
    session: CommandContext, overwrite: bool, attempt: Callable[[bool], Awaitable[T]]
) -> T:
    """Make an attempt; if the service finds it unsafe, ask the user, and repeat it.

    :param attempt: called with whether to overwrite.
    """
    try:
        return await attempt(overwrite)
    except ApiError as error:
        if overwrite or error.code != UnsafeError.code or not is_interactive(session.output):
            raise
        session.output.remark(error.message)
    if not confirm("Do it anyway?"):
        raise click.Abort
    return await attempt(True)


def show_replaced(
    session: CommandContext, replaced: Mapping[str, Any], lead: str = NOT_RESTORED
) -> None:
    """Show the remarks on a replacement of data, what it has left out, and how to undo it."""
    report_gaps(session.invocation, replaced["gaps"], lead)
    if session.output.json:
        return
    for note in replaced["notes"]:
        session.output.sentence(note)
    if replaced["undo"]:
        session.output.advise(f"To undo that: {replaced['undo']}")


def _confirmed(
    session: CommandContext, app: str, copies: Sequence[Copy], copy: Copy, *, yes: bool
) -> bool:
    """Say what a copy replaces; return whether the user accepts that.

    :raises UnconfirmedError: the user can't be prompted.
    """
    output, apps = session.output, " with ".join(filter(None, _site_and_parts(app, copy)))
    release = f"release {copy['release']}" if copy["release"] else "its own directory"
    what = "its database" if copy["partial"] else f"{release} and its data"
    what = what if copy["partial"] or app in (copy["apps"] or [app]) else "its code and data"
    reason = f", before {copy['reason']}" if copy["reason"] else ""
    output.remark(
        f"{apps} goes back to {what} from {_moment(copy)}{reason}. Data written in the "
        f"{age(copy['time'], wall_time())} since then is replaced; ood keeps a copy of it. "
        "Visitors wait meanwhile."
    )
    for gap in copy["gaps"]:
        output.remark(f"Not in that copy: {gap['text']}")
    if fuller := copy.get("fuller"):
        output.remark(f"The copy from a later attempt has more: {command_for(app, fuller)}")
    if copy.get("doubtful"):
        output.remark(
            "An earlier failed update, which had no copy, may have changed that data. A backup may "
            "have the data from before it: ood backup list"
        )
    if failed := _failed_before(app, copies, copy, until={UPDATE, REPLACED}):
        output.remark(
            f"The failed update of {_moment(failed)} may have changed that data. For the data "
            f"from before it: {command_for(app, failed['name'])}"
        )
    elif copy["kind"] == FAILED and (failed := _failed_before(app, copies, copy, until={UPDATE})):
        output.remark(
            f"The update of {_moment(failed)} had failed, too. Unless the data was repaired after "
            f"that, go back to before it: {command_for(app, failed['name'])}"
        )
    if copy["previous"] and (failed := _failed_since(copies, copy)):
        output.remark(
            f"A later update, of {_moment(failed)}, has failed; its workers may have changed data. "
            f"For the data from before it: {command_for(app, failed['name'])}"
        )
    if copy is not copies[0]:
        output.remark(f"There are newer copies, too: ood copies {quote(app)}")
    if not yes and not is_interactive(output):
        command_line = f"{command_for(app, copy['name'])} --yes"
        raise UnconfirmedError(f"{app} was not changed", f"confirm it with: {command_line}")
    if yes or confirm("Go back?"):
        return True
    output.remark("Nothing was changed.")
    return False


def _failed_before(app: str, copies: Sequence[Copy], copy: Copy, until: set[str]) -> Copy | None:
    """Return the copy of the first failed migration that an update's copy follows.

    :param until: the kinds of commands that end the search, if they had all of the site's data.
    """

    def ends(other: Copy) -> bool:
        return other["kind"] in until and not other["partial"] and app in (other["apps"] or [app])

    if copy["kind"] == REPLACED:
        return None
    older = copies[copies.index(copy) + 1 :]
    series = takewhile(lambda other: not ends(other), older)
    return next((other for other in reversed([*series]) if other["kind"] == FAILED), None)


def _failed_since(copies: Sequence[Copy], copy: Copy) -> Copy | None:
    """Return the copy of the first of the latest updates, if they failed without a migration."""
    newer = copies[: copies.index(copy)]
    series = [*takewhile(lambda other: other["kind"] == UNSTARTED, newer)]
    return series[-1] if series else None


def _site_and_parts(app: str, copy: Copy) -> tuple[str, str]:
    apps = copy["apps"] or [app]
    return app if app in apps else "", ", ".join(other for other in apps if other != app)


def _moment(copy: Copy) -> str:
    return f"{local_time(copy['time']):%Y-%m-%d %H:%M:%S}"


async def _copies(session: CommandContext, app: str) -> Sequence[Copy]:
    answer = await session.client.ask("GET", app_path(app, "copies"))
    copies: Sequence[Copy] = answer["copies"]
    return copies


def _chosen(app: str, copies: Sequence[Copy], release: str | None, name: str | None) -> Copy:
    """Return the copy with a name, or the one of a release, or the default.

    :raises NotFoundError: there is none.
    """
    if name is not None:
        found, what = [copy for copy in copies if copy["name"] == name], f"named {name}"
    elif release is not None:
        wanted = "" if release == OWN_DIRECTORY else release
        found = [copy for copy in copies if copy["release"] == wanted and not copy["partial"]]
        # After failed updates, the default is the one of these that they haven't damaged.
        own = (copy for copy in found if app in (copy["apps"] or [app]))
        failures = takewhile(lambda copy: copy["kind"] in {FAILED, UNSTARTED}, own)
        found, what = [copy for copy in failures if copy["previous"]] or found, f"of {release}"
    else:
        found, what = [copy for copy in copies if copy["previous"]], "from before the last update"
    if not found:
        hint = f"to list its copies: ood copies {quote(app)}" if copies else "each update keeps one"
        raise NotFoundError(f"there is no copy of the data of {app} {what}", hint)
    return found[0]


@command("copies", "ood copies example.com")
@click.argument("app", type=APP)
async def copies_command(session: CommandContext, app: str) -> None:
    """List the copies that ood has kept of an app's data, newest first."""
    copies = await _copies(session, app)
    if session.output.json:
        session.output.value({"copies": copies})
        return
    if not copies:
        session.output.say(f"{app} has no copies yet. Each update and each restore keeps one.")
        return
    rows = [
        [
            copy["name"],
            _moment(copy),
            f"before {copy['reason'] or 'an update or a restore'}",
            _content(app, copy),
            decimal_size(copy["size"]),
        ]
        for copy in copies
    ]
    session.output.table(("copy", "time", "reason", "content", "size"), rows, {"size"})
    example = next((copy for copy in copies if copy["previous"]), copies[0])
    session.output.advise(f"To go back to one: {command_for(app, example['name'])}")


def _content(app: str, copy: Copy) -> str:
    site, parts = _site_and_parts(app, copy)
    if copy["partial"]:
        return f"the database of {parts}" if parts else "its database"
    return ", ".join(filter(None, (site and (copy["release"] or "its own directory"), parts)))
