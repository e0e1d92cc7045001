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
from ood.certs.pem import load_pem_objects, split_pem

DIRECTORY = "files"
"""Subdirectory for the records of shared certificate files."""
SUFFIX = ".json"


class ReplicatedCertificate(msgspec.Struct, frozen=True, omit_defaults=True):
    """A user-supplied certificate, as published to the other machines of a cluster.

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


def import_peer_certificates(directory: Path, machine: str) -> None:
    """Keep certificates from other machines' files when this machine leaves its cluster.

    :param directory: the root directory of certificates.
    """
    records = (directory / DIRECTORY).glob(f"[!.]*{SUFFIX}")
    found = (read_record(path, ReplicatedCertificate, None) for path in records)
    others = {one.name: one.pem for one in found if one and one.machine != machine}
    if others:
        import_certificates(directory / SUPPLIED_DIRECTORY, others)


class ReplicatedCertificates:
    """The user-supplied certificates that the machines of a cluster have published.

    :param directory: has one record for each certificate.
    :ivar certificates: usable certificates by name, including this machine's own.
    """

    log = Logger()

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._replicas: dict[str, ReplicatedCertificate] = {}
        self.certificates: dict[str, FileCertificate] = {}
        for path in sorted(directory.glob(f"[!.]*{SUFFIX}")):
            self.read(path.stem)

    def read(self, record: str) -> str:
        """Load a record, which may have been removed; return its certificate's name."""
        old = self._replicas.pop(record, None)
        if old is not None:
            self.certificates.pop(old.name, None)
        replica: ReplicatedCertificate | None = read_record(
            self._path(record), ReplicatedCertificate, None
        )
        if replica is None:
            return "" if old is None else old.name
        try:
            certificate, leaf = load_pem_objects(split_pem(replica.pem.encode()), "file")
        except CertificateError as error:
            self.log.error(
                "{name} of {who}: {why}", name=replica.name, who=replica.machine, why=error
            )
            return replica.name
        if replica.names:
            certificate = dataclasses.replace(certificate, names=replica.names)
        self._replicas[record] = replica
        self.certificates[replica.name] = FileCertificate(
            _remote_paths(replica), (), certificate, leaf, replica.problem
        )
        return replica.name

    def machine_of(self, name: str) -> str:
        """Return the machine with a certificate's files; empty if there is none."""
        replica = self._replicas.get(_record(name))
        return "" if replica is None else replica.machine

    def publish(self, machine: str, local: Mapping[str, FileCertificate]) -> None:
        """Publish the certificates loaded from files on this machine, named ``machine``."""
        for name, one in local.items():
            pem = (one.certificate.key_pem + one.certificate.chain_pem).decode()
            names = one.certificate.names
            replica = ReplicatedCertificate(name, machine, one.paths, pem, one.problem, names)
            if self._replicas.get(_record(name)) != replica:
                write_record(self._path(_record(name)), replica)
                self.read(_record(name))

    def remove(self, name: str) -> None:
        """Delete a certificate's record."""
        self._path(_record(name)).unlink(missing_ok=True)
        self.read(_record(name))

    def _path(self, record: str) -> Path:
        return self._directory / f"{record}{SUFFIX}"


def _record(name: str) -> str:
    return name.replace("*", "_").replace("/", "_")


def _remote_paths(replica: ReplicatedCertificate) -> CertificatePaths:
    """Return the files' location in scp's notation."""
    paths = replica.paths
    cert, key, chain, password = (
        path and f"{replica.machine}:{path}"
        for path in (paths.cert, paths.key, paths.chain, paths.password)
    )
    return CertificatePaths(cert, key, chain, password)
