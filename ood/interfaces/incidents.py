"""The interface of the commands that clean up after an intrusion."""

from __future__ import annotations

from collections.abc import Collection

from twisted.internet.defer import Deferred
from zope.interface import Interface

from ood.model.security.incidents import DismissedAlerts, RotationResult


class IIncidentCommands(Interface):
    """The commands for incident response: dismiss intrusion alerts and rotate secrets."""

    def dismiss(name: str, *, expected: bool, everywhere: bool) -> Deferred[DismissedAlerts]:
        """Remove an app's intrusion alerts.

        :param expected: whether their programs are the app's own, and never count again.
        :param everywhere: whether other machines of the cluster do so too.
        """

    def dismiss_step(name: str, step: str) -> Deferred[None]:
        """Hide a step or warning of an app's plan for good."""

    def rotate_secrets(name: str, keep: Collection[str]) -> Deferred[RotationResult]:
        """Replace the secrets that ood has made for an app and its components.

        :param keep: generated variables to leave as they are.
        """
