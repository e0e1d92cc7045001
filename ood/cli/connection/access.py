"""Finds the service's port and token.

The token must not reach other users: anybody can listen on the API's port while the service is
down. The owner of the listening socket is therefore checked before the token is sent.
"""

from __future__ import annotations

import json
import os
import pwd
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from shlex import quote

from ood.api.types import DEFAULT_PORT
from ood.cli.connection import responses
from ood.common.paths import (
    ADDRESS_FILE,
    DOCUMENT_FILE,
    RUN_DIRECTORY,
    SYSTEM_HOME,
    TOKEN_FILE,
    default_home,
)
from ood.errors import OodError, Remedy, UnavailableError

KERNEL_SOCKETS = Path("/proc/net/tcp")
"""The kernel's list of TCP sockets, which begins with listening ones."""
_LISTENING = "0A"


class ApiError(OodError):
    """An error returned by the API.

    :ivar error: the error object from the response, with all its fields.
    :ivar step: the step of a long operation that has failed.
    :ivar log: an app's last log lines, if the API sent any.
    """

    def __init__(self, error: responses.ErrorBody, step: str = "") -> None:
        super().__init__(str(error.get("message", "")), str(error.get("hint", "")))
        if "remedies" in error:
            self.set_remedies(
                *(Remedy(each["text"], each["command"]) for each in error["remedies"])
            )
            self.with_details(*error.get("details", ()))
        self.code = str(error.get("code", "failed"))
        self.log = tuple(str(line) for line in error.get("log", ()))
        self.error = error
        self.step = step


class NoAccessError(OodError):
    """The CLI can't authenticate to the service, or found another program at its address."""

    code = "no_access"


@dataclass(frozen=True)
class ApiAccess:
    """The state directory, API port and API token needed to connect to a service."""

    home: Path
    port: int
    token: str


def resolve_home(named: str | None) -> Path:
    """Return the absolute path of the state directory ``named``, or this user's default."""
    if named:
        return Path(named).expanduser().absolute()
    return default_home()


def find_access(home: Path, sockets: Path = KERNEL_SOCKETS) -> ApiAccess:
    """Return the API port and token of the service with the state directory ``home``.

    :param sockets: the kernel's table of TCP sockets, used to check who listens on the port.
    :raises OodError: the service isn't running, this user may not use it, or another user's program
        has its port.
    """
    token, owner = _read_token(home)
    port = api_port(home)
    listener = listening_user(port, sockets)
    if listener is None:
        raise not_running_error(home)
    if listener not in {owner, 0, ANY_USER}:
        raise NoAccessError(
            f"port {port} is in use by a program of {_user_name(listener)}, not by the ood "
            f"service for {home}",
            "stop that program, then start ood",
        )
    return ApiAccess(home, port, token)


def is_port_hijacked(home: Path, port: int, sockets: Path = KERNEL_SOCKETS) -> bool:
    """Whether another user's program has taken the service's port.

    :param home: the service's state directory.
    :param sockets: the kernel's table of TCP sockets.
    """
    try:
        owner = (home / TOKEN_FILE).stat().st_uid
    except OSError:
        return False
    return listening_user(port, sockets) not in {owner, 0, ANY_USER, None}


class NotRunningError(UnavailableError):
    """There is no running service."""


def not_running_error(home: Path) -> NotRunningError:
    """Return the error that says how to start the service."""
    start = f"twistd -n ood --home {quote(str(home))}"
    hint = [Remedy("start it", start)]
    if home == SYSTEM_HOME:
        hint = [Remedy("start it", "sudo ood install"), Remedy("or in the foreground", start)]
    return NotRunningError(f"ood is not running (state directory: {home})", hint)


ANY_USER = -1
"""Placeholder for a socket's owner when the kernel doesn't report one."""


def listening_user(port: int, sockets: Path) -> int | None:
    """Return the UID that listens on a loopback port; None if nothing listens there.

    :param sockets: the kernel's table of TCP sockets; if unreadable, :data:`ANY_USER` is returned.
    """
    try:
        with sockets.open() as lines:
            return find_socket_owner(lines, port)
    except OSError:
        return ANY_USER


def find_socket_owner(lines: Iterable[str], port: int) -> int | None:
    """Return the uid that listens on a loopback port, given the lines of /proc/net/tcp."""
    local = f"0100007F:{port:04X}"
    for line in islice(lines, 1, None):
        fields = line.split()
        if fields[3] != _LISTENING:
            break
        if fields[1] == local:
            return int(fields[7])
    return None


def _read_token(home: Path) -> tuple[str, int]:
    """Return the token and the user id of its owner."""
    path = home / TOKEN_FILE
    try:
        with path.open() as file:
            return file.read().strip(), os.fstat(file.fileno()).st_uid
    except FileNotFoundError:
        raise _no_token(home) from None
    except PermissionError:
        raise _forbidden(home, path) from None
    except OSError as error:
        raise NoAccessError(
            f"can't read {path}: {error.strerror}", "is this ood's state directory?"
        ) from None


def _no_token(home: Path) -> OodError:
    if not home.exists() and SYSTEM_HOME.exists():
        return NoAccessError(
            f"there is no ood state directory at {home}, but there is one at {SYSTEM_HOME}",
            "repeat the command with sudo, or specify a directory with --home",
        )
    if _is_unrelated_directory(home):
        return NoAccessError(
            f"{home} is not an ood state directory", "specify the right one with --home"
        )
    return not_running_error(home)


def _is_unrelated_directory(home: Path) -> bool:
    """Whether ``home`` contains files, but none that belong to ood."""
    try:
        names = {path.name for path in home.iterdir()}
    except OSError:
        return False
    return bool(names) and DOCUMENT_FILE not in names and RUN_DIRECTORY not in names


def _forbidden(home: Path, path: Path) -> NoAccessError:
    try:
        owner = _user_name(home.stat().st_uid)
    except OSError:
        owner = "its owner"
    how = "sudo ood" if owner == "root" else f"sudo -u {quote(owner)} ood"
    if home != SYSTEM_HOME or owner != "root":
        how += f" --home {quote(str(home))}"
    return NoAccessError(f"only {owner} can read {path}", Remedy(f"run it as {owner}", how))


def _user_name(number: int) -> str:
    try:
        return pwd.getpwuid(number).pw_name
    except KeyError:
        return f"user {number}"


def api_port(home: Path) -> int:
    """Return the running service's API port, or else the configured one."""
    announced = _read_object(home / ADDRESS_FILE, linked=True).get("port")
    settings = _read_object(home / DOCUMENT_FILE).get("settings")
    configured = settings.get("apiPort") if isinstance(settings, dict) else None
    for port in (announced, configured):
        if isinstance(port, int) and 0 < port < 65536:
            return port
    return DEFAULT_PORT


def service_pid(home: Path) -> int | None:
    """Return the PID that the service last wrote to its state directory, if any."""
    pid = _read_object(home / ADDRESS_FILE, linked=True).get("pid")
    return pid if isinstance(pid, int) else None


def _read_object(path: Path, *, linked: bool = False) -> dict[str, object]:
    """Return the JSON object in ``path``; an empty one if there is none.

    :param linked: also accept JSON stored as a symlink's target, the fallback on a full disk.
    """
    try:
        text = os.readlink(path) if linked and path.is_symlink() else path.read_bytes()
        value = json.loads(text)  # noqa: TID251 - the service's file
    except (OSError, ValueError):
        return {}
    return value if isinstance(value, dict) else {}
