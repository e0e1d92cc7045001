"""Clones of apps."""

from __future__ import annotations

from twisted.internet.defer import Deferred
from zope.interface import Interface

from ood.model.deployment.clones import CloneOrder, CloneResult, RehearsalResult
from ood.model.deployment.release import DeployOrder, OnStep


class IClones(Interface):
    """Clones apps, and rehearses updates on temporary clones."""

    def clone(original: str, order: CloneOrder, report: OnStep) -> Deferred[CloneResult]:
        """Clone an app with its components. If that fails, nothing is left of a new clone.

        :raises UnisolatedError: this machine can't isolate it.
        """

    def rehearse(
        name: str, order: DeployOrder, report: OnStep, *, unisolated: bool
    ) -> Deferred[RehearsalResult]:
        """Try an update on a temporary clone.

        :raises RehearsalError: the update would fail.
        """
