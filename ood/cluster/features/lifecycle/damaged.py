"""Stand-in for a cluster subsystem with damaged files: apps run, but changes are refused."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
from cryptography import x509
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from ood.cluster.features.dependencies import FeatureDependencies
from ood.cluster.features.lifecycle.detached import DetachedMember
from ood.cluster.features.lifecycle.documents import standalone_document
from ood.cluster.membership.identity import MACHINE_FILE, public_key_pin
from ood.cluster.membership.roster import MACHINES_FILE, RosterEntry
from ood.common.home import StateDirectory
from ood.common.paths import CLUSTER_DIRECTORY
from ood.errors import OodError, StoreError, UnavailableError
from ood.model.cluster.members import Machine
from ood.model.document import Document


class ClusterDamagedError(UnavailableError, StoreError):
    """A change was refused because this machine's cluster files are damaged."""

    code = "cluster_damaged"


class DamagedCluster(DetachedMember):
    """A stand-in that keeps apps running but refuses changes if the cluster files are damaged.

    :param known: the document in ``config.json``.
    :param fault: what is wrong with the files.
    """

    log = Logger()

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        home: StateDirectory,
        known: Document,
        fault: OodError,
        *,
        restart_service: Callable[[], Deferred[None]],
    ) -> None:
        machine = _this_machine(home.path / CLUSTER_DIRECTORY)
        error = ClusterDamagedError(f"nothing can be changed here: {fault.message}")
        super().__init__(
            reactor,
            clock,
            home,
            machine=machine.name if machine else "",
            document=standalone_document(known, machine) if machine else known,
            error=error.with_advice_of(fault),
            restart_service=restart_service,
        )
        self.log.error("{fault}. Apps keep running without the other servers", fault=str(fault))

    def connect(self, deps: FeatureDependencies) -> None:
        """Add the problem to every app's status."""
        deps.controller.machines.fault = self._error.message


def _this_machine(directory: Path) -> Machine | None:
    """Return this machine as the others know it; None if unknown.

    :param directory: the cluster's files.
    """
    try:
        certificate = x509.load_pem_x509_certificate((directory / MACHINE_FILE).read_bytes())
        content = (directory / MACHINES_FILE).read_bytes()
        entries = msgspec.json.decode(content, type=dict[str, RosterEntry])  # noqa: TID251 - ood's own file
    except (OSError, ValueError, msgspec.MsgspecError):
        return None
    pin = public_key_pin(certificate.public_key())
    return next((one.machine for one in entries.values() if one.pin == pin), None)
