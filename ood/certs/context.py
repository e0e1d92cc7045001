"""Resources shared by the objects that manage certificates."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any

from twisted.internet.interfaces import IReactorTime

from ood.interfaces import RunCommand

Report = Callable[[str, str, str], None]
"""``report(name, text, outcome)`` publishes an event of a certificate."""


@dataclass(frozen=True)
class CertificateContext:
    """The directory, clocks and callbacks shared by the objects that manage certificates.

    :ivar directory: where certificates are stored.
    :ivar clock: for intervals and timeouts.
    :ivar now: returns the wall-clock time, for comparison with certificates.
    :ivar changed: called after the served certificates changed.
    :ivar validating: called after a validation began or ended.
    :ivar report: called with events.
    :ivar run: runs ``acmeDnsHook``.
    """

    directory: Path
    reactor: Any
    clock: IReactorTime
    now: Callable[[], datetime]
    changed: Callable[[], None]
    validating: Callable[[], None]
    report: Report
    run: RunCommand
