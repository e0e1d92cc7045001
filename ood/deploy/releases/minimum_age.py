"""Passes a minimum release age to package managers, through their own options.

Variables and arguments override a project's settings, so each manager is asked for those first.
"""

from __future__ import annotations

import json
import re
from datetime import datetime, timedelta
from pathlib import Path
from typing import NamedTuple

import msgspec

from ood.common.clock import wall_time
from ood.deploy.core.installvariables import SETTINGS_FILES
from ood.deploy.releases.managers import VERSION_SECONDS_MAX
from ood.deploy.releases.steps import StepRunner
from ood.detect.directory import DiskFiles
from ood.errors import ReleaseError
from ood.model.values import semver
from ood.text.jsontext import parse_as_node

_HAS_AGE = {"pnpm": ">=10.16", "yarn": ">=4.10", "bun": ">=1.3"}
_HAS_EXEMPTIONS = {"pnpm": ">=10.19", "yarn": ">=4.10"}
_POLICY = re.compile(r"(?i)minimal_?age_?gate|min(?:imum)?[-_]?release[-_]?age")
_BUN_SECONDS = re.compile(r"minimumReleaseAge\W*=\s*([0-9][0-9_]{0,15})")


class Options(NamedTuple):
    """Additions to an install command."""

    env: dict[str, str]
    arguments: tuple[str, ...] = ()


class NpmSettings(msgspec.Struct, rename="kebab"):
    """npm's own settings; ``min_release_age_exclude`` is None if this version lacks it."""

    before: datetime | None = None
    min_release_age: float | None = None
    min_release_age_exclude: list[str] | str | None = None

    def cutoffs(self) -> list[datetime]:
        times = [self.before.astimezone()] if self.before else []
        days = self.min_release_age
        return [*times, wall_time() - timedelta(days)] if days else times


class MinimumAge:
    """Translates a build's ``cutoff`` and ``exempt`` packages for one package manager.

    :param command: runs the manager ``name``.
    :param directory: where it installs, relative to the release.
    """

    def __init__(
        self, steps: StepRunner, name: str, command: tuple[str, ...], directory: str
    ) -> None:
        self._steps, self._name, self._command, self._directory = steps, name, command, directory

    async def options(self, arguments: tuple[str, ...] = ()) -> Options:
        """Return the additions to a command with these arguments; locked versions don't wait."""
        cutoff, exempt = self._steps.context.cutoff, self._steps.context.exempt
        if {"ci", "--frozen-lockfile", "--immutable"} & {*arguments}:
            cutoff = None
        if not (cutoff or exempt):
            return Options({})
        if self._name == "npm":
            return Options(await self._for_npm(cutoff, exempt) if cutoff else {})
        if not semver.allows(_HAS_AGE[self._name], version := await self._version()):
            self._steps.notes.add(
                f"{self._name} {version} has no minimum release age, so dependencies "
                "that the lock file doesn't pin may be newer than minimumReleaseAge"
            )
            return Options({})
        minutes = round((wall_time() - cutoff).total_seconds() / 60) if cutoff else 0
        minutes = minutes if minutes and minutes > await self._own_minutes() else 0
        if self._name == "bun":
            return Options({}, (f"--minimum-release-age={minutes * 60}",) if minutes else ())
        if self._name == "yarn":
            env = {"YARN_NPM_PREAPPROVED_PACKAGES": ",".join(exempt)} if exempt else {}
            return Options(env | ({"YARN_NPM_MINIMAL_AGE_GATE": str(minutes)} if minutes else {}))
        return _for_pnpm(version, minutes, exempt, only_locks="--lockfile-only" in arguments)

    async def can_exempt(self) -> bool:
        """Whether single packages can be exempted, without escaping the project's own policy."""
        if _POLICY.search(self._settings()):
            return False
        if self._name == "npm":
            own = await self.npm_settings()
            return own.min_release_age_exclude is not None and not own.cutoffs()
        return semver.allows(_HAS_EXEMPTIONS.get(self._name, "<0"), await self._version())

    async def npm_settings(self) -> NpmSettings:
        text = "".join(await self._ask("config", "list", "--json", "--loglevel=error"))
        try:
            values = parse_as_node(text[text.find("{") : text.rfind("}") + 1])
            return msgspec.convert(values, NpmSettings, strict=False)
        except (ValueError, msgspec.MsgspecError) as error:
            raise ReleaseError(f"can't read npm's minimum release age: {error}") from None

    async def _for_npm(self, cutoff: datetime, exempt: tuple[str, ...]) -> dict[str, str]:
        cutoff = min([cutoff, *(await self.npm_settings()).cutoffs()])
        names = ",".join(spec.rpartition("@")[0] for spec in exempt)
        env = {"npm_config_min_release_age_exclude": names} if names else {}
        return env | {"npm_config_before": cutoff.isoformat()}

    async def _own_minutes(self) -> float:
        if self._name == "bun":  # it has no command that prints its settings
            found = _BUN_SECONDS.findall(self._settings())
            return max((int(seconds.replace("_", "")) / 60 for seconds in found), default=0)
        key = "minimum-release-age" if self._name == "pnpm" else "npmMinimalAgeGate"
        lines = await self._ask("config", "get", key)
        return next((float(line) for line in lines if re.fullmatch(r"\d+(\.\d+)?", line)), 0)

    def _settings(self) -> str:
        context = self._steps.context
        files = DiskFiles(Path(context.target, self._directory), inside_only=True)
        texts = (files.text(name) or "" for name in (*SETTINGS_FILES, "pnpm-workspace.yaml"))
        return "\n".join((*texts, *context.env))

    async def _version(self) -> str:
        return next(filter(semver.is_version, await self._ask("--version")), "")

    async def _ask(self, *arguments: str) -> list[str]:
        command = (*self._command, *arguments)
        return await self._steps.ask(
            command, VERSION_SECONDS_MAX, directory=self._directory, installing=True
        )


def _for_pnpm(version: str, minutes: int, exempt: tuple[str, ...], *, only_locks: bool) -> Options:
    if semver.allows("10", version):  # its variables can't be lists, and lose against its file
        arguments = tuple(f"--config.minimum-release-age-exclude={spec}" for spec in exempt)
        if not minutes:
            return Options({}, arguments)
        env = {"npm_config_minimum_release_age": str(minutes)}  # for installCommand
        return Options(env, (*arguments, f"--config.minimum-release-age={minutes}"))
    settings = {
        "minimum_release_age": minutes,
        "minimum_release_age_exclude": exempt,
        "trust_lockfile": only_locks,  # the installation checks it, by the project's own rules
    }
    return Options(
        {f"pnpm_config_{key}": json.dumps(each) for key, each in settings.items() if each}
    )
