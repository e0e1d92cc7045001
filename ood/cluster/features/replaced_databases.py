"""Reports the databases that this member has kept when their apps continued with other copies."""

from __future__ import annotations

from collections.abc import Iterator
from shlex import join

from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.common.clock import wall_time
from ood.errors import Remedy
from ood.model.logins import former_owner
from ood.model.monitoring.problems import Trouble

SETTLE_SECONDS = 20.0
"""Time in which a member that has missed a move removes its redundant databases."""


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    me, stamp = cluster.members.me, f"{wall_time():%Y%m%d-%H%M%S}"

    def steps(name: str) -> Iterator[str]:
        for engine in (login.engine for login in deps.databases.of(name) if not login.external):
            file = f"/root/{name}-{stamp}.{engine}"
            yield join(("sudo", "ood", "database", "dump", name, file, "--engine", engine))
            yield join(("sudo", "ood", "database", "remove", name, engine, "--yes"))

    def troubles() -> Iterator[Trouble]:
        apps, kept = deps.store.document.apps, dict[str, list[str]]()
        for name in sorted(deps.databases.names()):
            if (app := former_owner(name, apps)) and any(steps(name)):
                kept.setdefault(app, []).append(name)
        for app, names in kept.items():
            command = " && ".join(step for name in names for step in steps(name))
            yield Trouble(
                kind="replaced_database",
                subject=app,
                apps=(app,),
                cause=f"{app} may lack data that it wrote on {me} before it continued with "
                f"another copy. {me} has kept that as {', '.join(names)}.",
                evidence=(f"Its files from that time are in {deps.home.apps / app}.",),
                remedies=(
                    Remedy(f"on {me}, move it to dumps for the developer to merge", command),
                ),
                after_seconds=SETTLE_SECONDS,
                is_listed_early=True,
            )

    deps.problems.add("the replaced databases", troubles)
