"""``ood rollback``: returns to an earlier release, with ``--data`` also to its data."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from shlex import quote
from typing import Any

import click

from ood.api.types import app_path
from ood.cli.asking import UnconfirmedError, confirm, is_interactive
from ood.cli.deploy import show_release
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext
from ood.cli.text import age, local_time
from ood.common.clock import wall_time
from ood.errors import NotFoundError
from ood.model.release import OWN_DIRECTORY


@command(
    "rollback",
    "ood rollback example.com",
    "ood rollback example.com 20260102-030405-1a2b",
    "ood rollback example.com cwd",
    "ood rollback example.com --data",
)
@click.argument("app", type=APP)
@click.argument("release", required=False)
@click.option("--data", is_flag=True, help="Also restore its data from before the update.")
@click.option("--yes", is_flag=True, help="Don't ask for confirmation of --data.")
async def rollback_command(
    session: CommandContext, app: str, release: str | None, *, data: bool, yes: bool
) -> None:
    """Return to the previous release, or to RELEASE; cwd is the app's own directory.

    The data is kept, unless --data is given: then the app gets the copy that ood made
    before the update, while its visitors wait.
    """
    if data:
        await restore_copy(session, app, release, yes=yes)
    else:
        await rollback(session, app, {"release": release})


async def rollback(session: CommandContext, app: str, body: Mapping[str, str | None]) -> None:
    """Activate an earlier release.

    :param body: ``release``, or a ``copy`` with data.
    """
    with session.restarting(app, f"rolling {app} back"):
        status = await session.client.ask("POST", app_path(app, "rollback"), body)
    show_release(session, status)


async def restore_copy(
    session: CommandContext, app: str, release: str | None, *, yes: bool
) -> None:
    """Restore a copy, after the user has accepted the data loss.

    :param release: the wanted release; None: the one before the last update.
    :raises OodError: there is no copy, the user can't be prompted, or the app doesn't start with
        it.
    """
    copies = await _copies(session, app)
    copy = _chosen(app, copies, release)
    since, moment = age(copy["time"], wall_time()), f"{local_time(copy['time']):%Y-%m-%d %H:%M:%S}"
    session.output.remark(
        f"{app} goes back to {_shown(copy['release'])} and its data from {moment}. Data written "
        f"in the {since} since then is replaced; ood keeps a copy of it. Visitors wait meanwhile."
    )
    if not yes and not is_interactive(session.output):
        command_line = (
            f"ood rollback {quote(app)} {quote(copy['release'] or OWN_DIRECTORY)} --data --yes"
        )
        raise UnconfirmedError(f"{app} was not changed", f"confirm it with: {command_line}")
    if not yes and not confirm("Go back?"):
        session.output.remark("Nothing was changed.")
        return
    try:
        await rollback(session, app, {"copy": copy["name"]})
    finally:
        await show_undo_hint(session, app, copies[0]["name"])


async def show_undo_hint(session: CommandContext, app: str, known: str = "") -> None:
    """Show how to undo a data replacement by restoring the copy that it made.

    :param known: the previously newest copy; if it is still the newest, nothing was replaced.
    """
    if session.output.json:
        return
    copies = await _copies(session, app)
    if copies and copies[0]["name"] != known:
        release = copies[0]["release"] or OWN_DIRECTORY
        command_line = f"ood rollback {quote(app)} {quote(release)} --data"
        session.output.advise(f"To undo that: {command_line}")


async def _copies(session: CommandContext, app: str) -> Sequence[Mapping[str, Any]]:
    answer = await session.client.ask("GET", app_path(app, "copies"))
    copies: Sequence[Mapping[str, Any]] = answer["copies"]
    return copies


def _chosen(
    app: str, copies: Sequence[Mapping[str, Any]], release: str | None
) -> Mapping[str, Any]:
    """Return the newest copy that matches ``release``.

    :raises NotFoundError: there is none.
    """
    wanted = "" if release == OWN_DIRECTORY else release
    for copy in copies:
        if copy["previous"] if release is None else copy["release"] == wanted:
            return copy
    known = dict.fromkeys(copy["release"] or OWN_DIRECTORY for copy in copies)
    hint = f"there are copies of: {', '.join(known)}" if known else "each update keeps one"
    what = "from before the last update" if release is None else f"of {release}"
    raise NotFoundError(f"there is no copy of the data of {app} {what}", hint)


def _shown(release: str) -> str:
    return f"release {release}" if release else "its own directory"
