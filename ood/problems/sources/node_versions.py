"""Reports apps whose downloaded Node.js lacks security fixes, or will get no more."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from datetime import timedelta
from shlex import quote

from twisted.internet.interfaces import IReactorTime

from ood import actions
from ood.actions import Steps
from ood.common.background import BackgroundService
from ood.deploy.nodes.requirements import today
from ood.deploy.nodes.versions import NodeVersions
from ood.errors import Remedy
from ood.interfaces import IStore
from ood.model.document import App
from ood.model.monitoring.findings import ADVICE, PROBLEM
from ood.model.monitoring.problems import Trouble
from ood.model.values.node_versions import (
    SUPPORT_LEFT_MIN,
    Version,
    end_of_life,
    format_version,
    parse_version,
    preferred_lts_majors,
    range_of_majors,
)
from ood.problems.sources.core.words import join_names
from ood.recipes.revisions import newer_recipe
from ood.recipes.shipped import shipped_settings

KIND = "node"
CHECK_SECONDS = 6 * 3600.0
"""Interval between checks for security releases, of which there are a few each year."""
RETRY_SECONDS = 900.0
"""The same after a failure: the network may be down at boot."""
PATIENCE_SECONDS = 86_400.0
"""Time for ``securityUpdates`` to install a release, and for nodejs.org to come back."""

_UNCHECKED = Trouble(
    kind=KIND,
    code="node_unchecked",
    severity=ADVICE,
    subject="Node.js",
    cause="ood can't learn of security releases of Node.js: its download site is unreachable.",
    remedies=(
        Remedy("allow nodejs.org, or set a mirror", actions.configure("", {"nodeMirror": "URL"})),
    ),
    after_seconds=PATIENCE_SECONDS,
)


class NodeVersionSource(BackgroundService):
    """Reports one finding for each line of Node.js. The system's own version is left to apt.

    :param leads: whether this machine reports for an app.
    :param placed: returns an app with its real working directory.
    """

    def __init__(
        self,
        clock: IReactorTime,
        store: IStore,
        nodes: NodeVersions,
        leads: Callable[[App], bool],
        placed: Callable[[str, App], App],
    ) -> None:
        super().__init__()
        self._clock, self._store, self._nodes = clock, store, nodes
        self._leads, self._placed = leads, placed
        self._checked_at = -math.inf
        self._mirror: str | None = None
        self._basis: object = None
        self._found: list[Trouble] = []

    def __call__(self) -> list[Trouble]:
        document, security = self._store.document, self._nodes.security
        versions = {
            name: version
            for name, app in document.apps.items()
            if app.running and app.is_program and self._leads(app)
            if (version := parse_version(app.node_version()))
        }
        if not (versions and security.is_watched):
            return []
        self._check_if_due()
        basis = document, versions, security.fixes, today()
        if basis != self._basis:
            self._basis, self._found = basis, [*self._troubles(versions)]
        return [*self._found, _UNCHECKED] if security.is_unreachable else self._found

    def _check_if_due(self) -> None:
        security, mirror = self._nodes.security, self._store.document.settings.node_mirror
        interval = RETRY_SECONDS if security.is_unreachable else CHECK_SECONDS
        if self._clock.seconds() - self._checked_at >= interval or mirror != self._mirror:
            self._checked_at, self._mirror = self._clock.seconds(), mirror
            self._background.run("checking for Node.js releases", security.check())

    def _troubles(self, versions: Mapping[str, Version]) -> Iterator[Trouble]:
        lines: dict[int, dict[str, Version]] = {}
        for name, version in sorted(versions.items()):
            lines.setdefault(version[0], {})[name] = version
        for major, line in lines.items():
            if today() >= end_of_life(major) - SUPPORT_LEFT_MIN:
                yield _ending(major, {name: self._store.document.apps[name] for name in line})
            if fix := self._nodes.security.missed_by(min(line.values())):
                yield self._vulnerable(fix, {name: old for name, old in line.items() if old < fix})

    def _vulnerable(self, fix: Version, versions: Mapping[str, Version]) -> Trouble:
        apps = {name: self._placed(name, self._store.document.apps[name]) for name in versions}
        pinned = [
            name
            for name, app in apps.items()
            if fix not in self._nodes.update_range(app, versions[name])
        ]
        first, *others = apps
        steps = [_choose_line(name, fix[0]) for name in pinned]
        steps.append("ood node --update" if others else f"ood node {quote(first)} --update")
        is_automatic = not pinned and all(app.security_updates for app in apps.values())
        old = join_names([*map(format_version, sorted({*versions.values()}))])
        text = "to override the pinned version, and update" if pinned else "to update"
        return Trouble(
            kind=KIND,
            code="node_vulnerable",
            subject=f"Node.js {fix[0]}",
            topic="vulnerable",
            apps=tuple(apps),
            cause=f"Node.js {format_version(fix)} fixes vulnerabilities in {old}, "
            f"used by {join_names([*apps])}.",
            remedies=(Remedy(text, actions.sequence(*steps)),),
            after_seconds=PATIENCE_SECONDS if is_automatic else 0.0,
        )


def _choose_line(name: str, major: int) -> Steps:
    return actions.configure(name, {"node": str(major)})


def _line_of_recipe(app: App) -> str | None:
    """Return the Node.js that the newest known recipe of an app asks for."""
    settings = app.recipe.settings if app.recipe and app.recipe.local else shipped_settings(app)
    return settings.get("node")


def _ending(major: int, apps: Mapping[str, App]) -> Trouble:
    last_day = end_of_life(major) - timedelta(days=1)
    is_over = today() > last_day
    newer = preferred_lts_majors(range_of_majors(major + 1).and_newer(), today())
    successor = min(newer, default=major + 1)
    steps: list[Steps] = []
    held_back = []
    # Companions come last, since they run in another app's new release.
    for name, app in sorted(apps.items(), key=lambda item: item[1].is_companion):
        if _line_of_recipe(app) == str(major):
            held_back.append(name)
            continue
        if app.recipe and app.recipe.settings.get("node") == app.node and newer_recipe(app):
            steps.append(actions.apply_recipe(name))
            continue
        # A new release has native modules for the new line, but an adopted app may have no source.
        rebuilds = app.release and (app.source or not app.is_adopted)
        switch = actions.deploy(name) if rebuilds else actions.restart(name)
        steps += [_choose_line(name, successor), switch]
    cause = f"Node.js {major} gets no security fixes after {last_day}"
    if is_over:
        users = join_names([*apps])
        cause = f"Node.js {major}, used by {users}, has had no security fixes since {last_day}."
    remedies = []
    if steps:
        remedies.append(Remedy("check with the developer, then upgrade", actions.sequence(*steps)))
    if held_back:
        names = join_names(held_back)
        remedies.append(
            Remedy(f"{names} may not work on a later line: upgrade ood for a new recipe")
        )
    return Trouble(
        kind=KIND,
        code="node_end_of_life",
        severity=PROBLEM if is_over else ADVICE,
        subject=f"Node.js {major}",
        topic="end of life",
        apps=tuple(apps),
        cause=cause,
        remedies=tuple(remedies),
    )
