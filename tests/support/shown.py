"""Look up the certificates that an edge would present to clients and CAs."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime

from ood.certs.service import CertificateService
from ood.common.clock import wall_time
from ood.interfaces import Certificate
from ood.proxy.ipc import messages as m
from ood.proxy.ipc.certificates import ProxyCertificates
from ood.proxy.ipc.state import ProxyState
from ood.proxysupervisor.supervisor import certificate_sections


def told(part: CertificateService, now: Callable[[], datetime] = wall_time) -> ProxyCertificates:
    """Return the certificate state of a newly started edge."""
    tokens, challenges = part.validations()
    state = ProxyState(
        **certificate_sections(part), tokens=dict(tokens), challenges=dict(challenges)
    )  # type: ignore[arg-type]
    known = ProxyCertificates(
        state, lambda asked: known.on_signed(m.Signed(asked.name, part.sign(asked.name))), now
    )
    known.changed()
    return known


def shown(
    part: CertificateService, name: str, now: Callable[[], datetime] = wall_time
) -> Certificate | None:
    """Return the certificate presented to clients of ``name``."""
    known = told(part, now)
    known.when_ready(name)
    return known.find(name)
