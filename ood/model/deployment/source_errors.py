"""Faults of a source, whose remedies depend on whether its app exists."""

from __future__ import annotations

from ood import actions
from ood.errors import ReleaseError, Remedy

CHECK_SOURCE = Remedy("check the path or URL")


class UnknownRefError(ReleaseError):
    """A source lacks the wanted branch, tag or version, but has ``nearest``.

    :ivar source: replaces a source that may include the wanted version.
    """

    def __init__(self, message: str, nearest: str, source: str = "") -> None:
        command = actions.init(ref=nearest)
        super().__init__(message, Remedy(f"to use {nearest} instead", command))
        self.nearest, self.source = nearest, source
