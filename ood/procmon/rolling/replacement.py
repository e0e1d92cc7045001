"""New workers that run beside the ones they are to replace."""

from __future__ import annotations

from ood.errors import WorkerError
from ood.model.document import App
from ood.procmon.crashes.record import WorkerDeath
from ood.procmon.workers.launcher import Launcher
from ood.procmon.workers.worker import Worker, WorkerOwner


class ReplacementWorker(WorkerOwner):
    """Starts and holds a new worker, which gets no requests until it takes an old one's place.

    :param observed: whether its probation may end early.
    :ivar worker: None after its end, or once it was taken.
    :ivar death: how it died, if it did.
    :ivar was_online: whether it had responded before that.
    """

    def __init__(
        self, launcher: Launcher, instance: int, settings: App, *, observed: bool = False
    ) -> None:
        self._app = launcher.app
        self._launcher = launcher
        self._is_observed = observed
        self._failure: WorkerError | None = None
        self.instance = instance
        self.settings = settings
        self.worker: Worker | None = None
        self.death: WorkerDeath | None = None
        self.was_online = False

    @property
    def is_online(self) -> bool:
        return self.worker is not None and self.worker.state == "online"

    def start(self) -> None:
        self.worker = self._launcher.launch(
            self.instance, self.settings, self, held=True, observed=self._is_observed
        )

    def take(self) -> Worker:
        """Hand the worker over to the caller.

        :raises WorkerError: the worker doesn't respond, and has been stopped.
        """
        if self.worker is None or not self.is_online:
            self.drop("the new worker doesn't respond")
            raise self._failure or WorkerError(f"{self._app.name}: there is no new worker")
        worker, self.worker = self.worker, None
        return worker

    def drop(self, why: str) -> None:
        worker, self.worker = self.worker, None
        if worker is not None:
            self._failure = WorkerError(f"{self._app.name}: {why}")
            worker.stop(drain=True)
            self._app.changes.notify()

    def failed(self, worker: Worker, death: WorkerDeath) -> None:
        self.worker, self.death, self.was_online = None, death, worker.was_online
        self._app.record_death(death)
        self._failure = self._app.error_for(death, was_online=worker.was_online)
        self._app.log(self._failure.message)

    def retry_in_other_mode(self) -> None:
        self.worker = None
        try:
            self.start()
        except WorkerError as error:
            self._failure = error
