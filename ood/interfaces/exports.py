"""The interface for handing one app over as an archive."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from twisted.internet.defer import Deferred
from zope.interface import Interface

from ood.model.data.app_archive import ArchiveResult
from ood.model.deployment.release import OnStep


class IAppExports(Interface):
    """Writes and reads the archives of :mod:`ood.model.data.app_archive`."""

    def export(name: str, file: str, report: OnStep) -> Deferred[ArchiveResult]:
        """Write an app to a new file, without the secrets of the server or of other apps."""

    def create(
        name: str, file: str, given: Mapping[str, Any], report: OnStep
    ) -> Deferred[ArchiveResult]:
        """Create a stopped app from an archive, completely or not at all.

        :param given: the administrator's settings, which overrule the archive's.
        """
