"""Certificates that a CA issued: a file ``NAME.pem`` for each, with key, leaf and chain."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.logger import Logger
from zope.interface import implementer

from ood.certs.core.schedule import LeafInfo
from ood.certs.errors import CertificateError
from ood.certs.files import write_private
from ood.certs.interfaces import ICertificateStore
from ood.certs.pem import load_pem_objects, split_pem
from ood.interfaces import Certificate

SUFFIX = ".pem"

_NAME = re.compile(r"(\*\.)?[a-z0-9_-][a-z0-9._-]*")


@implementer(ICertificateStore)
class DirectoryStore:
    """Stores certificates in a directory, as one PEM file for each host name.

    The modes are 0600 and 0700. An empty file requests a certificate.

    A wildcard's file begins with ``_`` in place of the asterisk. Only :meth:`store` and
    :meth:`remove` change or delete files.
    """

    log = Logger()

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def get(self, server_name: str) -> Deferred[list[Any]]:
        """Fire with the PEM objects of a name; KeyError if there is none."""
        return maybeDeferred(self.read, server_name)

    def read(self, server_name: str) -> list[bytes]:
        """Return the PEM objects of a name.

        :raises KeyError: there are none.
        """
        try:
            return split_pem(self._path(server_name).read_bytes())
        except FileNotFoundError:
            raise KeyError(server_name) from None

    def store(self, server_name: str, pem_objects: list[Any]) -> Deferred[None]:
        """Store the PEM objects of a name: bytes, or txacme's objects."""
        content = b"".join(one if isinstance(one, bytes) else one.as_bytes() for one in pem_objects)
        return maybeDeferred(write_private, self._path(server_name), content)

    def as_dict(self) -> Deferred[dict[str, list[Any]]]:
        return maybeDeferred(self.read_all)

    def read_all(self) -> dict[str, list[bytes]]:
        found = {}
        for path in sorted(self._directory.glob(f"[!.]*{SUFFIX}")):
            name = host_from_stem(path.name.removesuffix(SUFFIX))
            try:
                found[name] = self.read(name)
            except (OSError, KeyError) as error:
                self.log.error("{path} can't be read: {error}", path=str(path), error=error)
        return found

    def remove(self, server_name: str) -> None:
        self._path(server_name).unlink(missing_ok=True)

    def _path(self, server_name: str) -> Path:
        if not _NAME.fullmatch(server_name):
            raise KeyError(server_name)
        return self._directory / (server_name.replace("*", "_") + SUFFIX)


def host_from_stem(name: str) -> str:
    """Return the host name for a certificate file's stem, in which ``_`` stands for ``*``."""
    return "*" + name[1:] if name.startswith("_.") else name


@dataclass(frozen=True)
class IssuedCertificate:
    """A certificate obtained from a CA, with its parsed details."""

    certificate: Certificate
    leaf: LeafInfo


class IssuedCertificates:
    """The certificates obtained from a CA, in memory and on disk; all changes go here.

    :param store: read now, and written to with each change.
    """

    log = Logger()

    def __init__(self, store: DirectoryStore) -> None:
        self._store = store
        self.by_name: dict[str, IssuedCertificate] = {}
        for name, objects in store.read_all().items():
            self._load(name, objects)

    def _load(self, name: str, objects: list[bytes]) -> None:
        self.by_name.pop(name, None)
        try:
            if objects:  # an empty file requests a certificate
                self.by_name[name] = IssuedCertificate(*load_pem_objects(objects, "acme"))
        except CertificateError as error:
            self.log.error("the certificate for {name}: {error}", name=name, error=error)

    def read(self, name: str) -> None:
        """Load a name's certificate from the store."""
        try:
            self._load(name, self._store.read(name))
        except KeyError:
            self.by_name.pop(name, None)

    async def keep(self, name: str, new: IssuedCertificate, objects: list[bytes]) -> None:
        """Replace a name's certificate, once it is on disk.

        :param objects: the certificate and its key as PEM.
        """
        await self._store.store(name, objects)
        self.by_name[name] = new

    def remove(self, name: str) -> None:
        """Delete a name's certificate."""
        self._store.remove(name)
        self.by_name.pop(name, None)
