"""Translates restic's output to errors.

Debian 12 has version 0.14, which reports the reasons of errors only as text. Debian 13 has
0.18, which wraps some in JSON, and retries most for 15 minutes.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable, Mapping, Sequence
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
from ood.backups.rest_server import NETRC_HINT
from ood.errors import Hint, Remedy, mask_credentials
from ood.model.data.backups import is_remote_repository, ssh_destination
from ood.system.command_result import CommandResult

INSTALL = Remedy("install it", "sudo apt install restic")
SHOW_KEY = Remedy(
    "to show the key, run this on the server that created the backups", "ood backup key"
)
NOISE = re.compile(r'\{"message_type":"status".*|\t\S+:\d+|[\w./-]+\.[\w.()*]+')
"""Lines that would displace the reason for a failure: progress reports, and Go's stack traces."""
_RETRY = re.compile(r"(\w+\(.*?\)) returned error, retrying after \S+: (.*)")
"""A failed request to the repository, and its cause."""
_RECOVERED = re.compile(r"(\w+\(.*?\)) operation successful after .*")
_REFUSED = re.compile(r"\b40[13] (?:Unauthorized|Forbidden)|Access Denied")
_MISSING = re.compile(
    r"config(?: file|/>).*(?:(?:specified key|bucket|file|<config/>) does not exist|no such file)"
    r"|repository does not exist"
)
"""Names what is missing, because an unknown access key "does not exist" too."""
_FULL = re.compile(r"no space left|quota exceeded|Insufficient Storage", re.IGNORECASE)
_SILENT = re.compile(r"timed out|i/o timeout|Timeout, server .* not responding")
_DAMAGED = re.compile(
    r"ciphertext verification failed|repository contains errors|file is too short"
    r"|(?:Load|ReadFull)\(<data/.*(?:no such file|does not exist|ReadFull: unexpected EOF)"
)
SILENT_HINT = "check that the backup server is running and reachable"
HINTS: Mapping[str, Hint] = {
    "Permission denied": "specify a directory that ood can write to",
    "Access Key Id": "add the repository's access key to ~/.aws/credentials of ood's user",
    "no credentials found": "add the repository's access key to ~/.aws/credentials of ood's user",
    "request signature": "check the secret key in ~/.aws/credentials of ood's user",
    "Access Denied": "check the key in ~/.aws/credentials of ood's user, and its permissions",
    "401 Unauthorized": NETRC_HINT,
    "rclone": Remedy("install and set up rclone", "sudo apt install rclone && sudo rclone config"),
    "x509:": (
        "give the backup server a valid certificate",
        Remedy(
            "or trust its CA",
            "sudo cp CA-FILE /usr/local/share/ca-certificates/backups.crt"
            " && sudo update-ca-certificates",
        ),
    ),
    "HTTP response to HTTPS client": "enable TLS on the backup server, or use http:// in its URL",
    "dial tcp": SILENT_HINT,
}
"""Advice by text in restic's output, in any case."""


HELPERS = ("subprocess ssh: ", "rclone: ")
"""Prefixes of output from restic's subprocesses, which gives the real cause of an error."""


def is_retrying_in_vain(output: Iterable[str]) -> bool:
    """Whether restic is retrying to open the repository, or a request that won't succeed."""
    retries = filter(None, map(_RETRY.fullmatch, _messages(output)))
    return any(
        "<config/" in request or _REFUSED.search(cause) or _FULL.search(cause)
        for request, cause in (retry.groups() for retry in retries)
    )


def diagnose_stall(output: Iterable[str], repository: str, seconds: float) -> BackupError:
    """Return the error for a restic that has made no progress, with its last complaint."""
    causes = [retry[2] for retry in map(_RETRY.fullmatch, _messages(output)) if retry]
    text = f"{repository} hasn't responded for {seconds / 60:g} minutes"
    return RepositoryTimeoutError(": ".join((text, *causes[-1:])), SILENT_HINT)


def diagnose_restic_failure(result: CommandResult, repository: str) -> BackupError:
    """Translate a failed restic command's output to a specific error with a remedy.

    :param result: the command's result, with progress lines and stack traces already removed.
    """
    messages = _messages(result.lines)
    text = "\n".join(messages).replace(repository, "")  # its name says nothing about the cause
    reason = f"it {result.fault}" if result.timed_out else _reason(messages) or result.fault
    if "wrong password or no key found" in text:
        return WrongKeyError(
            f"this recovery key doesn't open the backups in {repository}", SHOW_KEY
        )
    if _MISSING.search(text):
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
        return RepositoryTimeoutError(f"{repository} doesn't respond: {reason}", SILENT_HINT)
    return _other_error(repository, text, reason)


def _other_error(repository: str, text: str, reason: str) -> BackupError:
    """Return an error that no caller treats specially."""
    if "read-only file system" in text:
        return BackupError(f"{repository} is on a read-only disk", "check how the disk is mounted")
    if _DAMAGED.search(text):
        return BackupError(
            f"data in {repository} is damaged, and new backups there would reuse it",
            Remedy(
                "keep this repository for its undamaged backups, and switch to a new one",
                "ood backup --to REPOSITORY",
            ),
        )
    hints = dict(HINTS)
    by_hand: Hint = ""
    if repository.startswith("sftp:"):
        quoted = shlex.join(ssh_destination(repository))
        connect = Remedy("connect once, and accept the host key", f"sudo ssh {quoted}")
        install = Remedy("install this server's SSH key there", f"sudo ssh-copy-id {quoted}")
        hints = {"Host key verification failed": connect, "Permission denied (": install, **hints}
        # restic may exit before it shows ssh's message
        by_hand = (Remedy("check the login", connect.command), install)
    for pattern, hint in hints.items():
        if pattern.lower() in text.lower():
            return BackupError(f"can't use {repository}: {reason}", hint)
    return BackupError(f"restic failed on {repository}: {reason}", by_hand)


def _messages(output: Iterable[str]) -> list[str]:
    """Return restic's output as plain lines, without passwords and errors that a retry overcame."""
    lines: list[str] = []
    for line in output:
        if recovered := _RECOVERED.fullmatch(line):
            lines = [earlier for earlier in lines if not earlier.startswith(recovered[1])]
        else:
            lines += filter(str.strip, mask_credentials(_plain(line)).splitlines())
    return lines


def _plain(line: str) -> str:
    """Return a line of text unchanged, and of a JSON line its error message, if any."""
    try:
        fields = msgspec.json.decode(line, type=dict[str, object])  # noqa: TID251 - restic's words
    except msgspec.DecodeError:
        return line
    error = fields.get("error")
    return str((error if isinstance(error, dict) else fields).get("message", ""))


def _reason(lines: Sequence[str]) -> str:
    """Return the most specific message; empty if there is none."""
    helper = [line.partition(": ")[2] for line in lines if line.startswith(HELPERS)]
    fatal = [line.replace("Fatal: ", "") for line in lines if line.startswith("Fatal: ")]
    retried = [retry[2] for retry in map(_RETRY.fullmatch, lines) if retry]
    return next(iter(helper[-1:] or fatal or retried[-1:] or lines), "")


def _unreadable(line: str) -> str:
    """Return the path in a restic message about an unreadable file; empty for other lines."""
    if '"during":"archival"' not in line:
        return ""
    try:
        return str(msgspec.json.decode(line)["item"])  # noqa: TID251 - restic's words
    except (msgspec.DecodeError, KeyError):
        return line
