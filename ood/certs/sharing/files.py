"""Certificates whose files are on one machine of a cluster, and which all of them serve.

Each machine reads its own files, and publishes their content for the others.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from pathlib import Path

import msgspec
from twisted.logger import Logger

from ood.certs.errors import CertificateError
from ood.certs.files import read_record, write_record
from ood.certs.fromfiles import (
    SUPPLIED_DIRECTORY,
    CertificatePaths,
    FileCertificate,
    import_certificates,
)
from ood.certs.pem import load_objects, split_pem

DIRECTORY = "files"
"""Subdirectory for the records of shared certificate files."""
SUFFIX = ".json"


class SharedFile(msgspec.Struct, frozen=True, omit_defaults=True):
    """A machine's record of a certificate from files.

    :ivar machine: the machine that has the files.
    :ivar pem: key and chain.
    :ivar problem: why the files' current content isn't used.
    :ivar names: the names that it serves; all that it is valid for if empty.
    """

    name: str
    machine: str
    paths: CertificatePaths = msgspec.field(name="place")
    pem: str
    problem: str = msgspec.field(default="", name="trouble")
    names: tuple[str, ...] = ()


def keep_shared_files(directory: Path, machine: str) -> None:
    """Keep certificates from other machines' files when this machine leaves its cluster.

    :param directory: the root directory of certificates.
    """
    records = (directory / DIRECTORY).glob(f"[!.]*{SUFFIX}")
    found = (read_record(path, SharedFile, None) for path in records)
    others = {one.name: one.pem for one in found if one and one.machine != machine}
    if others:
        import_certificates(directory / SUPPLIED_DIRECTORY, others)


class SharedFiles:
    """The records of all machines.

    :param directory: has one record for each certificate.
    :ivar certificates: usable certificates by name, including this machine's own.
    """

    log = Logger()

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._shared: dict[str, SharedFile] = {}
        self.certificates: dict[str, FileCertificate] = {}
        for path in sorted(directory.glob(f"[!.]*{SUFFIX}")):
            self.read(path.stem)

    def read(self, record: str) -> str:
        """Load a record, which may have been removed; return its certificate's name."""
        old = self._shared.pop(record, None)
        if old is not None:
            self.certificates.pop(old.name, None)
        shared: SharedFile | None = read_record(self._path(record), SharedFile, None)
        if shared is None:
            return "" if old is None else old.name
        try:
            certificate, leaf = load_objects(split_pem(shared.pem.encode()), "file")
        except CertificateError as error:
            self.log.error(
                "{name} of {who}: {why}", name=shared.name, who=shared.machine, why=error
            )
            return shared.name
        if shared.names:
            certificate = dataclasses.replace(certificate, names=shared.names)
        self._shared[record] = shared
        self.certificates[shared.name] = FileCertificate(
            _remote_paths(shared), (), certificate, leaf, shared.problem
        )
        return shared.name

    def machine_of(self, name: str) -> str:
        """Return the machine with a certificate's files; empty if there is none."""
        shared = self._shared.get(_record(name))
        return "" if shared is None else shared.machine

    def publish(self, machine: str, local: Mapping[str, FileCertificate]) -> None:
        """Publish the certificates loaded from files on this machine, named ``machine``."""
        for name, one in local.items():
            pem = (one.certificate.key_pem + one.certificate.chain_pem).decode()
            names = one.certificate.names
            shared = SharedFile(name, machine, one.paths, pem, one.problem, names)
            if self._shared.get(_record(name)) != shared:
                write_record(self._path(_record(name)), shared)
                self.read(_record(name))

    def remove(self, name: str) -> None:
        """Delete a certificate's record."""
        self._path(_record(name)).unlink(missing_ok=True)
        self.read(_record(name))

    def _path(self, record: str) -> Path:
        return self._directory / f"{record}{SUFFIX}"


def _record(name: str) -> str:
    return name.replace("*", "_").replace("/", "_")


def _remote_paths(shared: SharedFile) -> CertificatePaths:
    """Return the files' location in scp's notation."""
    paths = shared.paths
    cert, key, chain, password = (
        path and f"{shared.machine}:{path}"
        for path in (paths.cert, paths.key, paths.chain, paths.password)
    )
    return CertificatePaths(cert, key, chain, password)
