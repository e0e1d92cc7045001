"""Chooses each app's Node.js: the system's, or a version that ood downloads."""

from __future__ import annotations

import json
import os
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from msgspec import structs
from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorProcess, IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger
from zope.interface import implementer

from ood.common.background import Background, InThread, TaskService
from ood.common.system import SYSTEM_ENVIRONMENT
from ood.deploy.nodes.installer import NodeInstaller, Progress, UnusableNodeError
from ood.deploy.nodes.requirements import (
    NODE_PROGRAMS,
    RequiredVersion,
    allowing_fixes,
    required_version,
    today,
)
from ood.deploy.nodes.security import SecurityReleases
from ood.detect.building.nodecall import parse_node_call
from ood.detect.core.project import Project
from ood.detect.directory import DiskFiles
from ood.errors import Fault, InvalidError, OodError, UnavailableError
from ood.interfaces import INodeVersions
from ood.model.document import App, Document
from ood.model.values.node_versions import (
    SYSTEM,
    NodeChoice,
    Version,
    VersionRange,
    best_version,
    format_version,
    parse_version,
    preferred_lts_majors,
    range_of_majors,
    security_warning,
    supported_lts,
)
from ood.system.accounts import account_for_program
from ood.system.command import NodeRuntime, ResolvedCommand
from ood.system.runner import Runner

RETRY_PAUSES_SECONDS = (5.0, 15.0, 60.0, 300.0, 900.0)
"""Pauses between attempts to get the Node of an app: the network may be down at boot."""
FAILURES_MAX = 3
"""Failed downloads for one choice: a mirror may lack a version or two, but not all."""
SECURITY_FILE = "node-security.json"
ANSWER_SECONDS_MAX = 20.0
"""Timeout for Node's list of accepted options."""

_REFUSED_OPTIONS_SCRIPT = (
    "const taken = process.allowedNodeEnvironmentFlags;"
    "const options = process.argv.slice(1).filter((one) => one.startsWith('-'));"
    "console.log(JSON.stringify(options.filter((one) => !taken.has(one))))"
)


@dataclass
class _Offer:
    """Available versions.

    :ivar machine: the version of the machine's own Node.
    :ivar versions: the versions that can be downloaded.
    :ivar fault: why something failed.
    """

    machine: Version | None
    versions: Collection[Version]
    fault: UnavailableError | None = None
    failures: int = 0

    def give_up(self, version: Version, error: UnavailableError) -> None:
        """Stop offering versions that would fail the way ``version`` did."""
        self.fault = error
        self.failures += 1
        if self.failures >= FAILURES_MAX:
            self.versions = ()
        elif isinstance(error, UnusableNodeError):
            self.versions = [other for other in self.versions if other[0] < version[0]]
        else:
            self.versions = [other for other in self.versions if other != version]

    def refusal(self, required: RequiredVersion) -> OodError:
        """Return an error that names the unavailable version and the available ones."""
        if self.fault is not None:
            return self.fault
        newest = {version[0]: format_version(version) for version in sorted(self.versions)}
        own = [f"{format_version(self.machine)} (system)"] if self.machine else []
        allowed = ", ".join([*own, *newest.values()])
        return InvalidError([Fault("node", f"{required.text} is not available", allowed)])


def _has_choice(app: App) -> bool:
    """Whether ood chooses the app's Node; other apps use the machine's own, or none."""
    return app.node_version() != SYSTEM or (app.node != SYSTEM and app.interpreter in NODE_PROGRAMS)


@implementer(INodeVersions)
class NodeVersions(TaskService):
    """The service that chooses, installs and removes the Node.js versions of apps.

    :param runtime: finds installed versions, including the machine's own.
    :param restored: called with an app whose missing Node has been installed.
    :param settle: chooses a version for an app without one, and stores it.
    :param inherited: the service's environment.
    """

    log = Logger()

    def __init__(
        self,
        reactor: IReactorProcess,
        clock: IReactorTime,
        in_thread: InThread,
        runtime: NodeRuntime,
        *,
        restored: Callable[[str], None] = lambda _: None,
        settle: Callable[[str], Awaitable[None]] = lambda _: succeed(None),
        inherited: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__()
        self._restored = restored
        self._settle = settle
        self._clock = clock
        self._downloading: set[str] = set()
        self._document = Document()
        self._background = Background()
        environment = os.environ if inherited is None else inherited
        self._runner = Runner(reactor, clock)
        self._in_thread = in_thread
        self._installer = NodeInstaller(reactor, clock, in_thread, runtime.versions, environment)
        self._runtime = runtime
        self._probed: object = None
        self.security = SecurityReleases(runtime.versions.parent / SECURITY_FILE, self._installer)

    def number(self, version: str) -> str:
        machine = self._runtime.machine
        return format_version(machine) if version == SYSTEM and machine else version

    def shortcoming(self, version: str) -> str:
        """Return why a version isn't safe for an app; empty if there is no known reason."""
        parsed = parse_version(self.number(version))
        if parsed is None:
            return ""
        return security_warning(parsed, self.security.missed_by(parsed), today())

    async def _offered(self) -> Collection[Version]:
        offered = await self._installer.offered()
        self.security.learn(offered)
        return offered

    def present(self) -> list[str]:
        """Return the installed versions, except the machine's own."""
        return [format_version(version) for version in self._installer.installed()]

    def machine(self) -> Deferred[Version | None]:
        """Fire with the version of the machine's own Node; None if there is none."""
        return self.tracked(self._machine)

    def prune(self, used: Collection[str]) -> Deferred[None]:
        """Remove versions that are neither in ``used`` nor running."""
        return self.tracked(lambda: self._installer.prune(used))

    def startService(self) -> None:
        """Download missing versions, as after a move to another machine."""
        super().startService()  # type: ignore[no-untyped-call]
        self.converge(self._document)

    def converge(self, document: Document) -> None:
        """Download missing versions that apps need, and start their workers again."""
        self._document = document
        self._installer.releases.mirror = document.settings.node_mirror or ""
        if not self.running:
            return
        for name in self._apps_without_node() - self._downloading:
            self._downloading.add(name)
            self._background.run(f"getting Node.js for {name}", self._get(name))

    def _apps_without_node(self) -> set[str]:
        """Return the apps that should run, but whose Node isn't installed."""
        installed = {*self.present(), *([SYSTEM] if self._has_own() else [])}
        return {
            name
            for name, app in self._document.apps.items()
            if app.running
            and app.is_program
            and app.node_version() not in installed
            and _has_choice(app)
        }

    def _has_own(self) -> bool:
        """Whether the machine has a Node of its own."""
        try:
            self._runtime.node()
        except OodError:
            return False
        return True

    async def _get(self, name: str) -> None:
        try:
            await self.tracked(lambda: self._try(name))
        finally:
            self._downloading.discard(name)

    async def _try(self, name: str) -> None:
        """Install the Node of an app, with several attempts."""
        for pause in (*RETRY_PAUSES_SECONDS, None):
            if name not in self._apps_without_node():
                return
            try:
                await self._get_once(name, self._document.apps[name])
            except OodError as error:
                self.log.error("no Node.js for {name}: {error}", name=name, error=str(error))
                if pause is None or not isinstance(error, UnavailableError):
                    return
                await deferLater(self._clock, pause)
            else:
                self._restored(name)
                return

    async def _get_once(self, name: str, app: App) -> None:
        version = parse_version(app.node_version())
        if version is None:
            await self._settle(name)
        else:
            await self._installer.fetch(version, lambda _: None)

    def _has_npm(self) -> bool:
        try:
            self._runtime.npm()
        except OodError:
            return False
        return True

    async def _machine(self) -> Version | None:
        """Return the version of the machine's own Node; None if there is none."""
        try:
            path = self._runtime.node()
            status = os.stat(path)
        except (OodError, OSError):
            return None
        stamp = (path, status.st_ino, status.st_mtime_ns)
        if self._probed != stamp:
            self._runtime.machine = await self._installer.version_of(path)
            self._probed = stamp
        return self._runtime.machine

    def choose(
        self, app: App, progress: Progress = lambda _: None, *, installs: bool = False
    ) -> Deferred[NodeChoice | None]:
        """Choose and install the Node for ``app``; fire with the choice, None for the system's.

        The user's setting has precedence over the app's files.

        :param app: the app, with its real working directory.
        :param installs: whether npm is needed, too.
        """
        return self.tracked(lambda: self._checked(app, progress, installs=installs))

    async def _checked(self, app: App, progress: Progress, *, installs: bool) -> NodeChoice | None:
        choice = await self._choose(app, progress, installs=installs)
        if app.node_args and app.interpreter != "node":
            runtime = self._runtime.for_app(structs.replace(app, node_choice=choice))
            await _check_options(self._runner, runtime.node(), app)
        return choice

    async def expected(self, app: App) -> tuple[NodeChoice | None, bool]:
        """Return the choice for a build, and whether it is installed; if not, it names a range."""
        required, machine = await self._required(app, installs=True)
        present = self._present_choice(app, required, machine)
        if required is None or (present is not None and not self._safer(present, required)):
            return present, True
        return NodeChoice(version=required.text, because=required.because), False

    async def _required(
        self, app: App, *, installs: bool
    ) -> tuple[RequiredVersion | None, Version | None]:
        """Return the version that an app requires, and the system's if the app can use it."""
        if app.node == SYSTEM:
            return None, None
        machine = await self._machine()
        version = app.node_version()
        kept = parse_version(version) if installs and version in self.present() else None
        read = partial(required_version, app, machine, installs=installs, kept=kept)
        required = await self._in_thread(read) if installs else read()  # lock files are large
        if required is None and kept is not None:
            required = RequiredVersion(range_of_majors(kept[0]), version, "as before", guessed=True)
        if machine is not None and (installs or app.interpreter == "npm") and not self._has_npm():
            why = "this server has no npm"
            required = required or RequiredVersion(
                range_of_majors(machine[0]), "npm", why, guessed=True
            )
            machine = None
        return required and allowing_fixes(required, app, self.security.fixes), machine

    def _present_choice(
        self, app: App, required: RequiredVersion | None, machine: Version | None
    ) -> NodeChoice | None:
        if required is None:
            kept = app.release is not None and app.node_version() in self.present()
            # A release runs on the Node that it was built with.
            return app.node_choice if kept and app.node != SYSTEM else None
        installed = self._installed_match(required.range, app, machine, newest=required.by_user)
        if installed is not None:
            return NodeChoice(version=installed, because=required.because)
        return None

    async def _choose(self, app: App, progress: Progress, *, installs: bool) -> NodeChoice | None:
        required, machine = await self._required(app, installs=installs)
        present = self._present_choice(app, required, machine)
        if required is None:
            return present
        if present is not None:
            is_change = present.version not in {SYSTEM, app.node_version()}
            if is_change and not self.security.is_unreachable:
                await self.security.check()
            if not (installs or is_change):  # a restart changes nothing
                return present
            required = allowing_fixes(required, app, self.security.fixes)
            return await self._patched(present, required, progress)
        progress("looking up the available Node.js versions")
        offer = await self._offer(machine)
        required = allowing_fixes(required, app, self.security.fixes)
        fetched = await self._fetch(required.range, offer, progress, newest=required.by_user)
        if fetched is not None:
            return NodeChoice(version=fetched, because=required.because)
        if required.by_user:
            raise offer.refusal(required)
        return await self._fallback(required, app, offer, progress)

    def _safer(self, choice: NodeChoice, required: RequiredVersion) -> VersionRange | None:
        """Return the allowed versions with the security fixes that ``choice`` lacks, if any."""
        version = parse_version(choice.version)
        fix = self.security.missed_by(version) if version else None
        if fix is None or fix not in required.range:
            return None
        return required.range & VersionRange(((fix, (fix[0] + 1, 0, 0)),))

    async def _patched(
        self, choice: NodeChoice, required: RequiredVersion, progress: Progress
    ) -> NodeChoice:
        """Replace a vulnerable version, unless its fix can't be downloaded."""
        safer = self._safer(choice, required)
        if safer is None:
            return choice
        is_installed = any(version in safer for version in self._installer.installed())
        offer = _Offer(None, ()) if is_installed else await self._offer(None)
        version = await self._fetch(safer, offer, progress)
        return NodeChoice(version=version, because=required.because) if version else choice

    def _installed_match(
        self, allowed: VersionRange, app: App, machine: Version | None, *, newest: bool = False
    ) -> str | None:
        """Return a version that needs no download.

        The app's current version is preferred, then others of the same major, which fit its native
        modules, then the machine's own. What other apps use doesn't decide on the line.

        :param newest: any line will do, the newer the better.
        """
        installed = self._installer.installed()
        before = parse_version(app.node_version())
        if before is not None:
            if before in installed and before in allowed:
                return format_version(before)
            same_major = best_version(allowed & range_of_majors(before[0]), installed, today())
            if same_major is not None:
                return format_version(same_major)
        if machine is not None and machine in allowed:
            return SYSTEM
        lines = [] if newest else preferred_lts_majors(allowed, today())
        version = best_version(
            allowed & range_of_majors(lines[0]) if lines else allowed, installed, today()
        )
        return None if version is None else format_version(version)

    async def _offer(self, machine: Version | None) -> _Offer:
        try:
            return _Offer(machine, await self._offered())
        except UnavailableError as error:
            return _Offer(machine, [], error)

    async def _fetch(
        self, allowed: VersionRange, offer: _Offer, progress: Progress, *, newest: bool = False
    ) -> str | None:
        """Return the best allowed version that is installed or can be; None if there is none."""
        lines = [] if newest else preferred_lts_majors(allowed, today())
        for line_range in (*(allowed & range_of_majors(line) for line in lines), allowed):
            while version := best_version(
                line_range, (*offer.versions, *self._installer.installed()), today()
            ):
                try:
                    await self._installer.fetch(version, progress)
                except UnavailableError as error:
                    offer.give_up(version, error)
                else:
                    return format_version(version)
        return None

    async def _fallback(
        self, required: RequiredVersion, app: App, offer: _Offer, progress: Progress
    ) -> NodeChoice:
        """Return the closest available version to the one that the app's files require."""
        near, major = required.range.widened(), required.range.majors()
        found = self._installed_match(near, app, offer.machine) or await self._fetch(
            near, offer, progress
        )
        found = found or await self._fetch(major, offer, progress)
        found = found or self._installed_match(major, app, offer.machine)
        if found is not None:
            return NodeChoice(
                version=found, because=f"{required.because}, or the closest available version"
            )
        if not required.guessed:
            found = await self._closest(required.range, offer, progress)
        if found is None and offer.machine is not None:
            found = SYSTEM
        elif found is None:
            found = await self._fetch(
                supported_lts(today()), offer, progress, newest=not required.guessed
            )
        if found is None:
            raise offer.refusal(required)
        if required.guessed:
            return NodeChoice(version=found, because=required.because)
        why = f": {offer.fault.message}" if offer.fault else ""
        lacking = f"{required.because} is not available{why}"
        return NodeChoice(version=found, because=required.because, lacking=lacking)

    async def _closest(
        self, allowed: VersionRange, offer: _Offer, progress: Progress
    ) -> str | None:
        """Return a version of the closest major; None if the machine's own is as close."""
        available = [*self._installer.installed(), *offer.versions]
        distance = min(map(allowed.distance, available), default=None)
        if distance is None or (offer.machine and allowed.distance(offer.machine) <= distance):
            return None
        closest = [other for other in available if allowed.distance(other) == distance]
        return await self._fetch(range_of_majors(*(other[0] for other in closest)), offer, progress)

    def newest(self, app: App) -> Deferred[NodeChoice | None]:
        """Install the newest version of the major that ``app`` runs on; fire with the choice."""
        return self.tracked(lambda: self._newest(app))

    async def _newest(self, app: App) -> NodeChoice | None:
        before = parse_version(app.node_version())
        if app.node_choice is None or before is None:
            return app.node_choice
        version = max(await self._newer(app, before), default=before)
        await self._installer.fetch(version, lambda _: None)
        return NodeChoice(version=format_version(version), because=app.node_choice.because)

    async def _newer(self, app: App, before: Version) -> list[Version]:
        """Return the newer versions of the same major that an app allows."""
        offered = await self._offered()
        allowed = self.update_range(app, before)
        return [other for other in offered if other in allowed and other > before]

    def update_range(self, app: App, before: Version) -> VersionRange:
        """Return the versions to which an app may be updated from ``before``."""
        line, required = range_of_majors(before[0]), required_version(app, before)
        if required is None or not (required.by_user or before in required.range.widened()):
            return line  # it is on a substitute already
        return line & allowing_fixes(required, app, self.security.fixes).range

    def patch_for(self, app: App) -> Deferred[str]:
        """Fire with the newest version for ``app`` if it lacks a patch or a security release."""

        async def work() -> str:
            before = parse_version(app.node_version())
            if before is None:
                return ""
            newer = await self._newer(app, before)
            fix = self.security.missed_by(before)
            is_due = any(other[1] == before[1] or other == fix for other in newer)
            return format_version(max(newer)) if is_due else ""

        return self.tracked(work)


async def _check_options(runner: Runner, node: str, app: App) -> None:
    """Check that the app's ``nodeArgs`` reach Node.

    With a launcher such as npm they are in ``NODE_OPTIONS``, where Node accepts only some.

    :param node: the Node that the app runs on.
    :raises InvalidError: some don't; the message says what helps.
    """
    if not app.node_args or app.interpreter == "node":
        return
    lines: list[str] = []
    command = ResolvedCommand(
        (node, "-e", _REFUSED_OPTIONS_SCRIPT, "--", *app.node_args), "/", account_for_program(node)
    )
    _ = await runner.run(
        command, SYSTEM_ENVIRONMENT, seconds=ANSWER_SECONDS_MAX, on_line=lines.append
    )
    refused = json.loads(lines[-1]) if lines and lines[-1].startswith("[") else []  # noqa: TID251 - Node's answer
    if refused:
        problem = f"{', '.join(refused)}: Node.js accepts this only on its own command line"
        raise InvalidError([Fault("nodeArgs", problem, _launcher_advice(app))])


def _launcher_advice(app: App) -> str:
    """Return advice on running the file without a launcher."""
    file = "FILE"
    if app.interpreter == "npm":
        project = Project(DiskFiles(Path(app.cwd)))
        command = project.scripts.get(app.script or "start", "")
        call = (
            parse_node_call(command.rpartition("node ")[2].split()) if "node " in command else None
        )
        file = call[1] if call else file
    return f"other options, or these with -s interpreter node -s script {file}"
