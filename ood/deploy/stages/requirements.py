"""Gives a release its Debian packages and PostgreSQL extensions, before any of its code runs."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

from ood.deploy.planning.build import config_command
from ood.deploy.planning.situation import Situation
from ood.deploy.releases.dependencies import BuildDependencies
from ood.deploy.releases.steps import StepRunner
from ood.errors import OodError
from ood.model.apps.requirements import DEBIAN_PACKAGE, EXTENSIONS_KEY, PACKAGES_KEY
from ood.model.plan import DECLARED, SETTING, Plan, PlanEntry
from ood.model.plan_findings import PlanFinding, plan_advice
from ood.system.packages import install_packages, installable_packages
from ood.system.requirements import (
    admin_extensions,
    configured_names,
    create_extensions,
)

NOT_SUGGESTED = frozenset(
    {
        *("dumb-init", "tini", "gosu", "sudo", "supervisor", "cron", "nginx", "nodejs", "npm"),
        *("apt-transport-https", "apt-utils", "gnupg", "gnupg2", "lsb-release", "curl", "wget"),
        *("build-essential", "g++", "gcc", "make", "node-gyp", "pkg-config", "python-is-python3"),
        *("software-properties-common", "nano", "vim", "yarn"),
    }
)
"""Packages in Dockerfiles that set up the container, or whose job ood does."""


class RequirementStage:
    """The deployment stage for the settings ``systemPackages`` and ``postgresExtensions``."""

    def __init__(self, deps: BuildDependencies, situation: Situation, steps: StepRunner) -> None:
        self._deps, self._situation, self._steps = deps, situation, steps
        self.plan = Plan()

    async def decide(self) -> None:
        entries = tuple(
            PlanEntry(
                kind=SETTING,
                name=key,
                value=",".join(names),
                basis=DECLARED,
                evidence=f"your setting {key}",
                setting=key,
            )
            for key in (PACKAGES_KEY, EXTENSIONS_KEY)
            if (names := configured_names(self._situation.app, key))
        )
        self.plan = Plan(entries=entries, findings=await self._findings())

    async def _findings(self) -> tuple[PlanFinding, ...]:
        situation, own = self._situation, self._situation.app.system_packages
        files = {
            name: file
            for name, file in situation.facts.build.system_packages.items()
            if DEBIAN_PACKAGE.fullmatch(name) and name not in own
            if not (file.endswith("Dockerfile") and name in NOT_SUGGESTED)
        }
        if not files or not (missing := await self._deps.in_thread(installable_packages, [*files])):
            return ()
        finding = plan_advice(
            "system_packages",
            f"The project lists Debian packages that this server lacks: {', '.join(missing)}.",
            config_command(situation, PACKAGES_KEY, ",".join((*own, *missing))),
            evidence=", ".join(sorted({files[name] for name in missing})),
        )
        return (finding,)

    async def install_packages(self) -> None:
        if names := self._situation.app.system_packages:
            self._steps.begin("providing system packages")
            await install_packages(names)

    async def create_extensions(self) -> None:
        """Create the app's extensions; a clone also gets those that its original has by now."""
        app, databases = self._situation.app, self._deps.databases
        if databases is None:
            return
        inherited: Mapping[str, str] = {}
        if app.clone_of:
            with suppress(OodError):  # a clone doesn't depend on its original's database server
                inherited = await admin_extensions(databases, app.clone_of)
        if names := [*dict.fromkeys((*inherited, *app.postgres_extensions))]:
            self._steps.begin("providing PostgreSQL extensions")
            await create_extensions(databases, self._situation.name, names, inherited)
