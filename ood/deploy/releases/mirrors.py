"""Installs from the configured registry what a lock file takes from a mirror that doesn't work."""

from __future__ import annotations

import os
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import islice
from pathlib import Path

from ood.common import userfiles
from ood.deploy.core.commanderrors import NPM_GAVE_UP
from ood.deploy.core.installvariables import SETTINGS_FILES
from ood.deploy.core.mirrors import mirrors_in, needs_registry, without_mirrors
from ood.deploy.core.pinning import LOCK_BYTES_MAX
from ood.deploy.releases.steps import Steps
from ood.detect.core.managers import LOCK_FILES
from ood.detect.directory import Directory
from ood.errors import ReleaseError
from ood.system.command import NodeRuntime

MIRRORS_MAX = 8
"""Number of mirrors to try; a lock file that several developers have written names a few."""
SILENCE_MS_MAX = 20_000
"""How long a mirror may be silent. An installation would wait for minutes, for each package."""
COMMAND_SECONDS_MAX = 120.0
"""Timeout for downloading one package."""

_ABSENT = re.compile(r"\bE404\b|FETCH_404|404 Not Found| - 404$")


class Mirrors:
    """The mirrors in one lock file.

    :param base: its directory, relative to the release.
    :param file: its name; any other file has no mirrors.
    """

    def __init__(self, steps: Steps, runtime: NodeRuntime, base: str, file: str) -> None:
        self._steps, self._runtime, self._base, self._file = steps, runtime, base, file
        self._path = os.path.normpath(os.path.join(base, file))
        self._failures: dict[str, ReleaseError] = {}
        self._configured: dict[str, str] = {}

    async def bypass(self, manager: tuple[str, ...]) -> str:
        """Take those that don't work out of the release's lock file; return a warning if any.

        :param manager: the command of the package manager.
        """
        steps = self._steps
        text, mirrors = await steps.reuse.attempt(self._read) or ("", {})
        settings = self._settings() if mirrors else ""
        for mirror, url in islice(mirrors.items(), MIRRORS_MAX):
            if f"//{_host(mirror)}" in settings:  # there is no other place for its packages
                self._configured[mirror] = url
            elif error := await self._try(mirror, url):
                self._failures[mirror] = error
        if not self._failures:
            return ""
        registry = await self._registry(manager) if needs_registry(self._file, text) else ""
        moved = await steps.reuse.attempt(
            lambda: without_mirrors(self._file, text, self._failures, registry)
        )
        await steps.replace(self._path, moved or text)
        return (
            f"{self._path} names {self._hosts()}, which can't be used from here: installing the "
            "same packages from the configured registry"
        )

    @asynccontextmanager
    async def blamed(self) -> AsyncIterator[None]:
        """Report a mirror's failure if that is why the installation in the block fails."""
        try:
            yield
        except ReleaseError as error:
            if self._failures and any(map(_ABSENT.search, error.log)):
                first = next(iter(self._failures.values()))
                lacks = f"the configured registry lacks a package of {self._path}"
                log = (*first.log, *error.log)
                raise ReleaseError(f"{lacks}, and {first.message}", first.hint, log) from None
            for mirror, url in self._configured.items() if NPM_GAVE_UP in error.message else ():
                if failure := await self._try(mirror, url):
                    raise failure from None
            raise

    def _read(self) -> tuple[str, dict[str, str]]:
        if self._file not in LOCK_FILES or self._file.endswith(".lockb"):
            return "", {}
        data = userfiles.read_file(Path(self._steps.context.target, self._path), LOCK_BYTES_MAX)
        text = data.decode(errors="replace")
        return text, mirrors_in(self._file, text) if len(data) < LOCK_BYTES_MAX else {}

    def _settings(self) -> str:
        """Return the texts in which the project and the app choose registries."""
        context = self._steps.context
        files = Directory(Path(context.target, self._base), confined=True)
        variables = (value for name, value in context.env.items() if "registry" in name.lower())
        return "\n".join((*variables, *(files.text(name) or "" for name in SETTINGS_FILES)))

    async def _try(self, mirror: str, url: str) -> ReleaseError | None:
        """Download a package with npm, which knows the site's proxy, certificates and logins."""
        steps = self._steps
        cache = os.path.join(steps.context.cache, "mirror")  # an old download would prove nothing
        options = (f"--cache={cache}", "--fetch-retries=0", f"--fetch-timeout={SILENCE_MS_MAX}")
        steps.begin(f"trying {_host(mirror)}")
        failure = None
        try:
            await steps.run(
                (*self._runtime.npm(), "cache", "add", *options, url),
                COMMAND_SECONDS_MAX,
                directory=self._base,
                env={"npm_config_allow_remote": "all"},  # npm 12 refuses URLs by default
                installing=True,
            )
        except ReleaseError as error:
            failure = error
        await steps.run(("rm", "-rf", "--", cache), COMMAND_SECONDS_MAX)
        return failure

    async def _registry(self, manager: tuple[str, ...]) -> str:
        command = (*manager, "config", "get", "registry")
        lines = await self._steps.run(
            command, COMMAND_SECONDS_MAX, directory=self._base, installing=True
        )
        urls = (line for line in lines if line.startswith(("http://", "https://")))
        return next(urls, "https://registry.yarnpkg.com")

    def _hosts(self) -> str:
        return ", ".join(dict.fromkeys(map(_host, self._failures)))


def _host(mirror: str) -> str:
    """Return a mirror's name for messages; its login and its path may hold a token."""
    return mirror.split("/")[2].rpartition("@")[2]
