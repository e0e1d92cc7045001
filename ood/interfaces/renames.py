"""Renaming apps."""

from __future__ import annotations

from twisted.internet.defer import Deferred
from zope.interface import Interface

from ood.model.deployment.renames import RenameResult


class IRenames(Interface):
    """Renames an app together with its files, databases and user."""

    def rename(old: str, new: str, *, redirect: bool) -> Deferred[RenameResult]:
        """Change an app's name and keep all else, or change nothing.

        :param redirect: whether the old name, a domain, redirects to the new one.
        :raises WorkerError: it was renamed, but doesn't start.
        """
