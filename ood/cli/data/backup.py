"""``ood backup``."""

from __future__ import annotations

import os
import shlex
import shutil
import sys
from contextlib import suppress
from functools import partial

import click

from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError
from ood.cli.connection.requests import ProgressRequest
from ood.cli.console.input import STDIN, absolute_source, read_line, read_text
from ood.cli.console.text import decimal_size, format_time, pluralize
from ood.cli.data.backup_api import ask_with_key, run_with_progress
from ood.cli.data.backup_coverage import coverage_limits
from ood.cli.omissions import gap_lines, report_gaps
from ood.cli.root import command, group
from ood.cli.session import CommandContext, Invocation
from ood.common.paths import recovery_key_path
from ood.errors import Fault, InvalidError, OodError, Remedy

PROGRAMS = {
    "": ("restic", "restic"),
    "sftp:": ("openssh-client", "ssh"),
    "rclone:": ("rclone", "rclone"),
}
"""Package and program that a backup repository requires, by the prefix of its address."""
GRACE_DAYS, GRACE_DAYS_MAX = 14, 3650
"""Default time in which to notice an intrusion, long enough for a holiday, and its limit."""

KEY_FILE = click.option(
    "--key-file",
    metavar="FILE",
    type=click.Path(dir_okay=False, allow_dash=True),
    help="Recovery key of existing backups.",
)
TO = click.option(
    "--to",
    metavar="REPOSITORY",
    help="Store backups here from now on: a directory, sftp://USER@HOST/PATH, s3:…, rest:… or "
    "rclone:…",
)
FROM = click.option(
    "--from", "repository", metavar="REPOSITORY", help="Backup repository to read from."
)

backup = group(
    "backup",
    "Back up all apps, with their data, databases, certificates and settings.\n\nood also creates "
    "a backup every night, and tests a restore every week.",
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
    from ood.model.data.backups import OFF

    if to == OFF:
        status = await session.client.ask(routes.set_backup_place(), {"place": OFF})
        if session.output.json:
            session.output.value(status)
            return
        session.output.advise(
            "Backups are off. To turn them on again", "ood backup --to REPOSITORY"
        )
        return
    before = await session.client.ask(routes.get_backups())
    repository = absolute_source(to) or before["place"]
    await install_restic(session, repository)
    if repository != OFF and (to or key_file or not before["wanted"]):
        body = {"place": repository, "key": read_key_file(key_file)}
        with session.waiting(f"preparing {repository}"):
            changed = await session.client.ask(routes.set_backup_place(), body)
        await _report_sharing(session, changed)
        if not session.output.json:
            _show_new_key(session, repository)
    status = await _follow_with_gaps(session, routes.make_backup())
    if session.output.json:
        session.output.value(status)
        report_gaps(session.invocation, status.get("gaps", ()))
        return
    limits = [*coverage_limits(status, await session.client.ask(routes.get_confinement()))]
    if status.get("gaps"):
        session.output.sentence(f"The backup is in {repository}, but it is incomplete:")
        report_gaps(session.invocation, status["gaps"])
        session.output.sentence("Backups will run every night.")
    elif others := await _other_servers(session):
        session.output.sentence(
            f"This server's apps and databases are saved in {repository}. Backups will run "
            f"every night. For those on {', '.join(others)}, run there",
            "ood backup",
        )
    else:
        saved = "The backup is in" if limits else "Everything is saved in"
        session.output.sentence(f"{saved} {repository}. Backups will run every night.")
    for limit in limits:
        session.output.sentence(limit)
    if status["appendOnly"]:
        session.output.advise(
            "The repository is append-only. To remove old backups, run this on the backup server",
            "sudo ood backup prune DIRECTORY --key-file FILE",
        )
    elif repository.startswith("rest:"):
        session.output.advise(
            "This server may be able to erase its backups. Run the REST server with --append-only."
        )
    if status["sameMachine"]:
        session.output.advise(
            "The backup is on this server. For off-site backups",
            "sudo ood backup --to sftp://USER@HOST/PATH",
        )


async def _report_sharing(session: CommandContext, status: responses.BackupStatus) -> None:
    """Say which other members use a new off-site repository."""
    if status["sameMachine"]:
        return
    missed = status["notShared"]
    sharing = [name for name in await _other_servers(session) if name not in missed]
    if sharing and not session.output.json:
        session.output.sentence(
            f"The repository, its key and its credentials are shared with {', '.join(sharing)}."
        )
    for name, reason in missed.items():
        session.invocation.is_incomplete = True
        if not session.output.json:
            session.output.remark(f"{name} doesn't back up there yet: {reason}")


async def _other_servers(session: CommandContext) -> list[str]:
    """Return the other machines of the cluster that run apps; each has backups of its own."""
    try:
        machines = (await session.client.ask(routes.get_cluster()))["machines"]
    except ApiError:  # there is no cluster
        return []
    return [found["name"] for found in machines if not (found["here"] or found["witness"])]


@subcommand("list", "ood backup list", "sudo ood backup list --from sftp://backup@nas/ood")
@FROM
@KEY_FILE
async def list_backups(
    session: CommandContext, repository: str | None, key_file: str | None
) -> None:
    """List all backups."""
    await install_restic(session, repository or "")
    if repository or key_file:
        body = {"place": absolute_source(repository) or "", "key": read_key_file(key_file)}
        found = (await ask_with_key(session, routes.find_backups(), body))["backups"]
    else:
        with session.waiting("reading the list of backups"):
            found = (await session.client.ask(routes.list_backups()))["backups"]
    if session.output.json:
        session.output.value({"backups": found})
        return
    if not found:
        session.output.advise("There are no backups yet. To create one", "sudo ood backup")
        return
    machines = len({saved["machine"] for saved in found}) > 1
    rows = [
        [
            saved["name"],
            format_time(saved["time"]),
            *([saved["machine"]] if machines else []),
            pluralize(len(saved["sites"]), "app"),
            decimal_size(sum(app["bytes"] for app in saved["sites"])),
        ]
        for saved in found
    ]
    headers = ("backup", "time", *(["server"] if machines else []), "apps", "size")
    session.output.table(headers, rows, {"size"})
    if newest := next((saved for saved in found if saved["sites"]), None):
        words = [newest["sites"][0]["name"], *(["--from", repository] if repository else [])]
        words += ["--at", newest["name"], *(["--machine", newest["machine"]] if machines else [])]
        session.output.advise("To restore an app", f"sudo ood restore {shlex.join(words)}")


@subcommand("check", "sudo ood backup check")
async def check(session: CommandContext) -> None:
    """Test whether the newest backup can be restored, without affecting any app."""
    status = await _follow_with_gaps(session, routes.check_backup())
    text = "A test restore of each app's newest backup succeeded."
    if names := ", ".join(status["onlyRead"]):
        text = (
            "Each app's newest backup is intact. The disk has no room for a full test restore of "
            f"{names}, so the data that didn't fit was only verified by checksum."
        )
    session.output.result(status, text)
    for line in () if session.output.json else gap_lines(status.get("gaps", ())):
        session.output.sentence(line)


@subcommand("prune", "sudo ood backup prune /srv/restic/web1 --key-file /root/web1.key")
@click.argument("directory", type=click.Path(readable=False))
@KEY_FILE
@click.option("--daily", type=click.IntRange(1), metavar="N", help="Like backupDaily.")
@click.option("--weekly", type=click.IntRange(0), metavar="N", help="Like backupWeekly.")
@click.option("--monthly", type=click.IntRange(0), metavar="N", help="Like backupMonthly.")
@click.option(
    "--grace",
    type=click.IntRange(1, GRACE_DAYS_MAX),
    default=GRACE_DAYS,
    metavar="DAYS",
    help=f"Neither remove nor count backups newer than this  [default: {GRACE_DAYS}]",
)
@click.option("--dry-run", is_flag=True, help="Only report what would be removed.")
def prune(
    invocation: Invocation,
    *,
    directory: str,
    key_file: str | None,
    daily: int | None,
    weekly: int | None,
    monthly: int | None,
    grace: int,
    dry_run: bool,
) -> None:
    """Remove old backups from an append-only repository.

    Run this on the backup server; ood's service needn't run there. It ignores the settings in the
    backups, which an intruder could have changed.
    """
    from ood.cli.data.prune import prune_repository
    from ood.model.data.pruning import PruneOrder
    from ood.model.document import Settings

    invocation.require_local("backup prune")
    if key_file is None:
        raise click.UsageError("pass the recovery key with --key-file FILE, or - to type it")
    defaults = Settings()
    order = PruneOrder(
        directory=absolute_source(directory) or "",
        key=read_key_file(key_file),
        daily=daily or defaults.backup_daily,
        weekly=defaults.backup_weekly if weekly is None else weekly,
        monthly=defaults.backup_monthly if monthly is None else monthly,
        grace_days=grace,
        dry_run=dry_run,
        search_path=os.environ.get("PATH", os.defpath),
    )
    prune_repository(invocation, order)


@subcommand("key", "sudo ood backup key")
def key(invocation: Invocation) -> None:
    """Show the recovery key, which is needed to read the backups."""

    invocation.require_local("backup key")
    invocation.run(show_key)


def _show_new_key(session: CommandContext, repository: str) -> None:
    try:
        key = _read_key(session, repository)
    except OodError:
        session.output.advise("Keep the recovery key elsewhere. To show it", "sudo ood backup key")
        return
    session.output.say(f"Recovery key: {key}")
    session.output.sentence(
        "Keep it elsewhere, such as in a password manager: if this server is lost, the backups "
        "can't be read without it."
    )


def _read_key(session: CommandContext, repository: str) -> str:
    if session.is_remote:
        raise OodError("the recovery key is on the remote server")
    try:
        return (
            recovery_key_path(session.invocation.home_path, repository)
            .read_text(encoding="utf-8")
            .strip()
        )
    except FileNotFoundError:
        raise OodError(
            "there is no recovery key yet", Remedy("to create a backup", "ood backup")
        ) from None
    except OSError as error:
        hint = Remedy("only the user that ood runs as may see it", "sudo ood backup key")
        raise OodError(f"can't read the recovery key: {error.strerror}", hint) from None


async def show_key(session: CommandContext) -> None:
    """Print the recovery key of the configured backup repository."""
    repository = (await session.client.ask(routes.get_backups()))["place"]
    key = _read_key(session, repository)
    session.output.result({"place": repository, "key": key}, key)


def read_key_file(path: str | None) -> str:
    """Read the file given with ``--key-file``; the service extracts the recovery key from it.

    :raises InvalidError: the file is empty.
    """
    if path is None:
        return ""
    typed = path == STDIN and sys.stdin is not None and sys.stdin.isatty()
    text = read_line(path) if typed else read_text(path)
    if not text.strip():
        raise InvalidError(
            [Fault("--key-file", f"{path} is empty", "the output of ood backup key")]
        )
    return text


async def _follow_with_gaps(
    session: CommandContext, request: ProgressRequest[responses.BackupStatus]
) -> responses.BackupStatus:
    """Run a backup or its test; if it fails for some apps, still show what the others lack."""
    try:
        return await run_with_progress(session, request)
    except ApiError:
        if not session.output.json:
            with suppress(OodError):
                status = await session.client.ask(routes.get_backups())
                report_gaps(session.invocation, status.get("gaps", ()))
        raise


async def install_restic(session: CommandContext, repository: str) -> None:
    """Install restic, and ssh or rclone if the backup repository needs them, where missing.

    Does nothing if the service is on another server.
    """
    if session.is_remote:
        return  # the service reports what is missing
    for prefix, (name, program) in PROGRAMS.items():
        if repository.startswith(prefix) and shutil.which(program) is None:
            from ood.cli.packages import DebianPackage, install_package

            missing = OodError(
                f"backups need {name}, which is not installed",
                Remedy("install it", f"sudo apt install {shlex.quote(name)}"),
            )
            await install_package(session.output, DebianPackage(name, program), missing)
