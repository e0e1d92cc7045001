"""The working directory of ood's own etcd, and its user.

As root, ood runs etcd as a dedicated user, who may write to ``data/`` and read the rest. That user
can't enter the parent directories, so etcd is started in this one and uses relative paths.
"""

from __future__ import annotations

import os
import pwd
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec
from twisted.logger import Logger

from ood.common.atomic import replace_file
from ood.common.programs import ensure_service_user
from ood.common.system import ETCD_USER
from ood.errors import StartupError

CONFIGURATION = "etcd.json"
LOG = "etcd.log"
LOG_BYTES_MAX = 1 << 20
"""Size at which the log is rotated; one old file is kept."""
END_BYTES = 64 << 10
"""Size of the log's tail to search for the cause of an exit, which a traceback may follow."""
AUTHORITY, MACHINE, REVOKED, DATA = "ca.pem", "machine.pem", "revoked.crl", "data"
"""File names in etcd's working directory."""


class EtcdFiles:
    """Manages etcd's working directory: configuration, certificates, data and log.

    :param source: the directory with this machine's certificates.
    :param directory: etcd's working directory.
    :ivar user: etcd's user; None: the service's.
    :raises StartupError: the files can't be created.
    """

    _log = Logger()

    def __init__(self, source: Path, directory: Path) -> None:
        self._source = source
        self.path = directory
        self.log = directory / LOG
        self.user = ensure_service_user(ETCD_USER, "etcd") if os.geteuid() == 0 else None
        self._earlier_bytes = 0
        try:
            self._make(directory, root=True)
            self._make(directory / DATA, root=False)
            self.refresh()
        except OSError as error:
            raise StartupError(f"can't use {error.filename}: {error.strerror}") from None

    @property
    def has_data(self) -> bool:
        """Whether etcd has run here before."""
        return (self.path / DATA / "member").exists()

    @property
    def authorities_changed(self) -> bool:
        """Whether the trusted CAs have changed since etcd was started."""
        return (self.path / AUTHORITY).read_bytes() != (self._source / AUTHORITY).read_bytes()

    def refresh_authorities(self) -> None:
        """Update the CAs, which etcd reads only when it starts."""
        self._write(AUTHORITY, (self._source / AUTHORITY).read_bytes())

    def refresh(self) -> None:
        """Copy the current certificates, which etcd reads for each connection."""
        for name in (MACHINE, REVOKED):
            self._write(name, (self._source / name).read_bytes())

    def configuration(self) -> dict[str, Any]:
        """Return the configuration of etcd's last start; empty if unknown."""
        try:
            content = (self.path / CONFIGURATION).read_bytes()
            return msgspec.json.decode(content, type=dict)  # noqa: TID251 - ood's own
        except (OSError, msgspec.MsgspecError):
            return {}

    def configure(self, configuration: Mapping[str, Any]) -> None:
        """Write the configuration for the next start."""
        self._write(CONFIGURATION, msgspec.json.encode(configuration))

    def _write(self, name: str, content: bytes) -> None:
        """Write a file that etcd can read."""
        target = self.path / name
        if not target.exists() or target.read_bytes() != content:
            replace_file(target, content, mode=0o600 if self.user is None else 0o640)
        if self.user is not None:  # a restored file has the group of another machine
            os.chown(target, 0, self.user.pw_gid)

    def maintain(self) -> None:
        """Update the certificates and rotate the log, while etcd runs."""
        try:
            self.refresh()
            if self.log.stat().st_size > LOG_BYTES_MAX:  # etcd keeps the same file open
                replace_file(self.log.with_suffix(".log.1"), self.log.read_bytes())
                os.truncate(self.log, 0)
        except OSError as error:
            self._log.warn("can't use {path}: {error}", path=error.filename, error=error.strerror)

    def open_log(self) -> int:
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC | os.O_NOFOLLOW
        log = os.open(self.log, flags, 0o600)
        self._earlier_bytes = os.fstat(log).st_size
        return log

    def exit_reason(self) -> str:
        """Return the cause of etcd's exit from the log's tail; empty if none is logged."""
        try:
            with self.log.open("rb") as file:
                size = os.fstat(file.fileno()).st_size
                earlier = self._earlier_bytes if self._earlier_bytes <= size else 0
                file.seek(max(earlier, size - END_BYTES))
                lines = file.read(END_BYTES).splitlines()
        except OSError:
            return ""
        return next(filter(None, map(_reason, reversed(lines))), "")

    def _make(self, path: Path, *, root: bool) -> None:
        path.mkdir(mode=0o700, exist_ok=True)
        if self.user is None:
            return
        if root:
            os.chown(path, 0, self.user.pw_gid)
            path.chmod(0o750)
        elif path.stat().st_uid != self.user.pw_uid:
            self._chown_tree(path, self.user)

    @staticmethod
    def _chown_tree(path: Path, user: pwd.struct_passwd) -> None:
        """Transfer data that root has restored to etcd's user."""
        for _, directories, files, descriptor in os.fwalk(path):
            for name in (*directories, *files):
                os.chown(name, user.pw_uid, user.pw_gid, dir_fd=descriptor, follow_symlinks=False)
        os.chown(path, user.pw_uid, user.pw_gid)


class _Line(msgspec.Struct):
    msg: str
    level: str = ""
    error: str = ""

    def __str__(self) -> str:
        return f"{self.msg}: {self.error}" if self.error else self.msg


def _reason(line: bytes) -> str:
    """Return the cause of an exit, if this line of etcd's log gives one."""
    if line.startswith((b"panic: ", b"fatal error: ")):  # from the Go runtime
        return line.decode("utf-8", "replace")
    try:
        entry = msgspec.json.decode(line, type=_Line)  # noqa: TID251 - etcd wrote it
    except msgspec.MsgspecError:
        return ""
    return str(entry) if entry.level in {"fatal", "panic"} else ""


def last_log_message(directory: Path) -> str:
    """Return the last line of the log in etcd's working directory; empty if it can't be read."""
    try:
        line = (directory / LOG).read_bytes().splitlines()[-1]
        return str(msgspec.json.decode(line, type=_Line))  # noqa: TID251 - etcd wrote it
    except (OSError, IndexError, msgspec.MsgspecError):
        return ""
