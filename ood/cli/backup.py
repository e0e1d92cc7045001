"""``ood backup`` and ``ood restore``."""

from __future__ import annotations

import os
import shutil
from collections.abc import Mapping, Sequence
from functools import partial
from shlex import quote
from typing import Any

import click

from ood.cli.access import ApiError
from ood.cli.asking import (
    UnconfirmedError,
    ask_question,
    ask_secret,
    confirm,
    interruptible_prompt,
    is_interactive,
)
from ood.cli.input import absolute, read_line
from ood.cli.names import APP
from ood.cli.root import command, group
from ood.cli.session import CommandContext, Invocation
from ood.cli.status.describe import shared_remarks
from ood.cli.text import count, decimal_size, moment
from ood.common.paths import recovery_key
from ood.errors import OodError, UnavailableError

KEY_NEEDED = "key_needed"


PROGRAMS = {
    "": ("restic", "restic"),
    "sftp:": ("openssh-client", "ssh"),
    "rclone:": ("rclone", "rclone"),
}
"""Package and program that a backup location requires, by location prefix."""

KEY_FILE = click.option(
    "--key-file",
    metavar="FILE",
    type=click.Path(dir_okay=False, allow_dash=True),
    help="Recovery key of existing backups.",
)
TO = click.option(
    "--to",
    metavar="PLACE",
    help="Store backups here from now on: a directory, sftp://USER@HOST/PATH, s3:… or rclone:…",
)
FROM = click.option("--from", "place", metavar="PLACE", help="Where the backups are.")

backup = group(
    "backup",
    "Make a backup of all sites, with their data, databases, certificates and settings.\n\n"
    "ood also makes one every night, and tests a restore every week.",
    "sudo ood backup",
    "sudo ood backup --to sftp://backup@nas/ood",
    "ood backup list",
    "sudo ood backup key",
    default="now",
    options=(TO, KEY_FILE),
)
subcommand = partial(command, parent=backup)


@subcommand("now", "sudo ood backup now", "sudo ood backup now --to /mnt/disk/ood")
@TO
@KEY_FILE
async def now(session: CommandContext, to: str | None, key_file: str | None) -> None:
    """Create a backup now."""
    from ood.model.backups import OFF

    if to == OFF:
        status = await session.client.ask("PUT", "/backups/place", {"place": OFF})
        if session.output.json:
            session.output.value(status)
            return
        session.output.advise("Backups are off. To turn them on again: ood backup --to PLACE")
        return
    before = await session.client.ask("GET", "/backups")
    place = absolute(to) or before["place"]
    await install_restic(session, place)
    if place != OFF and (to or not before["wanted"]):
        body = {"place": place, "key": read_line(key_file) if key_file else ""}
        with session.waiting(f"preparing {place}"):
            await session.client.ask("PUT", "/backups/place", body)
        if not session.output.json:
            _show_new_key(session, place)
    status = await follow(session, "/backups")
    if session.output.json:
        session.output.value(status)
        return
    session.output.sentence(f"Everything is saved in {place}. Backups will run every night.")
    if status["sameMachine"]:
        session.output.advise(
            "That is on this machine. For an off-site copy: sudo ood backup --to sftp://USER@HOST/PATH"
        )


@subcommand("list", "ood backup list", "sudo ood backup list --from sftp://backup@nas/ood")
@FROM
@KEY_FILE
async def list_backups(session: CommandContext, place: str | None, key_file: str | None) -> None:
    """Show all backups and their content."""
    await install_restic(session, place or "")
    _, found = await find(session, absolute(place), key_file)
    if session.output.json:
        session.output.value({"backups": found})
        return
    if not found:
        session.output.advise("There are no backups yet. To make one: sudo ood backup")
        return
    machines = len({one["machine"] for one in found}) > 1
    rows = [
        [
            one["name"],
            moment(one["time"]),
            *([one["machine"]] if machines else []),
            count(len(one["sites"]), "site"),
            decimal_size(sum(site["bytes"] for site in one["sites"])),
        ]
        for one in found
    ]
    headers = ("backup", "time", *(["machine"] if machines else []), "sites", "size")
    session.output.table(headers, rows, {"size"})
    site = next((one["sites"][0]["name"] for one in found if one["sites"]), "SITE")
    session.output.advise(
        f"To restore a site: sudo ood restore {quote(site)} --at {quote(found[0]['name'])}"
    )


@subcommand("check", "sudo ood backup check")
async def check(session: CommandContext) -> None:
    """Test whether the newest backup can be restored, without affecting any site."""
    status = await follow(session, "/backups/check")
    session.output.result(status, "A test restore of each site's newest backup succeeded.")


@subcommand("key", "sudo ood backup key")
def key(invocation: Invocation) -> None:
    """Show the recovery key, without which nobody can read the backups."""

    invocation.require_local("backup key")
    invocation.run(show_key)


@command(
    "restore",
    "sudo ood restore shop.example",
    "sudo ood restore shop.example --at 20261224",
    "sudo ood restore shop.example --files /tmp/shop",
    "sudo ood restore --from sftp://backup@nas/ood",
)
@click.argument("sites", metavar="[SITE]...", type=APP, nargs=-1)
@FROM
@KEY_FILE
@click.option("--at", metavar="BACKUP", help="Name or date of the backup  [default: the newest]")
@click.option("--machine", metavar="NAME", help="Which machine's backups, if there are several.")
@click.option(
    "--files", metavar="DIR", help="Only write a site's files and dumps into this directory."
)
@click.option("-y", "--yes", is_flag=True, help="Don't ask.")
async def restore(
    session: CommandContext,
    *,
    sites: Sequence[str],
    place: str | None,
    key_file: str | None,
    at: str | None,
    machine: str | None,
    files: str | None,
    yes: bool,
) -> None:
    """Restore sites from a backup, on this machine or a new one.

    Without a SITE, it restores all of them, and the settings. A site's present data is saved first.
    """
    if files and len(sites) != 1:
        raise click.UsageError("--files takes one SITE")
    place = absolute(place)
    await install_restic(session, place or "")
    key, found = await find(session, place, key_file)
    if not files and not yes:
        await _confirm_restore(session, found, sites, at)
    body = {
        "place": place or "",
        "key": key,
        "sites": sites,
        "at": at or "",
        "machine": machine or "",
        "directory": os.path.abspath(files) if files else "",
    }
    await _show_restored(session, await _restore_with_prompts(session, body), files)


def _show_new_key(session: CommandContext, place: str) -> None:
    try:
        key = _read_key(session, place)
    except OodError:
        session.output.advise("Keep the recovery key elsewhere. To show it: sudo ood backup key")
        return
    session.output.say(f"Recovery key: {key}")
    session.output.sentence(
        "Keep it elsewhere, such as in a password manager: if this machine is lost, the "
        "backups can't "
        "be read without it."
    )


def _read_key(session: CommandContext, place: str) -> str:
    if session.is_remote:
        raise OodError("the key is on the other machine")
    try:
        return recovery_key(session.invocation.home_path, place).read_text(encoding="utf-8").strip()
    except FileNotFoundError:
        raise OodError("there is no recovery key yet", "to make a backup: ood backup") from None
    except OSError as error:
        hint = "only the user that ood runs as may see it: sudo ood backup key"
        raise OodError(f"can't read the recovery key: {error.strerror}", hint) from None


async def show_key(session: CommandContext) -> None:
    place = (await session.client.ask("GET", "/backups"))["place"]
    key = _read_key(session, place)
    session.output.result({"place": place, "key": key}, key)


async def find(
    session: CommandContext, place: str | None, key_file: str | None
) -> tuple[str, list[Mapping[str, Any]]]:
    """Return a location's recovery key, if one is needed, and its backups."""
    if place is None:
        with session.waiting("reading the list of backups"):
            return "", (await session.client.ask("GET", "/backups/saved"))["backups"]
    key = read_line(key_file) if key_file else ""
    while True:
        body = {"place": place, "key": key}
        try:
            with session.waiting(f"reading the list of backups in {place}"):
                found = await session.client.ask("POST", "/backups/saved", body)
        except ApiError as error:
            if error.code != KEY_NEEDED or not is_interactive(session.output):
                raise
            with interruptible_prompt():
                key = ask_secret("Recovery key: ")
        else:
            return key, found["backups"]


async def _confirm_restore(
    session: CommandContext,
    found: Sequence[Mapping[str, Any]],
    sites: Sequence[str],
    at: str | None,
) -> None:
    """Show what will be restored, and ask for confirmation.

    :raises UnconfirmedError: existing sites would be replaced, and the user can't be prompted.
    """
    what = ", ".join(sites) or "all sites and the settings"
    if is_interactive(session.output):
        _show_backup(session, found, at)
        if not confirm(f"Restore {what}? The current data is kept as a copy.", default=True):
            raise click.Abort
        return
    existing = {app["name"] for app in (await session.client.ask("GET", "/apps"))["apps"]}
    if existing & set(sites) or (existing and not sites):
        reason = f"this replaces the data of {', '.join(sorted(existing & set(sites) or existing))}"
        raise UnconfirmedError(reason, "confirm it with --yes")


def _show_backup(
    session: CommandContext, found: Sequence[Mapping[str, Any]], at: str | None
) -> None:
    digits = "".join(filter(str.isdigit, at or ""))
    matching = [one for one in found if one["name"].replace("-", "").startswith(digits)]
    for one in matching[:1]:
        sites = ", ".join(
            f"{site['name']} ({decimal_size(site['bytes'])})" for site in one["sites"]
        )
        session.output.sentence(f"{one['machine']}, {moment(one['time'])}: {sites}")


async def _restore_with_prompts(session: CommandContext, body: dict[str, Any]) -> Mapping[str, Any]:
    while True:
        try:
            return await follow(session, "/backups/restore", body)
        except ApiError as error:
            body |= ask_question(session.output, error)


async def _show_restored(
    session: CommandContext, result: Mapping[str, Any], files: str | None
) -> None:
    sites, failed = result["sites"], result["failed"]
    if session.output.json:
        session.output.value(result)
    elif files:
        session.output.say(f"{files} contains {sites[0]} as of {moment(result['time'])}.")
    else:
        session.output.sentence(
            f"Restored as of {moment(result['time'])}: {', '.join(sites) or 'no site'}"
        )
        from ood.cli.rollback import show_undo_hint

        for name in result["replaced"]:
            await show_undo_hint(session, name)
        apps = (await session.client.ask("GET", "/apps"))["apps"]
        # For example, the settings name files that another machine's backup doesn't contain.
        for text in shared_remarks(app for app in apps if app["name"] in sites):
            session.output.sentence(text)
    if failed:
        reasons = "; ".join(f"{name}: {reason}" for name, reason in failed.items())
        raise OodError(f"{count(len(failed), 'site')} could not be restored: {reasons}")


async def follow(session: CommandContext, path: str, body: object = None) -> Mapping[str, Any]:
    """Run a long operation in the service, and return the result.

    :raises OodError: the operation failed.
    """
    from twisted.internet.defer import CancelledError

    from ood.cli.progress import Steps

    steps = Steps(session.output, session.client.clock)
    try:
        with steps.progress:
            await session.client.stream("POST", path, body, steps.take)
    except CancelledError:
        session.output.remark("It continues in the background; see: ood status")
        raise
    if steps.error is not None:
        raise steps.error
    if steps.result is None:
        raise UnavailableError("ood exited before this was complete", "to check: ood status")
    return steps.result


async def install_restic(session: CommandContext, place: str) -> None:
    """Install any missing programs that a backup location requires."""
    if session.is_remote:
        return  # the service reports what is missing
    for prefix, (name, program) in PROGRAMS.items():
        if place.startswith(prefix) and shutil.which(program) is None:
            from ood.cli.packages import Package, install

            missing = OodError(
                f"{name}, which ood needs for this, is not installed",
                f"install it: sudo apt install {quote(name)}",
            )
            await install(session.output, Package(name, program), missing)
