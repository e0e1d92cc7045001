"""Surveys each release while it runs, and remembers the result for as long as it is kept."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec
from twisted.internet.defer import CancelledError
from twisted.internet.interfaces import IReactorFDSet, IReactorTime
from twisted.internet.threads import deferToThread
from twisted.logger import Logger

from ood.common.background import Background
from ood.common.recordfile import RecordFile
from ood.deploy.releases.files import ReleaseFiles
from ood.model.apps.types import NODE, STATIC
from ood.model.deployment.release import OWN_DIRECTORY
from ood.model.document import HIDING_KEYS, PATH_RULE_KEYS, App, Document
from ood.model.monitoring.notify import Event
from ood.procmon.endpoints.base import Endpoint
from ood.procmon.endpoints.pool import EndpointPool
from ood.procmon.verification.visitor import Connect
from ood.proxy.core.assets.releases import (
    AppAssets,
    AssetSurvey,
    program_assets,
    static_site_assets,
    url_paths,
)
from ood.proxysupervisor.assets.hashed_files import find_program_assets, find_static_assets
from ood.proxysupervisor.assets.survey import AssetSurveyor

RECORD_BYTES_MAX = 32 << 20
"""Longest file with an app's surveys: several times that of five of the largest releases."""
ACCESS_KEYS = frozenset(HIDING_KEYS) - {"rules"}
"""The keys with which a project refuses visitors, for the app or in a rule."""
NO_ASSETS = AppAssets()


class SurveyRecord(msgspec.Struct, frozen=True):
    """The stored record of which assets each of an app's releases serves publicly.

    :ivar releases: the findings by release name, in the order in which the releases ran.
    """

    releases: dict[str, AssetSurvey] = {}


class _AppState:
    """The asset tracker's state for one app.

    :ivar surveys: like those of ``file``, which isn't created for an app without assets.
    :ivar rules_digest: see :attr:`AssetSurvey.guards`; those of the document's release.
    :ivar in_force: see :func:`_rules_in_force`.
    :ivar outdated: the numbers of the processes that a restart is replacing.
    """

    def __init__(self, name: str, app: App, file: RecordFile[SurveyRecord]) -> None:
        self.name = name
        self.app = app
        self.file = file
        self.surveys = file.record.releases
        self.rules_digest = ""
        self.in_force: list[object] = []
        self.outdated: set[int] = set()
        self.surveying = False
        self.inputs: object = None
        self.assets = NO_ASSETS

    @property
    def release(self) -> str:
        return _release(self.app)

    @property
    def served(self) -> str:
        """The directory whose files ood itself sends; empty if there is none."""
        return self.app.cwd if self.app.type == STATIC else self.app.frontend or ""


class AssetTracker:
    """Tracks each release's public hashed assets, so that they stay available after an update.

    :param directory: where the findings are stored, in one file for each app.
    :param endpoints: returns the endpoints of an app's workers.
    :param changed: called with an app whose assets have changed.
    """

    log = Logger()

    def __init__(
        self,
        reactor: IReactorFDSet,
        clock: IReactorTime,
        background: Background,
        *,
        directory: Path,
        releases: ReleaseFiles,
        endpoints: Callable[[str], EndpointPool | None],
        changed: Callable[[str], None],
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._background = background
        self._directory = directory
        self._releases = releases
        self._endpoints = endpoints
        self._changed = changed
        self._states: dict[str, _AppState] = {}

    def of(self, name: str) -> AppAssets:
        state = self._states.get(name)
        return NO_ASSETS if state is None else state.assets

    async def kept_for(self, name: str, app: App, connect: Connect) -> set[str]:
        """Return the paths that earlier releases would supply if ``app`` went live.

        :param connect: reaches a worker with these settings.
        """
        state, release = self._states.get(name), _release(app)
        if state is None or not any(survey.public for survey in state.surveys.values()):
            return set()
        digest = self._rules_digest(state, release)
        if app.type == STATIC or app.frontend:
            return url_paths(static_site_assets(state.surveys, release, digest).kept)
        surveys = {**state.surveys, release: await self._ask_worker(state, connect, app)}
        return url_paths(program_assets(surveys, [release], digest, has_workers=True).kept)

    def roots(self) -> set[str]:
        """Return the directories from which proxy processes may send kept files."""
        surveys = (
            survey
            for state in self._states.values()
            for survey in state.surveys.values()
            if not survey.in_place
        )
        return {files.root for survey in surveys for files in survey.public}

    def converge(self, document: Document) -> None:
        apps = {name: app for name, app in document.apps.items() if app.type in (NODE, STATIC)}
        for name in self._states.keys() - apps.keys():
            self._states.pop(name).file.forget()
            self._changed(name)
        in_force = _rules_in_force(document)
        for name, app in apps.items():
            state = self._states.get(name)
            if state is None:
                file = RecordFile(self._directory / f"{name}.json", SurveyRecord, RECORD_BYTES_MAX)
                state = self._states[name] = _AppState(name, app, file)
            elif state.app is app and state.in_force == in_force[name]:
                continue
            state.app, state.in_force = app, in_force[name]
            state.rules_digest, known = (
                self._rules_digest(state, state.release),
                state.surveys.get(state.release),
            )
            if known is not None and known.guards != state.rules_digest:
                self._store(
                    state, state.release, msgspec.structs.replace(known, guards=state.rules_digest)
                )
            self.refresh(name)

    def follow(self, event: Event) -> None:
        """Have the workers of a restart surveyed: it may change what the app refuses."""
        state = self._states.get(event.app)
        if state is not None and event.kind == "restart" and event.data.get("phase") == "begun":
            state.outdated = {endpoint.backend.number for endpoint, _ in self._workers(state)}
            state.surveys = {
                release: msgspec.structs.replace(survey, launch="")
                for release, survey in state.surveys.items()
            }

    def refresh(self, name: str) -> None:
        """Start the survey that an app needs, and report the change of its assets, if any."""
        state = self._states.get(name)
        if state is None:
            return
        self._publish(state)
        due = None if state.surveying else next(self._due(state), None)
        if due is not None:
            state.surveying = True
            self._background.run("looking for a release's assets", self._survey(state, *due))

    def _workers(self, state: _AppState) -> list[tuple[Endpoint, App]]:
        pool = self._endpoints(state.name)
        endpoints = () if pool is None else pool.all
        return [(each, each.settings) for each in endpoints if each.settings is not None]

    def _due(self, state: _AppState) -> Iterator[tuple[Endpoint | None, App]]:
        """Yield what needs a survey: a worker with its settings, or the files that ood sends."""
        if state.served:
            known = state.surveys.get(state.release)
            if state.app.release is not None and (known is None or known.launch != state.served):
                yield None, state.app
            return
        newest = {
            _release(app): (each, app) for each, app in self._workers(state) if _accepts(each)
        }
        for release, (endpoint, app) in newest.items():
            known = state.surveys.get(release)
            is_new = endpoint.backend.number not in state.outdated
            if known is None or (is_new and known.launch != _launch(app)):
                yield endpoint, app

    async def _survey(self, state: _AppState, endpoint: Endpoint | None, app: App) -> None:
        release, launch = _release(app), state.served if endpoint is None else _launch(app)
        try:
            survey = await self._look(state, endpoint, app)
        except CancelledError:
            raise
        except Exception:
            # Without a result, requests would keep waiting for one.
            self.log.failure("the assets of {app} can't be listed", app=state.name)
            survey = AssetSurvey()
        state.surveying = False
        if self._states.get(state.name) is state and (endpoint is None or _accepts(endpoint)):
            known, in_place = state.surveys.get(release), app.release is None
            digest = self._rules_digest(state, release) if known is None else known.guards
            survey = msgspec.structs.replace(
                survey, guards=digest, launch=launch, in_place=in_place
            )
            self._store(state, release, survey)
        self.refresh(state.name)

    async def _look(self, state: _AppState, endpoint: Endpoint | None, app: App) -> AssetSurvey:
        if endpoint is None:
            top = str(self._releases.directory(state.name, _release(app)))
            trees = await deferToThread(find_static_assets, state.served, top)
            return AssetSurvey(tuple(found.files for found in trees))
        return await self._ask_worker(
            state, lambda: endpoint.connect() if _accepts(endpoint) else None, app
        )

    async def _ask_worker(self, state: _AppState, connect: Connect, app: App) -> AssetSurvey:
        trees = await deferToThread(find_program_assets, app.cwd)
        return await AssetSurveyor(
            self._reactor, self._clock, connect, state.app.main_host(state.name)
        ).survey(trees)

    def _store(self, state: _AppState, release: str, survey: AssetSurvey) -> None:
        earlier = {
            name: known
            for name, known in state.surveys.items()
            if known.in_place or self._releases.read(state.name, name) is not None
        }
        state.surveys = {**earlier, release: survey}
        if state.file.record.releases or any(known.public for known in state.surveys.values()):
            state.file.change(releases=state.surveys)

    def _publish(self, state: _AppState) -> None:
        running = {
            _release(app)
            for endpoint, app in self._workers(state)
            if _accepts(endpoint) or _release(app) in state.surveys
        }
        inputs = state.surveys, running, state.release, state.served, state.rules_digest
        if inputs == state.inputs:
            return
        state.inputs = inputs
        answering = running or {state.release}
        if state.served:
            assets = static_site_assets(
                self._of_same_directory(state), state.release, state.rules_digest
            )
        else:
            assets = program_assets(
                state.surveys, answering, state.rules_digest, has_workers=bool(running)
            )
        if assets != state.assets:
            state.assets = assets
            self._changed(state.name)

    def _of_same_directory(self, state: _AppState) -> dict[str, AssetSurvey]:
        """Leave out releases that published another directory: it may have been the wrong one."""
        below = state.served.removeprefix(str(self._releases.directory(state.name, state.release)))
        return {
            release: survey
            for release, survey in state.surveys.items()
            if release == state.release
            or {files.root for files in survey.public}
            == {f"{self._releases.directory(state.name, release)}{below}"}
        }

    def _rules_digest(self, state: _AppState, release: str) -> str:
        """Return a digest of a release's access rules and the current ones; empty without any."""
        record = None if release == OWN_DIRECTORY else self._releases.read(state.name, release)
        config = {} if record is None else record.config
        rules = config.get("rules", {}).items()
        access_rules = {
            **{key: config[key] for key in ACCESS_KEYS if key in config},
            **{
                path: rule
                for path, rule in rules
                if any(key in str(rule) for key in ACCESS_KEYS.intersection(PATH_RULE_KEYS))
            },
        }
        return _digest((access_rules, state.in_force)) if access_rules or state.in_force else ""


def _rules_in_force(document: Document) -> dict[str, list[object]]:
    """Return, by app, the settings that refuse its visitors: its own, and of the apps in front."""
    own = {name: _access_settings(app) for name, app in sorted(document.apps.items())}
    found: dict[str, list[object]] = {name: [own[name]] if own[name] else [] for name in own}
    if not any(own.values()):
        return found
    for name, access_rules in own.items():
        found[name] += filter(None, map(_access_settings, document.ancestors(name)))
        for prefix, route in sorted(document.apps[name].routes.items()):
            if access_rules and route.app in found:
                found[route.app].append((access_rules, prefix, route.strip))
    return found


def _access_settings(app: App) -> tuple[object, ...]:
    """Return the settings that hide content, in the layout that stored digests depend on."""
    laid_out = {
        "basicAuth",
        "basicAuthPaths",
        "allow",
        "deny",
        "clientCa",
        "private",
        "forwardAuth",
    }
    if app.access_rule_keys & (ACCESS_KEYS - laid_out):
        return (app.access_rules,)
    rules = [
        (path, rule.allow, rule.deny, rule.basic_auth)
        for path, rule in sorted(app.rules.items())
        if rule.allow or rule.deny or rule.basic_auth is not None
    ]
    logins = (*(["private"] if app.private else []), *sorted(app.forward_auth.items()))
    if not (app.basic_auth or app.allow or app.deny or app.client_ca or rules):
        return logins
    users = sorted(app.basic_auth)
    return users, app.basic_auth_paths, app.allow, app.deny, app.client_ca, rules, *logins


def _release(app: App) -> str:
    return app.release or OWN_DIRECTORY


def _accepts(endpoint: Endpoint) -> bool:
    return endpoint.backend.accepting


def _launch(app: App) -> str:
    return _digest((app.cwd, app.script, app.args, app.env))


def _digest(value: object) -> str:
    return hashlib.sha256(msgspec.json.encode(value, order="deterministic")).hexdigest()
