"""The declaration of the helper program that finds closed ports."""

from __future__ import annotations

import msgspec

from ood.errors import Remedy
from ood.system.programs.protocol import HelperProgram


class ClosedPort(msgspec.Struct, frozen=True):
    """A port that a firewall closes, and how to open it."""

    firewall: str
    port: int
    remedy: Remedy

    def __str__(self) -> str:
        return f"{self.firewall} closes port {self.port} to visitors"


PROGRAM = HelperProgram(
    "the firewall check", "ood.system.firewall.closed_ports", list[int], list[ClosedPort]
)
