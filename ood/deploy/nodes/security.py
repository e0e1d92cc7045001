"""Keeps track of the latest security release of each line of Node.js."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

import msgspec

from ood.common.recordfile import RecordFile
from ood.deploy.nodes.installer import NodeInstaller
from ood.deploy.nodes.releases import NODEJS_ORG
from ood.deploy.nodes.requirements import FIXED_DATE
from ood.errors import UnavailableError
from ood.model.values.node_versions import Version


class _Record(msgspec.Struct, frozen=True):
    fixes: tuple[Version, ...] = ()


class SecurityReleases:
    """The known security releases, which outlast a restart and an outage of nodejs.org.

    :ivar is_unreachable: whether the last check has failed.
    """

    def __init__(self, path: Path, installer: NodeInstaller) -> None:
        self._file = RecordFile(path, _Record)
        self._installer = installer
        self.is_unreachable = False

    @property
    def fixes(self) -> tuple[Version, ...]:
        return self._file.record.fixes

    @property
    def is_watched(self) -> bool:
        return not os.environ.get(FIXED_DATE) or self._installer.releases.url != NODEJS_ORG

    def missed_by(self, version: Version) -> Version | None:
        """Return the latest security release of a version's line, if that is newer."""
        return next((fix for fix in self.fixes if fix[0] == version[0] and fix > version), None)

    def learn(self, offered: Mapping[Version, bool]) -> None:
        """Record the security releases in a list, unless its source marks none."""
        if latest := {version[0]: version for version in sorted(offered) if offered[version]}:
            self._file.change(fixes=tuple(latest.values()))

    async def check(self) -> None:
        if not self.is_watched:
            return
        try:
            self.learn(await self._installer.index())
        except UnavailableError:
            self.is_unreachable = True
        else:
            self.is_unreachable = False
