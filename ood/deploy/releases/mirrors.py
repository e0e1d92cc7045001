"""Falls back to the configured registry when a lock file's mirror doesn't work."""

from __future__ import annotations

import os
import re
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from itertools import islice
from pathlib import Path
from urllib.parse import urlsplit

from ood.common import userfiles
from ood.deploy.core.commanderrors import FailureKind, failure_kind
from ood.deploy.core.installvariables import SETTINGS_FILES
from ood.deploy.core.mirrors import YARN_REGISTRY, is_public, mirrors_in, without_mirrors
from ood.deploy.core.pinning import LOCK_BYTES_MAX
from ood.deploy.releases.steps import StepRunner
from ood.detect.building.managers import CLASSIC_YARN, LOCK_FILES
from ood.detect.core.plan import PackageManager
from ood.detect.directory import DiskFiles
from ood.errors import ReleaseError
from ood.system.command import NodeRuntime

MIRRORS_MAX = 8
"""Number of mirrors to try; a lock file that several developers have written names a few."""
SILENCE_MS_MAX = 20_000
"""How long a mirror may be silent. An installation would wait for minutes, for each package."""
COMMAND_SECONDS_MAX = 120.0
"""Timeout for downloading one package."""
YARN_SAMPLE = f"{YARN_REGISTRY}/yarn/-/yarn-{CLASSIC_YARN}.tgz"
"""The package to try if no lock file names one."""

_ABSENT = re.compile(r"\bE404\b|FETCH_404|404 Not Found| - 404$")


class RegistryMirrors:
    """Tests the registry mirrors in a lock file, and Yarn's own, and bypasses broken ones.

    :param base: the directory of the installation, relative to the release.
    """

    def __init__(
        self, steps: StepRunner, runtime: NodeRuntime, base: str, manager: PackageManager
    ) -> None:
        self._steps, self._runtime, self._base = steps, runtime, base
        self._manager, self._file = manager, manager.because
        self._path = os.path.normpath(os.path.join(base, self._file))
        self._failures: dict[str, ReleaseError] = {}
        self._configured: dict[str, str] = {}

    async def bypass(self, command: tuple[str, ...]) -> str:
        """Replace broken mirrors by the configured registry; return a warning if any.

        :param command: that of the package manager.
        """
        steps, is_yarn = self._steps, self._manager.name == "yarn"
        text, mirrors = await steps.reuse.attempt(self._read) or ("", {})
        if not mirrors and not is_yarn:
            return ""
        registry = await self._registry(command, self._key) if is_yarn else YARN_REGISTRY
        uses_default = is_yarn and registry == YARN_REGISTRY
        if registry == YARN_REGISTRY:
            registry = await self._registry(self._runtime.npm(), "registry")
        await self._try_all(
            {YARN_REGISTRY: YARN_SAMPLE, **mirrors} if uses_default else mirrors, registry
        )
        if not self._failures:
            return ""
        if uses_default and YARN_REGISTRY in self._failures:
            steps.context = steps.context.with_variables(self._choosing(registry))
        if mirrors:
            moved = await steps.reuse.attempt(
                lambda: without_mirrors(self._file, text, self._failures, registry)
            )
            await steps.replace(self._path, moved or text)
        return (
            f"{self._path if mirrors else 'Yarn'} refers to {self._hosts()}, which can't be used "
            "from here: installing the same packages from the configured registry"
        )

    async def _try_all(self, mirrors: Mapping[str, str], registry: str) -> None:
        settings = self._settings()
        for mirror, url in islice(mirrors.items(), MIRRORS_MAX):
            if mirror == registry or (not is_public(mirror) and f"//{_host(mirror)}" in settings):
                self._configured[mirror] = url  # there is no other place for its packages
            elif error := await self._try(mirror, url):
                # Without any network, an unchanged lock file can still reuse its packages.
                there = url.replace(mirror, registry)
                if not is_public(mirror) or await self._try(registry, there) is None:
                    self._failures[mirror] = error

    @property
    def _key(self) -> str:
        """Yarn's setting for its registry."""
        return "registry" if self._manager.version.startswith("1") else "npmRegistryServer"

    def _choosing(self, registry: str) -> dict[str, str]:
        """Return the variables that lead Yarn to a registry."""
        if self._key == "registry":  # later versions refuse YARN_REGISTRY
            return {"npm_config_registry": registry}
        plain = {"YARN_UNSAFE_HTTP_WHITELIST": urlsplit(registry).hostname or ""}
        return {"YARN_NPM_REGISTRY_SERVER": registry, **(plain if "http://" in registry else {})}

    @asynccontextmanager
    async def explain_failure(self) -> AsyncIterator[None]:
        """Report a mirror's failure if that is why the installation in the block fails."""
        try:
            yield
        except ReleaseError as error:
            private = (each for mirror, each in self._failures.items() if not is_public(mirror))
            if (first := next(private, None)) and any(map(_ABSENT.search, error.log)):
                lacks = f"the configured registry lacks a package of {self._path}"
                log = (*first.log, *error.log)
                raise ReleaseError(f"{lacks}, and {first.message}", log=log).with_advice_of(
                    first
                ) from None
            gave_up = failure_kind(error) is FailureKind.NPM_GAVE_UP
            for mirror, url in self._configured.items() if gave_up else ():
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
        files = DiskFiles(Path(context.target, self._base), inside_only=True)
        variables = (value for name, value in context.env.items() if "registry" in name.lower())
        return "\n".join((*variables, *(files.text(name) or "" for name in SETTINGS_FILES)))

    async def _try(self, mirror: str, url: str) -> ReleaseError | None:
        """Download a package with npm, which knows the app's proxy, certificates and logins."""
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

    async def _registry(self, manager: tuple[str, ...], key: str) -> str:
        """Return a manager's registry; Yarn's default if it doesn't tell."""
        command, lines = (*manager, "config", "get", key), tuple[str, ...]()
        with suppress(ReleaseError):  # npm hides a URL with a login, and fails in a workspace
            lines = await self._steps.run(
                command, COMMAND_SECONDS_MAX, directory=self._base, installing=True
            )
        urls = (line for line in lines if line.startswith(("http://", "https://")))
        return next(urls, YARN_REGISTRY).rstrip("/")

    def _hosts(self) -> str:
        return ", ".join(dict.fromkeys(map(_host, self._failures)))


def _host(mirror: str) -> str:
    """Return a mirror's name for messages; its login and its path may hold a token."""
    return mirror.split("/")[2].rpartition("@")[2]
