"""Records every build with its output.

Below the directory of an app, ``NAME.json`` is a :class:`~ood.model.deployment.release.Build`, and
``NAME.log`` has its steps, one JSON object a line.
"""

from __future__ import annotations

import shutil
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

import msgspec
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IReactorTime
from zope.interface import implementer

from ood.common.atomic import replace_file
from ood.common.clock import next_timestamped_name, reactor_clock, to_rfc3339, wall_time
from ood.deploy.core.releases import RELEASES_KEPT
from ood.errors import (
    NotFoundError,
    OodError,
    QuestionError,
    ReleaseError,
    WorkerError,
    mask_credentials,
)
from ood.interfaces import IBuilds
from ood.model.deployment.release import (
    CANCELLED,
    FAILED,
    QUESTION,
    RUNNING,
    SUCCEEDED,
    AttributedOrder,
    Build,
    DeployOrder,
    OnStep,
    PushOrder,
    Step,
)
from ood.model.deployment.verdict import ReleaseVerdict
from ood.model.monitoring.actions import OOD, PUSH, Actor
from ood.model.status import AppStatus
from ood.model.values.names import parse_app_name

BUILDS_KEPT = 20
"""Builds to keep for each app: more than its releases, since some fail."""
LOG_BYTES_MAX = 4 << 20
"""Size at which a build's output is truncated, so that a loop can't fill the disk."""

BuildFunction = Callable[[OnStep], Awaitable[AppStatus]]

_encode = msgspec.json.Encoder().encode


def _save(directory: Path, build: Build) -> None:
    with suppress(OSError):
        replace_file(directory / f"{build.name}.json", _encode(build), durable=False)


def _sender(order: DeployOrder) -> Actor | None:
    if isinstance(order, AttributedOrder):
        return order.by
    return Actor(PUSH if isinstance(order, PushOrder) else OOD)


class _Recording:
    """Writes a running build to disk, and notifies its followers.

    :param directory: the directory of the app's builds.
    """

    def __init__(self, build: Build, directory: Path, clock: IReactorTime) -> None:
        self.build = build
        self._clock, self._began = clock, clock.seconds()
        self.followers: list[Callable[[bytes], None]] = []
        self._directory = directory
        self._log: BinaryIO | None = None
        self._size = 0
        with suppress(OSError):  # a full disk must not stop the build
            directory.mkdir(parents=True, exist_ok=True, mode=0o700)
            self._log = open(directory / f"{build.name}.log", "wb", buffering=0)  # noqa: SIM115
        self._save()

    def take(self, step: Step) -> None:
        self.build = msgspec.structs.replace(self.build, step=step.step, elapsed_ms=step.elapsed_ms)
        if step.commit is not msgspec.UNSET:
            self.build = msgspec.structs.replace(self.build, commit=step.commit)
        line = _encode(step) + b"\n"
        if step.tasks is msgspec.UNSET:  # these figures are out of date a second later
            self._size += len(line)
            if self._log is not None and self._size <= LOG_BYTES_MAX:
                with suppress(OSError):
                    self._log.write(line)
        self._notify(line)

    def end(self, state: str, release: str = "", error: OodError | None = None) -> None:
        # Command output was reported as it arrived; output from the app's workers wasn't.
        if isinstance(error, WorkerError) and not isinstance(error, ReleaseError):
            for text in error.log:
                self.take(Step(step=self.build.step, elapsed_ms=self.build.elapsed_ms, line=text))
        elapsed_ms = max(round((self._clock.seconds() - self._began) * 1000), self.build.elapsed_ms)
        self.build = msgspec.structs.replace(
            self.build, state=state, release=release, elapsed_ms=elapsed_ms
        )
        if error is not None:
            self.build = msgspec.structs.replace(
                self.build,
                reason=error.message,
                hint=error.hint,
                details=error.details,
                remedies=error.remedies,
            )
        if self._log is not None:
            self._log.close()
        self._save()
        self._notify(_encode(self.build) + b"\n")
        self._notify(b"")

    def _save(self) -> None:
        _save(self._directory, self.build)

    def _notify(self, line: bytes) -> None:
        for follower in tuple(self.followers):
            follower(line)


@implementer(IBuilds)
class BuildRecorder:
    """Records each build's state and output on disk, and streams them to clients.

    :param directory: where the builds of all apps are recorded.
    :param is_app: whether there is an app of this name.
    """

    def __init__(
        self, directory: Path, is_app: Callable[[str], bool], clock: IReactorTime | None = None
    ) -> None:
        self._clock = clock or reactor_clock()
        self._directory = directory
        self._is_app = is_app
        # By app and build: a security update goes on while the next build may begin.
        self._running: dict[tuple[str, str], tuple[_Recording, Deferred[AppStatus]]] = {}
        self._without_app: dict[str, Build] = {}
        self._watched: dict[tuple[str, str], ReleaseVerdict] = {}

    def record(
        self, app: str, order: DeployOrder, report: OnStep, work: BuildFunction
    ) -> Deferred[AppStatus]:
        """Call ``work``, which builds an app, and record the steps that it reports.

        Work that fails before its first step isn't recorded.
        """
        recordings: list[_Recording] = []
        started: Deferred[None] = Deferred()

        def take(step: Step) -> None:
            if recordings and not self.is_running(app, recordings[0].build.name):
                return  # the build has ended, and its log is closed
            if not recordings and step.step:
                recordings.append(self._begin(app, order))
                self._running[app, recordings[0].build.name] = (recordings[0], command)
            for recording in recordings:
                recording.take(step)
            report(step)

        async def recorded() -> AppStatus:
            await started
            state, release, reason = FAILED, "", None
            try:
                status = await work(take)
                state, release = SUCCEEDED, status.release
            except CancelledError:
                state = CANCELLED
                raise
            except OodError as error:
                error.name_app(app)
                state, reason = QUESTION if isinstance(error, QuestionError) else FAILED, error
                raise
            finally:
                for recording in recordings:
                    del self._running[app, recording.build.name]
                    recording.end(state, release, reason)
                    self._ended(recording.build)
            return status

        command = Deferred.fromCoroutine(recorded())
        started.callback(None)
        return command

    def _begin(self, app: str, order: DeployOrder) -> _Recording:
        self._without_app.pop(app, None)
        began = wall_time()
        earlier = self.listed(app)
        # A periodic update that finds nothing new must not displace the releases' verdicts.
        judged = [build for build in earlier if build.verdict][:RELEASES_KEPT]
        for old in earlier[BUILDS_KEPT - 1 :]:
            if old not in judged:
                self._forget(old)
        build = Build(
            name=next_timestamped_name((old.name for old in earlier), began, "%Y%m%d-%H%M%S-%f"),
            app=app,
            time=to_rfc3339(began),
            source=mask_credentials(order.source or ""),
            ref=order.ref or "",
            by=_sender(order),
        )
        return _Recording(build, self._directory / app, self._clock)

    def _ended(self, build: Build) -> None:
        if build.state != CANCELLED and not self._is_app(build.app):
            self._without_app[build.app] = build

    def _forget(self, build: Build) -> None:
        for suffix in ("json", "log"):
            with suppress(OSError):
                (self._directory / build.app / f"{build.name}.{suffix}").unlink()

    # -- verdicts

    def running(self, app: str) -> str:
        """Return the name of an app's latest running build; empty if there is none."""
        return max((name for owner, name in self._running if owner == app), default="")

    def set_verdict(self, app: str, name: str, verdict: ReleaseVerdict) -> None:
        """Record the state of a build's watch, which goes on until :meth:`end_watch`."""
        self._watched[app, name] = verdict
        with suppress(NotFoundError):  # it was dismissed
            build = msgspec.structs.replace(self._find(app, name), verdict=verdict)
            if self.is_running(app, name):
                self._running[app, name][0].build = build
            _save(self._directory / app, build)

    def end_watch(self, app: str, name: str) -> None:
        del self._watched[app, name]

    def verdict(self, app: str, name: str) -> ReleaseVerdict | None:
        with suppress(NotFoundError):
            return self._watched.get((app, name)) or self._find(app, name).verdict
        return None

    # -- IBuilds

    def present(self) -> list[Build]:
        """Return running builds, and the last failed builds of apps that don't exist yet."""
        without_app = (one for name, one in self._without_app.items() if not self._is_app(name))
        return [*(recording.build for recording, _ in self._running.values()), *without_app]

    def listed(self, app: str) -> list[Build]:
        """Return an app's builds, newest first."""
        try:
            parse_app_name(app)  # the name becomes part of a path
        except ValueError:
            return []
        return sorted(self._read(app), key=lambda build: build.name, reverse=True)

    def _read(self, app: str) -> Iterator[Build]:
        for path in (self._directory / app).glob("*.json"):
            with suppress(OSError, msgspec.DecodeError):
                build = msgspec.json.decode(path.read_bytes(), type=Build)  # noqa: TID251 - ours
                if self.is_running(app, build.name):
                    build = self._running[app, build.name][0].build
                elif build.state == RUNNING:
                    build = msgspec.structs.replace(
                        build, state=FAILED, reason="ood exited during the build"
                    )
                if build.verdict and (app, build.name) not in self._watched:
                    build = msgspec.structs.replace(build, verdict=build.verdict.abandoned())
                yield build

    def follow(self, app: str, name: str, report: Callable[[bytes], None]) -> bytes:
        """Return a build's output so far, and call ``report`` with each new line."""
        build = self._find(app, name)
        try:
            text = (self._directory / app / f"{build.name}.log").read_bytes()
        except OSError:
            text = b""
        if not self.is_running(app, name):
            return text + _encode(build) + b"\n"
        self._running[app, name][0].followers.append(report)
        return text

    def leave(self, app: str, report: Callable[[bytes], None]) -> None:
        """Stop calling ``report``."""
        for recording, _ in self._running.values():
            if recording.build.app == app and report in recording.followers:
                recording.followers.remove(report)

    def is_running(self, app: str, name: str) -> bool:
        return (app, name) in self._running

    def dismiss(self, app: str, name: str) -> None:
        """Cancel a build, or forget one that has ended."""
        build = self._find(app, name)
        if self.is_running(app, name):
            self._running[app, name][1].cancel()
            return
        self._forget(build)
        if self._without_app.get(app) == build:
            del self._without_app[app]

    def purge(self, app: str) -> None:
        shutil.rmtree(self._directory / app, ignore_errors=True)

    def _find(self, app: str, name: str) -> Build:
        found = next((build for build in self.listed(app) if build.name == name), None)
        if found is None:
            raise NotFoundError(f"{app} has no build {name}")
        return found
