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
from ood.edgesupervisor.assets.finding import program_files, served_files
from ood.edgesupervisor.assets.survey import Surveyor
from ood.model.apps.types import NODE, STATIC
from ood.model.deployment.release import OWN_DIRECTORY
from ood.model.document import App, Document
from ood.model.monitoring.notify import Event
from ood.procmon.endpoints.base import Endpoint
from ood.procmon.endpoints.pool import EndpointPool
from ood.proxy.core.assets.releases import SiteAssets, Survey, of_files, of_program

RECORD_BYTES_MAX = 32 << 20
"""Longest file with a site's surveys: several times that of five of the largest releases."""
GUARD_KEYS = ("basicAuth", "basicAuthPaths", "allow", "deny", "clientCa")
"""The keys with which a project refuses visitors, for the site or in a rule."""
NO_ASSETS = SiteAssets()


class Surveys(msgspec.Struct, frozen=True):
    """:ivar releases: by name, in the order in which they ran."""

    releases: dict[str, Survey] = {}


class _Site:
    """:ivar surveys: like those of ``file``, which isn't created for a site without assets.
    :ivar guards: see :attr:`Survey.guards`; those of the document's release.
    :ivar in_force: see :func:`_guards_in_force`.
    :ivar outdated: the numbers of the processes that a restart is replacing.
    """

    def __init__(self, name: str, app: App, file: RecordFile[Surveys]) -> None:
        self.name = name
        self.app = app
        self.file = file
        self.surveys = file.record.releases
        self.guards = ""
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


class SitesAssets:
    """:param directory: has a file with the surveys of each site.
    :param endpoints: returns the endpoints of an app's workers.
    :param changed: called with a site whose assets have changed.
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
        self._sites: dict[str, _Site] = {}

    def of(self, name: str) -> SiteAssets:
        site = self._sites.get(name)
        return NO_ASSETS if site is None else site.assets

    def roots(self) -> set[str]:
        """Return the directories from which edges may send kept files."""
        surveys = (
            survey
            for site in self._sites.values()
            for survey in site.surveys.values()
            if not survey.in_place
        )
        return {files.root for survey in surveys for files in survey.public}

    def converge(self, document: Document) -> None:
        apps = {name: app for name, app in document.apps.items() if app.type in (NODE, STATIC)}
        for name in self._sites.keys() - apps.keys():
            self._sites.pop(name).file.forget()
            self._changed(name)
        in_force = _guards_in_force(document)
        for name, app in apps.items():
            site = self._sites.get(name)
            if site is None:
                file = RecordFile(self._directory / f"{name}.json", Surveys, RECORD_BYTES_MAX)
                site = self._sites[name] = _Site(name, app, file)
            elif site.app is app and site.in_force == in_force[name]:
                continue
            site.app, site.in_force = app, in_force[name]
            site.guards, known = self._guards(site, site.release), site.surveys.get(site.release)
            if known is not None and known.guards != site.guards:
                self._store(site, site.release, msgspec.structs.replace(known, guards=site.guards))
            self.refresh(name)

    def follow(self, event: Event) -> None:
        """Have the workers of a restart surveyed: it may change what the app refuses."""
        site = self._sites.get(event.app)
        if site is not None and event.kind == "restart" and event.data.get("phase") == "begun":
            site.outdated = {endpoint.backend.number for endpoint, _ in self._workers(site)}
            site.surveys = {
                release: msgspec.structs.replace(survey, launch="")
                for release, survey in site.surveys.items()
            }

    def refresh(self, name: str) -> None:
        """Start the survey that a site needs, and report the change of its assets, if any."""
        site = self._sites.get(name)
        if site is None:
            return
        self._publish(site)
        due = None if site.surveying else next(self._due(site), None)
        if due is not None:
            site.surveying = True
            self._background.run("looking for a release's assets", self._survey(site, *due))

    def _workers(self, site: _Site) -> list[tuple[Endpoint, App]]:
        pool = self._endpoints(site.name)
        endpoints = () if pool is None else pool.all
        return [(each, each.settings) for each in endpoints if each.settings is not None]

    def _due(self, site: _Site) -> Iterator[tuple[Endpoint | None, App]]:
        """Yield what needs a survey: a worker with its settings, or the files that ood sends."""
        if site.served:
            known = site.surveys.get(site.release)
            if site.app.release is not None and (known is None or known.launch != site.served):
                yield None, site.app
            return
        newest = {_release(app): (each, app) for each, app in self._workers(site) if _accepts(each)}
        for release, (endpoint, app) in newest.items():
            known = site.surveys.get(release)
            is_new = endpoint.backend.number not in site.outdated
            if known is None or (is_new and known.launch != _launch(app)):
                yield endpoint, app

    async def _survey(self, site: _Site, endpoint: Endpoint | None, app: App) -> None:
        release, launch = _release(app), site.served if endpoint is None else _launch(app)
        try:
            survey = await self._look(site, endpoint, app)
        except CancelledError:
            raise
        except Exception:
            # Without a result, requests would keep waiting for one.
            self.log.failure("the assets of {app} can't be listed", app=site.name)
            survey = Survey()
        site.surveying = False
        if self._sites.get(site.name) is site and (endpoint is None or _accepts(endpoint)):
            known, in_place = site.surveys.get(release), app.release is None
            guards = self._guards(site, release) if known is None else known.guards
            survey = msgspec.structs.replace(
                survey, guards=guards, launch=launch, in_place=in_place
            )
            self._store(site, release, survey)
        self.refresh(site.name)

    async def _look(self, site: _Site, endpoint: Endpoint | None, app: App) -> Survey:
        if endpoint is None:
            top = str(self._releases.directory(site.name, _release(app)))
            trees = await deferToThread(served_files, site.served, top)
            return Survey(tuple(found.files for found in trees))
        trees = await deferToThread(program_files, app.cwd)
        return await Surveyor(
            self._reactor, self._clock, endpoint, site.app.main_host(site.name)
        ).survey(trees)

    def _store(self, site: _Site, release: str, survey: Survey) -> None:
        earlier = {
            name: known
            for name, known in site.surveys.items()
            if known.in_place or self._releases.read(site.name, name) is not None
        }
        site.surveys = {**earlier, release: survey}
        if site.file.record.releases or any(known.public for known in site.surveys.values()):
            site.file.change(releases=site.surveys)

    def _publish(self, site: _Site) -> None:
        running = {
            _release(app)
            for endpoint, app in self._workers(site)
            if _accepts(endpoint) or _release(app) in site.surveys
        }
        inputs = site.surveys, running, site.release, site.served, site.guards
        if inputs == site.inputs:
            return
        site.inputs = inputs
        answering = running or {site.release}
        if site.served:
            assets = of_files(self._of_same_directory(site), site.release, site.guards)
        else:
            assets = of_program(site.surveys, answering, site.guards, has_workers=bool(running))
        if assets != site.assets:
            site.assets = assets
            self._changed(site.name)

    def _of_same_directory(self, site: _Site) -> dict[str, Survey]:
        """Leave out releases that published another directory: it may have been the wrong one."""
        below = site.served.removeprefix(str(self._releases.directory(site.name, site.release)))
        return {
            release: survey
            for release, survey in site.surveys.items()
            if release == site.release
            or {files.root for files in survey.public}
            == {f"{self._releases.directory(site.name, release)}{below}"}
        }

    def _guards(self, site: _Site, release: str) -> str:
        """Return a digest of a release's own guards, and those in force; empty without any."""
        record = None if release == OWN_DIRECTORY else self._releases.read(site.name, release)
        config = {} if record is None else record.config
        rules = config.get("rules", {}).items()
        guards = {
            **{key: config[key] for key in GUARD_KEYS if key in config},
            **{path: rule for path, rule in rules if any(key in str(rule) for key in GUARD_KEYS)},
        }
        return _digest((guards, site.in_force)) if guards or site.in_force else ""


def _guards_in_force(document: Document) -> dict[str, list[object]]:
    """Return, by app, the settings that refuse its visitors: its own, and of the sites in front."""
    own = {name: _refusing(app) for name, app in sorted(document.apps.items())}
    found: dict[str, list[object]] = {name: [own[name]] if own[name] else [] for name in own}
    for name, guards in own.items():
        found[name] += filter(None, map(_refusing, document.enclosing(name)))
        for prefix, route in sorted(document.apps[name].routes.items()):
            if guards and route.app in found:
                found[route.app].append((guards, prefix, route.strip))
    return found


def _refusing(app: App) -> tuple[object, ...]:
    rules = [
        (path, rule.allow, rule.deny, rule.basic_auth)
        for path, rule in sorted(app.rules.items())
        if rule.allow or rule.deny or rule.basic_auth is not None
    ]
    if not (app.basic_auth or app.allow or app.deny or app.client_ca or rules):
        return ()
    return sorted(app.basic_auth), app.basic_auth_paths, app.allow, app.deny, app.client_ca, rules


def _release(app: App) -> str:
    return app.release or OWN_DIRECTORY


def _accepts(endpoint: Endpoint) -> bool:
    return endpoint.backend.accepting


def _launch(app: App) -> str:
    return _digest((app.cwd, app.script, app.args, app.env))


def _digest(value: object) -> str:
    return hashlib.sha256(msgspec.json.encode(value, order="deterministic")).hexdigest()
