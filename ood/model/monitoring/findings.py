"""The one form in which any subsystem says what is wrong, and what to do about it."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from ood.errors import Remedy, with_remedies

Severity = Literal["problem", "advice"]
PROBLEM: Final = "problem"
ADVICE: Final = "advice"


class Finding(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Something that is wrong or worth knowing, with its remedies.

    :ivar kind: its category: a stable word for programs.
    :ivar code: a stable word for this very fault; the kind, unless that covers several.
    :ivar subject: what it is about, such as a setting's key; empty for the app as a whole.
    :ivar cause: what is wrong, for people.
    :ivar severity: a ``problem`` affects visitors, data, security or an automation. Mere ``advice``
        sends no alert, and changes no exit status.
    :ivar evidence: supporting lines. They may quote the app, so notifications omit them.
    :ivar remedies: those that lose nothing first, and among them the likeliest.
    :ivar is_step: whether it is advice without which a part of the app is known not to work.
    """

    kind: str
    code: str = ""
    subject: str = ""
    cause: str
    severity: Severity = PROBLEM
    evidence: tuple[str, ...] = ()
    remedies: tuple[Remedy, ...] = ()
    is_step: bool = False

    def __post_init__(self) -> None:
        """Use the kind as the default code."""
        if not self.code:
            msgspec.structs.force_setattr(self, "code", self.kind)

    def __str__(self) -> str:
        """Return the cause and the remedies in one line."""
        return with_remedies(self.cause, self.remedies)

    @property
    def identity(self) -> str:
        """Tells it from other findings about the same app or server, however it is worded."""
        return f"{self.code} {self.subject}"


def app_fault(
    cause: str, *remedies: Remedy, kind: str = "app", code: str = "", subject: str = ""
) -> Finding:
    """Return a problem for an app's status; ``cause`` is a clause to follow the app's name."""
    return Finding(kind=kind, code=code, subject=subject, cause=cause, remedies=remedies)


def member_fault(cause: str, *, code: str, subject: str = "") -> Finding:
    """Return a problem of a cluster member; ``cause`` is a clause to follow its name."""
    return Finding(kind="cluster", code=code, subject=subject, cause=cause)


def app_advice(
    cause: str, *remedies: Remedy, kind: str = "app", code: str = "", subject: str = ""
) -> Finding:
    """Return advice for an app's status; ``cause`` is a clause to follow the app's name."""
    return Finding(
        kind=kind, code=code, subject=subject, cause=cause, severity=ADVICE, remedies=remedies
    )
