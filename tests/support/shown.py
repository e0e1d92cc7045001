"""Look up the certificates that an edge would present to clients and CAs."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime

from ood.certs.part import CertificatesPart
from ood.common.clock import wall_time
from ood.edgesupervisor.edges import served
from ood.interfaces import Certificate
from ood.proxy.ipc import messages as m
from ood.proxy.ipc.certificates import EdgeCertificates
from ood.proxy.ipc.state import EdgeState


def told(part: CertificatesPart, now: Callable[[], datetime] = wall_time) -> EdgeCertificates:
    """Return the certificate state of a newly started edge."""
    tokens, challenges = part.validations()
    state = EdgeState(**served(part), tokens=dict(tokens), challenges=dict(challenges))  # type: ignore[arg-type]
    known = EdgeCertificates(
        state, lambda asked: known.on_signed(m.Signed(asked.name, part.sign(asked.name))), now
    )
    known.changed()
    return known


def shown(
    part: CertificatesPart, name: str, now: Callable[[], datetime] = wall_time
) -> Certificate | None:
    """Return the certificate presented to clients of ``name``."""
    known = told(part, now)
    known.when_ready(name)
    return known.find(name)
