"""Extracts the one credential that a repository needs, and stores a copy on other members.

A copy is laid out like a home directory, so the files of ood's user are never changed.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from ood.backups.process import (
    CONNECT_SECONDS,
    SSH_CONFIG,
    SSH_HOSTS,
    SSH_KEY,
    base_environment,
    ssh_command,
)
from ood.backups.rest_server import REST, netrc_entry
from ood.common.atomic import replace_file
from ood.system.accounts import find_account
from ood.system.command import ResolvedCommand
from ood.system.runner import Runner

AWS, RCLONE, NETRC = ".aws/credentials", ".config/rclone/rclone.conf", ".netrc"
FILES = (AWS, RCLONE, NETRC, SSH_CONFIG, SSH_HOSTS, SSH_KEY)


def extract_credentials(repository: str, home: Path) -> dict[str, str]:
    """Return files with only a repository's S3 profile, rclone remote or REST login.

    :raises BackupError: ``.netrc`` is damaged.
    """
    files = {}
    if repository.startswith("s3:"):
        files[AWS] = _sections(home / AWS).get("default", "")
    elif repository.startswith(REST):
        files[NETRC] = netrc_entry(repository, home)
    elif repository.startswith("rclone:"):
        sections, names = _sections(home / RCLONE), [repository.split(":")[1]]
        while names:  # a remote such as "crypt" wraps another one
            section = sections.pop(names.pop(), "")
            files[RCLONE] = files.get(RCLONE, "") + section
            names += re.findall(r"(?m)^remote *= *([^:\n]+):", section)
    return {name: text for name, text in files.items() if text}


def _sections(file: Path) -> dict[str, str]:
    """Return the text of each section of an INI file."""
    with suppress(OSError, UnicodeError):
        found = re.finditer(
            r"(?ms)^[ \t]*\[([^]\n]+)\].*?(?=^[ \t]*\[|\Z)", file.read_text("utf-8")
        )
        return {section[1]: f"{section[0].strip()}\n" for section in found}
    return {}


async def extract_ssh_login(runner: Runner, repository: str) -> dict[str, str]:
    """Log in to an SFTP server; return files with the keys that this took, or none."""
    lines: list[str] = []
    account = find_account(None, None)
    command = ResolvedCommand(("env", *ssh_command(repository, "-v")), "/", account)
    await runner.run(
        command, base_environment(), seconds=CONNECT_SECONDS, on_line=lines.append, stdin=b""
    )
    log = "\n".join(lines)
    # The server's banner comes after the first two, and before the last.
    target = re.search(r"(?m)^debug1: Authenticating to (\S+):(\d+) as '(\S+)'", log)
    known = re.search(r"(?m)^debug1: Found key in (.+):(\d+)", log)
    accepted = re.findall(r"(?m)^debug1: Server accepts key: (/.+) \S+ SHA256:", log)
    if target and known and accepted:
        with suppress(OSError, UnicodeError, IndexError):
            host_key = Path(known[1]).read_text("utf-8").split("\n")[int(known[2]) - 1].split()
            key = Path(accepted[-1]).read_text("utf-8")
            if "PRIVATE KEY-----" not in key:
                return {}
            return {
                SSH_CONFIG: f"HostName {target[1]}\nPort {target[2]}\nUser {target[3]}\n",
                SSH_HOSTS: f"* {host_key[1]} {host_key[2]}\n",
                SSH_KEY: key,
            }
    return {}


def read_copy(directory: Path) -> dict[str, str]:
    """Return the credentials that :func:`write_copy` has stored."""
    paths = {name: directory / name for name in FILES}
    return {name: path.read_text("utf-8") for name, path in paths.items() if path.exists()}


def write_copy(directory: Path, files: Mapping[str, str]) -> None:
    """Store another member's credentials where only ood can read them."""
    for name in files.keys() & FILES:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        replace_file(directory / name, files[name].encode())
