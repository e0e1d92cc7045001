"""The composition root: creates the service's subsystems and connects them.

Each subsystem receives its dependencies as arguments.
"""

from __future__ import annotations

from ood.composition.assembly import Subsystems
from ood.composition.service import OodService, make_service

__all__ = ("OodService", "Subsystems", "make_service")
