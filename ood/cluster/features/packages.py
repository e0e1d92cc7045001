"""Installs the packages that an app was given on another member."""

from __future__ import annotations

from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from ood.common.background import Background
from ood.databases.postgres.extensions import install_extensions
from ood.errors import OodError
from ood.system.packages import install_packages

RETRY_SECONDS = (60, 600, *[3600] * (7 * 24))
"""Pauses before a week of further attempts, each of which downloads apt's lists."""


class WantedPackages(NamedTuple):
    """An app's Debian packages, and its extensions for the major version ``postgres``."""

    packages: tuple[str, ...] = ()
    extensions: tuple[str, ...] = ()
    postgres: int = 0

    async def install(self) -> None:
        await install_packages(self.packages)
        await install_extensions(self.extensions, self.postgres)


class PackageFollower:
    """Installs apps' packages in the background, so that apt never delays a failover.

    :ivar errors: why an app lacks packages here, by its name.
    """

    log = Logger()

    def __init__(self, clock: IReactorTime, background: Background) -> None:
        self._clock, self._background = clock, background
        self._wanted: dict[str, WantedPackages] = {}
        self.errors: dict[str, str] = {}

    def follow(self, app: str, packages: WantedPackages) -> None:
        """Begin to install an app's packages if they have changed."""
        if self._wanted.get(app, WantedPackages()) != packages:
            self._wanted[app] = packages
            self.errors.pop(app, None)
            self._background.run(f"installing the packages of {app}", self._install(app, packages))

    async def _install(self, app: str, packages: WantedPackages) -> None:
        for pause in (0, *RETRY_SECONDS):
            await deferLater(self._clock, pause)
            if self._wanted[app] is not packages:
                return
            try:
                await packages.install()
            except OodError as error:
                self.log.warn("{app}: {error}", app=app, error=str(error))
                if self._wanted[app] is packages:
                    self.errors[app] = error.message
            else:
                self.errors.pop(app, None)
                return
