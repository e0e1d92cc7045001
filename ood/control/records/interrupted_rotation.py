"""Reports a rotation of secrets that an earlier run has left unfinished."""

from __future__ import annotations

from collections.abc import Iterable
from shlex import quote

from ood.model.security.findings import INTRUSION, SecurityFinding
from ood.snapshots.app_secrets import AppSecrets


def interrupted_rotation_findings(files: AppSecrets, name: str) -> Iterable[SecurityFinding]:
    """Yield a security finding if the rotation of an app's secrets was interrupted."""
    if name in files.interrupted:
        yield SecurityFinding(
            kind=INTRUSION,
            subject="secrets",
            since=files.interrupted[name],
            cause="secret rotation was interrupted, so the app may be unable to reach its "
            "databases.",
            command=f"ood rotate-secrets {quote(name)}",
        )
