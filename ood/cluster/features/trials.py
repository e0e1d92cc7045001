"""Candidates that run before a document contains them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from ood.common.background import Background
from ood.interfaces import IMembers, IStore
from ood.model.document import App
from ood.procmon.baseapp import needs_new_workers

TRIAL_SECONDS = 10.0
"""Time for which a trial continues after the last message of the machine that requested it."""
LOOK_SECONDS = 0.5
"""Interval of checks whether a document contains the candidate."""


@dataclass(eq=False)
class _Trial:
    """:ivar machine: the one that requested it.
    :ivar until: when it ends without another message.
    """

    candidate: App
    machine: str
    until: float


class Trials:
    """:param background: runs the checks.
    :param go_back: makes an app follow the document.
    """

    def __init__(
        self,
        members: IMembers,
        store: IStore,
        clock: IReactorTime,
        background: Background,
        go_back: Callable[[str], Awaitable[None]],
    ) -> None:
        self._members = members
        self._store = store
        self._clock = clock
        self._background = background
        self._go_back = go_back
        self._trials: dict[str, _Trial] = {}

    def begin(self, name: str, candidate: App, machine: str) -> None:
        """Start the trial of ``candidate``, requested by ``machine``."""
        trial = _Trial(candidate, machine, self._clock.seconds() + TRIAL_SECONDS)
        self._trials[name] = trial
        self._background.run(f"trying {name}", self._watch(name, trial))

    def hear(self, name: str, machine: str) -> None:
        trial = self._trials.get(name)
        if trial is not None and trial.machine == machine:
            trial.until = self._clock.seconds() + TRIAL_SECONDS

    def end(self, name: str) -> None:
        """End a trial, because another command decides what the app runs."""
        self._trials.pop(name, None)

    async def _watch(self, name: str, trial: _Trial) -> None:
        while self._trials.get(name) is trial:
            if self._is_named(name, trial.candidate):
                self.end(name)
            elif self._is_left(trial):
                self.end(name)
                await self._go_back(name)
            else:
                await deferLater(self._clock, LOOK_SECONDS)

    def _is_named(self, name: str, candidate: App) -> bool:
        app = self._store.document.apps.get(name)
        return app is None or not needs_new_workers(app, candidate)

    def _is_left(self, trial: _Trial) -> bool:
        """Whether the machine that requested a trial is gone."""
        answering = self._members.answering
        gone = self._members.me in answering and trial.machine not in answering
        return gone or self._clock.seconds() > trial.until
