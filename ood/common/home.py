"""The state directory, which holds all of ood's data.

========================  ======  ==================================================
``config.json``           0600    the document; ``versions/`` has the previous ones
``api-token``             0600    gives full control of ood
``users.json``            0600    users of the web page
``databases.json``        0600    the apps' databases, with passwords
``assets/``               0700    which hashed files of each release are public
``balancer.json``         0600    which of the kernel's L4 services are ood's
``disk-stops.json``       0600    the apps that ood has stopped for filling a disk
``history.sqlite``        0600    the apps' statistics over hours and days
``actions.sqlite``        0600    what was done, and by whom
``settings/``             0700    earlier values of settings, with secrets
``logs/``                 0700    the apps' logs
``certs/``                0700    certificates, their keys, and accounts at CAs
``databases/``            0711    servers of databases that ood runs itself
``cluster/``              0700    data about this machine's cluster, and etcd's data
``apps/``                 0711    each app's releases, owned by its user; a link to a
                                  directory outside if this one is hidden
``copies/``               0700    snapshots from before updates and replacements
``backups/``              0700    keys to the backups, and how they went
``notify/``               0700    undelivered messages, the last sign of life
``nodes/``                0755    versions of Node, each with its npm, for all apps
``run/``                  0711    sockets of the running service, its lock; ``deaths/``
                                  (0700) has data about dead workers, ``resizings/``
                                  about changes of the number of workers, ``refusals/``
                                  about sandbox denials, ``starts/`` about start times
========================  ======  ==================================================

As root the state directory itself is 0711: an app's user passes through it to the sockets below
``run/``, and can't list anything.
"""

from __future__ import annotations

import errno
import fcntl
import os
from itertools import chain, count
from pathlib import Path
from shlex import quote

import msgspec
from twisted.logger import Logger

from ood.common.atomic import replace_file, write_error_remedy
from ood.common.paths import (
    ADDRESS_FILE,
    APPS_DIRECTORY,
    CERTS_DIRECTORY,
    LOGS_DIRECTORY,
    RUN_DIRECTORY,
)
from ood.errors import Hint, Remedy, StartupError


class StateDirectory:
    """The directory with all of ood's data, and the lock that restricts it to one service."""

    log = Logger()

    def __init__(self, path: Path) -> None:
        self.path = path.expanduser().absolute()
        self.logs = self.path / LOGS_DIRECTORY
        self.run = self.path / RUN_DIRECTORY
        self._certs = self.path / CERTS_DIRECTORY
        self._address = self.path / ADDRESS_FILE
        self.apps = self.path / APPS_DIRECTORY
        self._lock: int | None = None

    def open(self) -> None:
        """Create missing directories, and take the lock.

        :raises StartupError: the state directory can't be used, or another service uses it.
        """
        mode = 0o711 if os.geteuid() == 0 else 0o700
        self._make(self.path, mode)
        self._make(self.logs, 0o700)
        self._make(self.run, mode)
        if self._certs.exists():
            self._make(self._certs, 0o700)
        self._take_lock()
        try:
            self.apps = self._visible_apps_directory()
        except OSError as error:
            self.log.warn(
                "apps stay in {path}, a hidden directory, from which some apps can't serve "
                "files: {error}",
                path=self.apps,
                error=error.strerror,
            )

    def _visible_apps_directory(self) -> Path:
        """Return the real directory of the apps' files, whose path has no hidden component.

        Express and others answer 404 for files below one, such as ``~/.ood``. In this case the apps
        are in ``~/ood-apps``, and ``apps`` is a link to it.
        """
        apps = self.path / APPS_DIRECTORY
        parts = self.path.resolve().parts
        hidden = next((at for at, part in enumerate(parts) if part.startswith(".")), None)
        if hidden is None:
            return apps
        if apps.is_symlink():
            return apps.resolve()
        moving = self.path / f"{APPS_DIRECTORY}.moving"  # records the target in case of a crash
        if not moving.is_symlink():
            name = "-".join((*(part.strip(".") for part in parts[hidden:]), APPS_DIRECTORY))
            moving.symlink_to(_unused_path(Path(*parts[:hidden], name)))
        target = moving.readlink()
        if apps.exists():
            apps.rename(target)
        else:
            target.mkdir(mode=0o700, exist_ok=True)
        moving.rename(apps)
        return target

    def _make(self, directory: Path, mode: int) -> None:
        try:
            directory.mkdir(parents=True, exist_ok=True, mode=mode)
            if directory.stat().st_uid == os.geteuid():
                directory.chmod(mode)
            if not os.access(directory, os.W_OK | os.X_OK, effective_ids=True):
                raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))
        except OSError as error:
            reason = f"can't use {directory}: {error.strerror}"
            raise StartupError(reason, self._remedy(directory, error)) from None

    def _remedy(self, directory: Path, error: OSError) -> Hint:
        """Return what to do if ``directory`` can't be used."""
        try:
            owner, home_owner = directory.stat().st_uid, self.path.stat().st_uid
        except OSError:
            owner = home_owner = os.geteuid()
        if owner != home_owner == os.geteuid():  # as after a start by root, or for a restored copy
            path = quote(str(self.path))
            quoted = f"--reference={path} {path}"
            return Remedy("other users own files in it; as root", f"chown -R {quoted}")
        return write_error_remedy(error, "specify a writable directory with --home or OOD_HOME")

    def _take_lock(self) -> None:
        path = self.run / "lock"
        try:
            descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except OSError as error:
            raise StartupError(
                f"can't use {path}: {error.strerror}", "the state directory belongs to another user"
            ) from None
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            os.close(descriptor)
            raise StartupError(
                f"another ood is running with the state directory {self.path}{self._owner()}",
                "stop it, or choose another directory with --home",
            ) from None
        self._lock = descriptor

    def _owner(self) -> str:
        try:
            pid = msgspec.json.decode(self._address.read_bytes())["pid"]  # noqa: TID251 - the service's file
        except (OSError, msgspec.DecodeError, KeyError, TypeError):
            return ""
        return f" (process {pid})"

    def write_api_port(self, api_port: int) -> bool:
        """Store the API's port for the ``ood`` command; return whether it is stored in a file.

        If the disk is full, the port is stored in the target of a dangling symbolic link, which
        takes no space.
        """
        content = msgspec.json.encode({"port": api_port, "pid": os.getpid()})
        try:
            replace_file(self._address, content + b"\n", mode=0o644, durable=False)
        except OSError as error:
            if not self._address.is_symlink():
                self._announce_by_link(content.decode(), error)
            return False
        return True

    def _announce_by_link(self, text: str, fault: OSError) -> None:
        self._address.unlink(missing_ok=True)  # it may be an earlier service's
        try:
            self._address.symlink_to(text)
        except OSError:
            self.log.error(
                "can't write {path}: {error}; the ood command looks for the API at apiPort",
                path=self._address,
                error=fault.strerror,
            )

    def close(self) -> None:
        """Delete the API's port and release the lock, if it was taken."""
        if self._lock is None:
            return  # it belongs to another service
        self._address.unlink(missing_ok=True)
        os.close(self._lock)
        self._lock = None


def _unused_path(wanted: Path) -> Path:
    """Return ``wanted``, with a number appended if that path is taken."""
    others = (wanted.with_name(f"{wanted.name}-{number}") for number in count(2))
    return next(path for path in chain((wanted,), others) if not os.path.lexists(path))
