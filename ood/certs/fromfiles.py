"""User-supplied certificates, read from files and reloaded when the files change."""

from __future__ import annotations

import dataclasses
import os
import shlex
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import TypeVar

import msgspec
from twisted.logger import Logger

from ood import actions
from ood.certs.core.schedule import LeafInfo
from ood.certs.errors import CertificateError, KeyMismatchError
from ood.certs.files import read_record, write_private, write_record
from ood.certs.formats import PasswordError, read_certificates, read_key
from ood.certs.pem import (
    find_weakness,
    load_pair,
    load_pem_objects,
    missing_intermediate,
    split_pem,
)
from ood.common import userfiles
from ood.errors import ConflictError, NotFoundError, Remedy
from ood.interfaces import Certificate
from ood.text.encoding import decode_line

SUPPLIED_DIRECTORY = "own"
"""Subdirectory that holds the list of user-supplied certificates."""
LIST_FILE = "list.json"
FILE_BYTES_MAX = 1 << 20
"""Maximum file size: a chain takes a few kilobytes."""

T = TypeVar("T")
Stamp = tuple[tuple[int, int, int], ...]
"""Inode, size and time of each file."""


class CertificatePaths(msgspec.Struct, frozen=True, omit_defaults=True):
    """The paths of a user-supplied certificate's files.

    :ivar cert: the certificate, followed by the intermediates.
    :ivar key: its private key.
    :ivar chain: a file with the intermediates, if they aren't in ``cert``.
    :ivar password: a file whose first line is the password for the other files, if needed.
    :ivar names: the host names for which it was added.
    :ivar interim: whether it only serves until the CA has issued certificates for its names.
    """

    cert: str
    key: str
    chain: str = ""
    password: str = ""
    names: tuple[str, ...] = ()
    interim: bool = False

    def files(self) -> tuple[str, ...]:
        return tuple(filter(None, (self.cert, self.key, self.chain, self.password)))


@dataclass
class FileCertificate:
    """A user-supplied certificate, as last loaded from its files.

    :ivar problem: why the files' current content isn't used; empty if it is.
    :ivar warning: names that it may not serve, or a missing intermediate; empty if neither.
    """

    paths: CertificatePaths
    stamp: Stamp
    certificate: Certificate
    leaf: LeafInfo
    problem: str = ""
    warning: str = field(init=False)

    def __post_init__(self) -> None:
        """Check for missing intermediates, and for names that it may not serve."""
        signer = missing_intermediate(self.certificate.chain_pem)
        extra = [name for name in self.leaf.names if name not in self.certificate.names]
        if extra:
            quoted = shlex.join((self.paths.cert, self.paths.key))
            self.warning = (
                f"it wasn't added for {', '.join(extra)}, and users other than root can change its "
                f"files; to use it for that: ood cert add {quoted}"
            )
            return
        self.warning = (
            f"the certificate of its issuer {signer} is missing from {self.paths.cert}: many "
            "clients won't trust it until you add it there or give it as the chain (--chain)"
            if signer
            else ""
        )


def import_certificates(directory: Path, pems: Mapping[str, str]) -> None:
    """Import certificates whose files are on another machine as user-supplied certificates.

    :param directory: the directory of :class:`FileCertificates`, which reads it at the next start.
    :param pems: key and chain by certificate name.
    """
    listed = _read_list(directory / LIST_FILE)
    for name, pem in pems.items():
        if name not in listed:
            copy = directory / _copy_of(name)
            write_private(copy, pem.encode())
            listed[name] = CertificatePaths(str(copy), str(copy))
    write_record(directory / LIST_FILE, listed)


def _copy_of(name: str) -> str:
    """Return the name of the file with a certificate's last valid content."""
    return f"{name.replace('*', '_').replace('/', '_')}.pem"


def _read_list(path: Path) -> dict[str, CertificatePaths]:
    return read_record(path, dict[str, CertificatePaths], {})


class FileCertificates:
    """Keeps the user-supplied certificates, and reloads them when their files change.

    :param directory: holds the list, and a copy of each certificate's last valid content, so that
        the certificate survives a restart while its files are invalid.
    :param useful: returns the apps that can use a certificate for these names.
    """

    log = Logger()

    def __init__(
        self,
        directory: Path,
        now: Callable[[], datetime],
        useful: Callable[[Iterable[str]], tuple[str, ...]],
    ) -> None:
        self._directory = directory
        self._list = directory / LIST_FILE
        self._now = now
        self._useful = useful
        self.certificates: dict[str, FileCertificate] = {}
        listed = _read_list(self._list)
        for name, paths in listed.items():
            self._restore(name, paths)
        found = {name: entry.paths for name, entry in self.certificates.items()}
        if any(paths.names != listed[name].names for name, paths in found.items()):
            write_record(self._list, {**listed, **found})  # an earlier version recorded no names

    def _restore(self, name: str, paths: CertificatePaths) -> None:
        """Load the files, or their last valid content."""
        stamp = _stamp(paths)
        if not paths.names:
            paths = msgspec.structs.replace(paths, names=self._served_before(name))
        try:
            certificate, leaf = self._read(paths)
            problem = ""
        except CertificateError as error:
            problem = _rejection(paths, error)
            try:
                certificate, leaf = _restricted(paths, *self._last_valid(name))
            except (OSError, CertificateError):
                self.log.error("custom certificate {name}: {why}", name=name, why=problem)
                return
        self.certificates[name] = FileCertificate(paths, stamp, certificate, leaf, problem)

    def _last_valid(self, name: str) -> tuple[Certificate, LeafInfo]:
        return load_pem_objects(split_pem(self._copy(name).read_bytes()), "file")

    def _served_before(self, name: str) -> tuple[str, ...]:
        with suppress(OSError, CertificateError):
            return self._last_valid(name)[1].names
        return ()

    def add(self, paths: CertificatePaths) -> str:
        """Read and record a certificate; return its name.

        :raises CertificateError: it can't be used; the message says why.
        """
        certificate, leaf = self._read(paths)
        if not self._useful(leaf.names):
            raise CertificateError(
                f"it is valid for {', '.join(leaf.names)}, and no app has such a domain",
                "add the app or the domain first",
            )
        name = leaf.names[0]
        paths = msgspec.structs.replace(paths, names=leaf.names)
        self._store(name, FileCertificate(paths, _stamp(paths), certificate, leaf))
        self._write_list()
        return name

    def remove(self, name: str) -> None:
        """Forget a certificate; its files remain."""
        if name not in self.certificates:
            raise NotFoundError(
                f"no certificate {name} has been added",
                Remedy("see", actions.show_server("certificates")),
            )
        del self.certificates[name]
        self._write_list()
        self._copy(name).unlink(missing_ok=True)

    def refresh(self) -> list[str]:
        """Read changed files again; return the names of their certificates."""
        return [name for name in tuple(self.certificates) if self._refresh(name)]

    def _refresh(self, name: str) -> bool:
        """Reload a certificate if necessary; return whether anything changed.

        Rejected files are read each time: they can become valid with time, readable by new
        permissions, or useful to a new app, without being changed.
        """
        entry = self.certificates[name]
        before, entry.stamp = (entry.stamp, entry.problem), _stamp(entry.paths)
        if before == (entry.stamp, ""):
            return False
        try:
            certificate, leaf = self._read(entry.paths)
            if not self._useful(certificate.names):
                raise CertificateError(f"it is valid only for {', '.join(leaf.names)}")
        except CertificateError as error:
            entry.problem = _rejection(entry.paths, error)
            if before == (entry.stamp, entry.problem):
                return False
            self.log.warn("{name}: {problem}", name=name, problem=entry.problem)
        else:
            self._store(name, FileCertificate(entry.paths, entry.stamp, certificate, leaf))
        return True

    def _store(self, name: str, entry: FileCertificate) -> None:
        pem = entry.certificate.key_pem + entry.certificate.chain_pem
        try:
            write_private(self._copy(name), pem)
        except OSError as error:  # serving it matters more than having a copy
            self.log.error("can't keep a copy of {name}: {error}", name=name, error=error)
        self.certificates[name] = entry

    def _write_list(self) -> None:
        write_record(self._list, {name: entry.paths for name, entry in self.certificates.items()})

    def _copy(self, name: str) -> Path:
        return self._directory / _copy_of(name)

    def _read(self, paths: CertificatePaths) -> tuple[Certificate, LeafInfo]:
        password = _parse_file(_read_password, paths.password) if paths.password else None
        key = _parse_file(lambda content: read_key(content, password), paths.key)
        chain: list[bytes] = []
        for path in filter(None, (paths.cert, paths.chain)):
            chain += _parse_file(lambda content: read_certificates(content, password), path)
        try:
            certificate, leaf = load_pair(key, b"".join(chain), "file")
        except KeyMismatchError:
            problem = f"{paths.key}: it is not the key of the certificate in {paths.cert}"
            raise CertificateError(problem) from None
        except CertificateError as error:
            raise CertificateError(f"{paths.cert}: {error.message}", error.remedies) from None
        weak = find_weakness(certificate.chain_pem)
        if weak:
            raise CertificateError(f"{paths.cert}: {weak}", "browsers would refuse it")
        if not leaf.names:
            raise CertificateError(
                f"{paths.cert} contains no host name", "browsers require subjectAltName"
            )
        now = self._now().timestamp()
        if leaf.validity.end <= now:
            expired = certificate.not_after
            raise CertificateError(f"{paths.cert} expired on {expired:%Y-%m-%d}")
        if leaf.validity.start > now:
            raise CertificateError(f"{paths.cert} is not valid yet", "is the clock right?")
        return _restricted(paths, certificate, leaf)


def _restricted(
    paths: CertificatePaths, certificate: Certificate, leaf: LeafInfo
) -> tuple[Certificate, LeafInfo]:
    """Limit a certificate to the names it was added for, if an app can modify its files.

    Otherwise that app could take over its neighbours' names.
    """
    if not paths.names or _only_root_can_write(paths):
        return certificate, leaf
    names = tuple(name for name in certificate.names if name in paths.names)
    return dataclasses.replace(certificate, names=names), leaf


def _only_root_can_write(paths: CertificatePaths) -> bool:
    """Whether only this process's user, or root, can change the files."""
    try:
        return {userfiles.owner_of(path) for path in paths.files()} <= {0, os.geteuid()}
    except OSError:
        return False


def require_absolute_paths(cert: str, key: str, chain: str, password: str = "") -> CertificatePaths:
    """Check that a certificate's file paths are absolute, and bundle them.

    :raises ConflictError: one is relative.
    """
    for path in filter(None, (cert, key, chain, password)):
        if not path.startswith("/"):
            raise ConflictError(f"{path} is not an absolute path", "begin it with /")
    return CertificatePaths(cert, key, chain, password)


def _rejection(paths: CertificatePaths, error: CertificateError) -> str:
    return f"the new content of {paths.cert} is not used: {error}"


def _parse_file(read: Callable[[bytes], T], path: str) -> T:
    """Read a file.

    :raises CertificateError: the file is unreadable or invalid; the message names it.
    """
    try:
        return read(_content(path))
    except PasswordError as error:
        hint = "put the password into a file, and add --password-file FILE"
        raise CertificateError(f"{path}: {error}", hint) from None
    except ValueError as error:
        raise CertificateError(f"{path}: {error}") from None


def _read_password(content: bytes) -> bytes:
    return decode_line(content).encode()


def _content(path: str) -> bytes:
    try:
        with open(userfiles.open_file(path, keys=True), "rb") as file:
            content = file.read(FILE_BYTES_MAX + 1)
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise CertificateError(f"{path} can't be read: {reason}") from None
    if len(content) > FILE_BYTES_MAX:
        raise CertificateError(f"{path} is too large for a certificate")
    return content


def _stamp(paths: CertificatePaths) -> Stamp:
    stamps = []
    for path in paths.files():
        try:
            found = Path(path).stat()
            stamps.append((found.st_ino, found.st_size, found.st_mtime_ns))
        except OSError:
            stamps.append((0, 0, 0))
    return tuple(stamps)
