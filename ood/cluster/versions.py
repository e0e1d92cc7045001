"""The oldest version of ood that can be in a cluster with this one."""

from __future__ import annotations

from collections.abc import Iterable

from ood.errors import ConflictError, Remedy
from ood.model.cluster.members import Machine

OLDEST_SERIES = "1.1"
EARLIER_SERIES = ("0.", "1.0.")


def _is_too_old(machine: Machine) -> bool:
    return not machine.version or machine.version.startswith(EARLIER_SERIES)


def check_versions(machines: Iterable[Machine]) -> None:
    """Check that this ood can share a configuration with all machines.

    :raises ConflictError: one is too old, and might ignore a change or an access rule.
    """
    if old := ", ".join(sorted(machine.name for machine in machines if _is_too_old(machine))):
        raise ConflictError(
            f"ood on {old} is older than {OLDEST_SERIES}, and can't work with later versions",
            Remedy(f"upgrade every server to {OLDEST_SERIES} first; see", "ood help upgrading"),
        )
