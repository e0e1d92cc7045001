"""The composition root: creates the parts of an ood and connects them.

Each part receives its dependencies as arguments.
"""

from __future__ import annotations

from ood.composition.assembly import Subsystems
from ood.composition.service import OodService, make_service

__all__ = ("OodService", "Subsystems", "make_service")
