"""Results of the commands that clean up after an intrusion."""

from __future__ import annotations

import msgspec

from ood.model.security.findings import SecurityFinding


class DismissedAlerts(msgspec.Struct, frozen=True, kw_only=True):
    """The result of dismissing an app's intrusion alerts.

    :ivar signs: the alerts that are no longer shown.
    """

    signs: tuple[SecurityFinding, ...] = ()


class RotationResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of rotating an app's secrets. It contains none of them.

    :ivar renewed: the secrets that are new, for people.
    :ivar failed: what couldn't be done, and why; the command can be repeated.
    :ivar notes: what the user has to know or do, as sentences.
    """

    renewed: tuple[str, ...] = ()
    failed: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
