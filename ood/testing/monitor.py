"""A fake process monitor, for tests of higher layers."""

from __future__ import annotations

from signal import Signals

from twisted.internet.defer import Deferred, fail, succeed
from zope.interface import implementer

from ood.errors import NotFoundError, WorkerError
from ood.interfaces import IApp, IApps
from ood.model.death import DeathList
from ood.model.deployment.verification import Verification
from ood.model.document import App, Document
from ood.model.status import AppStatus, WorkerStatus


@implementer(IApps)
class MemoryMonitor:
    """A fake process monitor that records its calls; workers start at once, or never.

    :ivar broken: names of apps whose workers can't start.
    :ivar restarted: names of restarted apps, in order.
    :ivar candidates: the configurations of those restarts, None for the document's.
    :ivar bad_directories: directories in which no worker can start.
    """

    def __init__(self) -> None:
        self.document = Document()
        self.broken: set[str] = set()
        self.restarted: list[str] = []
        self.retried: list[str] = []
        self.candidates: list[App | None] = []
        self.bad_directories: set[str] = set()

    def converge(self, document: Document) -> None:
        self.document = document

    def settled(self, app: str) -> Deferred[None]:
        """Fire at once, or fail at once for a running app that is broken."""
        one = self.document.apps.get(app)
        if one is not None and one.running and app in self.broken:
            return fail(WorkerError(f"{app} exited with status 1", log=("boom",)))
        return succeed(None)

    def retry(self, app: str) -> None:
        self.retried.append(app)

    def restart(self, app: str, candidate: App | None = None) -> Deferred[None]:
        self.restarted.append(app)
        self.candidates.append(candidate)
        if candidate is not None and candidate.cwd in self.bad_directories:
            return fail(WorkerError(f"{app} exited with status 1", log=("bad release",)))
        return self.settled(app)

    def deaths(self, app: str) -> DeathList:
        """Return an empty list."""
        assert app in self.document.apps
        return DeathList()

    def status(self, app: str) -> AppStatus:
        """Return the status of an app whose workers have all started."""
        one = self.document.apps[app]
        state = "errored" if app in self.broken else "online"
        count = one.worker_count() if one.running else 0
        return AppStatus(
            name=app,
            state=state if one.running else "stopped",
            running=one.running,
            wanted=one.worker_count(),
            port=one.port,
            user=one.user or "",
            cwd=one.cwd,
            release=one.release or "",
            workers=tuple(self._worker(number, one, state) for number in range(count)),
        )

    @staticmethod
    def _worker(number: int, app: App, state: str) -> WorkerStatus:
        return WorkerStatus(instance=number, pid=app.port * 10 + number, state=state)

    def find(self, name: str) -> MemoryApp:
        """Return the fake app with this name.

        :raises NotFoundError: there is no such app.
        """
        if name not in self.document.apps:
            raise NotFoundError(f"there is no app {name}")
        return MemoryApp(self, name)


@implementer(IApp)
class MemoryApp:
    """A fake running app, which delegates to its :class:`MemoryMonitor`."""

    def __init__(self, monitor: MemoryMonitor, name: str) -> None:
        self._monitor = monitor
        self._name = name

    def settled(self) -> Deferred[None]:
        return self._monitor.settled(self._name)

    def retry(self) -> None:
        self._monitor.retry(self._name)

    def run_now(self) -> None:
        """Do nothing: the app is always running."""

    async def send_signal(self, signal: Signals) -> None:
        """Accept any signal and do nothing."""

    def restart(
        self, candidate: App | None = None, _: Verification = Verification.SKIP
    ) -> Deferred[None]:
        return self._monitor.restart(self._name, candidate)

    def connect(self) -> None:
        """Return None: there are no processes."""

    def status(self) -> AppStatus:
        return self._monitor.status(self._name)

    def deaths(self) -> DeathList:
        return self._monitor.deaths(self._name)
