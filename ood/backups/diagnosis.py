"""Translates restic's output to errors.

Debian 12 has version 0.14, which reports the reasons of errors only as text.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

import msgspec

from ood.backups.errors import (
    BackupError,
    BackupSpaceError,
    NoRepositoryError,
    RepositoryLockedError,
    RepositoryTimeoutError,
    WrongKeyError,
)
from ood.model.data.backups import is_remote_repository
from ood.system.command_result import CommandResult

INSTALL = "install it: sudo apt install restic"
NOISE = re.compile(r'\{"message_type":"status".*|\t\S+:\d+|[\w./-]+\.[\w.()*]+')
"""Lines that would displace the reason for a failure: progress reports, and Go's stack traces."""
_MISSING = re.compile(r"does not exist|no such file|not exist", re.IGNORECASE)
_FULL = re.compile(r"no space left|quota exceeded", re.IGNORECASE)
_SILENT = re.compile(r"timed out|i/o timeout|Timeout, server .* not responding")
_DAMAGED = re.compile(
    r"ciphertext verification failed|Load\(<data/.*(?:no such file|ReadFull: unexpected EOF)"
)
HINTS: Mapping[str, str] = {
    "Host key verification failed": (
        "connect once as the user that ood runs as, to accept the host key: sudo ssh USER@HOST"
    ),
    "Permission denied (": (
        "install this server's SSH key on the backup server: sudo ssh-copy-id USER@HOST"
    ),
    "Permission denied": "specify a directory that ood can write to",
    "Access Key Id": "add the repository's access key to ~/.aws/credentials of ood's user",
    "request signature": "check the secret key in ~/.aws/credentials of ood's user",
    "rclone": "install and set up rclone: sudo apt install rclone && sudo rclone config",
}
"""Advice by text in restic's output."""


BY_HAND = (
    "check that the backup server accepts this server's SSH key: sudo ssh USER@HOST; to install "
    "the key: sudo ssh-copy-id USER@HOST"
)
"""Advice for SSH failures: restic may exit before it shows ssh's message."""

HELPERS = ("subprocess ssh: ", "rclone: ")
"""Prefixes of output from restic's subprocesses, which gives the real cause of an error."""


SILENT_HINT = "check that the backup server is running and reachable"


def diagnose_restic_failure(result: CommandResult, repository: str) -> BackupError:
    """Translate a failed restic command's output to a specific error with a remedy.

    :param result: the command's result, with progress lines and stack traces already removed.
    """
    text = "\n".join(result.lines)
    if "wrong password or no key found" in text:
        hint = (
            "to show the right key, run this on the server that created the backups: ood backup key"
        )
        return WrongKeyError(f"this recovery key doesn't open the backups in {repository}", hint)
    if "Is there a repository at the following location" in text and _MISSING.search(text):
        return NoRepositoryError(
            f"there are no backups in {repository}", "check the repository's path or URL"
        )
    if "repository is already locked" in text:
        return RepositoryLockedError(f"{repository} is in use")
    unreadable = [item for item in map(_unreadable, result.lines) if item]
    if unreadable:
        return BackupError(f"can't read {', '.join(unreadable)}", "check the disk")
    if _FULL.search(text):
        local = None if is_remote_repository(repository) else Path(repository)
        return BackupSpaceError(
            f"there is no space left in {repository}", "free some space there", local
        )
    if _SILENT.search(text):
        return RepositoryTimeoutError(
            f"{repository} doesn't respond: {_reason(result)}", SILENT_HINT
        )
    return _other_error(result, repository, text)


def _other_error(result: CommandResult, repository: str, text: str) -> BackupError:
    """Return an error that no caller treats specially."""
    if "read-only file system" in text:
        return BackupError(f"{repository} is on a read-only disk", "check how the disk is mounted")
    if _DAMAGED.search(text):
        return BackupError(
            f"data in {repository} is damaged, and new backups there would reuse it",
            "keep this repository for its undamaged backups, and switch to a new one: ood backup "
            "--to REPOSITORY",
        )
    for pattern, hint in HINTS.items():
        if pattern in text:
            return BackupError(f"can't use {repository}: {_reason(result)}", hint)
    hint = BY_HAND if repository.startswith("sftp:") else ""
    return BackupError(f"restic failed on {repository}: {_reason(result)}", hint)


def _reason(result: CommandResult) -> str:
    if result.timed_out:
        return f"it {result.fault}"
    lines = [line for line in result.lines if line.strip() and not line.startswith("{")]
    fatal = [line for line in lines if line.startswith("Fatal: ")]
    first = (fatal or lines or [result.fault])[0]
    helper = [line.partition(": ")[2] for line in lines if line.startswith(HELPERS)]
    return (helper or [first.removeprefix("Fatal: ")])[-1]


def _unreadable(line: str) -> str:
    """Return the path in a restic message about an unreadable file; empty for other lines."""
    if '"during":"archival"' not in line:
        return ""
    try:
        return str(msgspec.json.decode(line)["item"])  # noqa: TID251 - restic's words
    except (msgspec.DecodeError, KeyError):
        return line
