"""A rolling restart: the first new worker is watched, then the others start together.

A new worker answers before the old one drains, unless the two can't run side by side.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from shlex import quote
from typing import Any

from twisted.internet.defer import Deferred, DeferredList
from twisted.python.failure import Failure

from ood.errors import OodError, WorkerError
from ood.model.document import App
from ood.procmon.baseapp import needs_new_workers, with_limits
from ood.procmon.core.restart import LOOP_SECONDS
from ood.procmon.crashes.record import Death
from ood.procmon.rolling.trust import SETTLE_FIRST_SECONDS
from ood.procmon.system.machine import ONE_MORE, Headroom, headroom
from ood.procmon.workers.launcher import Launcher
from ood.procmon.workers.slot import Slot
from ood.procmon.workers.worker import Worker, WorkerOwner

SETTLE_SECONDS_MAX = 10.0
"""Longest time that a new worker is watched, whatever minUptime is."""
OLD_GONE_SECONDS = 5.0
"""How long a draining worker counts towards the limits of new ones. Its last requests may take
until ``killTimeout``, but need few resources.
"""
LOOK_AGAIN_SECONDS = 0.25
"""Interval between checks whether that time has passed."""
START_SLACK_SECONDS = 5.0
"""Additional time to wait for a start after listenTimeout, because the worker itself gives up
first.
"""
SHUT_OUT = ("address-in-use", "locked")
"""Causes of deaths that may be due to the old worker, which holds an exclusive resource."""


def start_seconds(app: App) -> float:
    """Return the timeout of a start."""
    return (app.listen_timeout + app.health_timeout) / 1000 + START_SLACK_SECONDS


class Restart:
    """One rolling restart: all workers run ``target`` afterwards, or their previous settings.

    :param slots: the app's slots, which may change during the restart.
    :param trusted: whether workers have served well with ``target``, and needn't be watched.
    :ivar coming: new workers that don't serve yet.
    """

    def __init__(
        self, launcher: Launcher, slots: Mapping[int, Slot], target: App, *, trusted: bool
    ) -> None:
        self._app = launcher.app
        self._clock = launcher.app.context.clock
        self._launcher = launcher
        self._slots = slots
        self._target = target
        self._trusted = trusted
        self._last_old = launcher.serial
        # If old workers kept dying as well, the new settings aren't to blame for a later death.
        dying = any(slot.history.young or slot.history.short for slot in slots.values())
        self._soon_seconds = self._app.settings.min_uptime / 1000 if dying else LOOP_SECONDS
        self._done: dict[Slot, tuple[Worker | None, App]] = {}  # with the previous settings
        self._draining: dict[Worker, float] = {}
        self._stopped: WorkerError | None = None
        self._phase = ""
        self.coming: list[Replacement] = []

    async def run(self) -> list[App]:
        """Replace all workers; return all settings that have proven good, ``target`` last.

        :raises OodError: it failed; the previous settings are restored as far as possible.
        """
        self._phase = "begun"
        try:
            await self._replace_all()
        except OodError:
            await self._put_back()
            raise
        return [*(before for _, before in self._done.values()), self._target]

    async def run_one(self, slot: Slot) -> None:
        """Replace one worker, without events."""
        await self._replace(slot, self._target, 0)
        await self._until(lambda: not self._going())

    def stop(self, why: str) -> None:
        """Stop new workers that don't serve yet, and start no others."""
        self._stopped = WorkerError(f"{self._app.name}: {why}")
        for new in list(self.coming):
            new.drop(why)

    # -- the order

    async def _replace_all(self) -> None:
        left = self._left()
        if left and self._settle_seconds(SETTLE_FIRST_SECONDS):
            await self._replace_next(left[0], SETTLE_FIRST_SECONDS)
            left = self._left()
        before = {slot: self._runs(slot) for slot in left}
        doing = f"replacing {len(left)} workers"

        def served(slot: Slot) -> None:
            self._done[slot] = slot.worker, before[slot]
            if self._left():
                self._tell(doing)

        targets = dict.fromkeys(left, self._target)
        await self._together(targets, self._settle_seconds(), doing, served)
        # Workers that can't overlap or failed beside others, and those started meanwhile.
        while left := self._left():
            self._check()
            await self._replace_next(left[0])
        self._tell("waiting for old workers to finish" if self._going() else "")
        await self._until(lambda: not self._going())
        if (error := self._lost()) is not None:
            raise error

    async def _replace_next(self, slot: Slot, least_seconds: float = 0) -> None:
        before = self._runs(slot)
        await self._replace(slot, self._target, self._settle_seconds(least_seconds))
        self._done[slot] = slot.worker, before

    async def _together(
        self,
        targets: Mapping[Slot, App],
        seconds: float,
        doing: str,
        served: Callable[[Slot], None],
    ) -> None:
        """Replace several workers at once, if there are resources; skip those that fail."""
        if len(targets) < 2 or not all(map(self._app.overlaps, targets.values())):
            return
        room = self._headroom()
        if room.extra < 2:
            return
        self._tell(doing)
        failed: list[OodError] = []  # then no others start: the cause may be their number

        def over() -> bool:
            return bool(failed) or self._obstacle() is not None

        async def replace(slot: Slot, target: App) -> None:
            await self._until(lambda: over() or self._has_room(room))
            if over():
                return
            try:
                if self._has(slot):
                    new = Replacement(self._launcher, slot.instance, target)
                    await self._beside(slot, new, seconds, quiet=True)
            except OodError as error:
                failed.append(error)
            else:
                served(slot)

        work: list[Deferred[Any]] = [
            Deferred.fromCoroutine(replace(*one)) for one in targets.items()
        ]
        for _, result in await DeferredList(work, consumeErrors=True):
            if isinstance(result, Failure):  # it was cancelled
                result.raiseException()
        self._check()
        if failed:
            self._app.remark("going on with one worker at a time")

    async def _put_back(self) -> None:
        """Restore the previous settings of replaced workers."""

        def differs(slot: Slot, old: App) -> bool:
            new = slot.worker
            return self._has(slot) and (new is None or needs_new_workers(new.settings, old))

        done, self._done = self._done, {}
        back = {
            slot: with_limits(before, self._app.settings)
            for slot, (_, before) in done.items()
            if differs(slot, before)
        }
        await self._together(back, 0, f"putting {len(back)} workers back", lambda _: None)
        for slot, old in back.items():
            try:
                if differs(slot, old):
                    await self._replace(slot, old, 0)
            except OodError as error:
                slot.proven = old
                self._app.remark(f"worker {slot.instance} could not be restored: {error.message}")

    # -- one worker

    async def _replace(self, slot: Slot, target: App, seconds: float) -> None:
        """Put a new worker into ``slot``, once there are resources for one.

        If it dies because the old worker holds an exclusive resource, the old one is stopped first.

        :param seconds: how long the worker has to stay up, if possible before it gets requests.
        :raises OodError: that failed; the old worker serves, or another one with its settings.
        """
        app = self._app
        await self._until(lambda: self._has_room(ONE_MORE))
        if not app.overlaps(target):
            await self._in_turn(slot, target, seconds)
            return
        new = Replacement(self._launcher, slot.instance, target)
        try:
            await self._beside(slot, new, seconds)
            return
        except OodError:
            if target.overlap is not None or not (new.shut_out and slot.is_online):
                raise
        app.remark(
            "the new worker needs something that the old one has locked; stopping the old "
            "one first, while requests wait"
        )
        app.exclusive = True
        try:
            await self._in_turn(slot, target, seconds)
        except OodError:
            app.exclusive = False
            raise
        app.remark("this worked, so future restarts will do the same (overlap false)")
        app.context.found_exclusive(app.name)

    async def _beside(
        self, slot: Slot, new: Replacement, seconds: float, *, quiet: bool = False
    ) -> None:
        """Drain the old worker once the new one has stayed up."""
        fresh = await self._start(new, seconds, quiet=quiet)
        old = slot.worker
        if old is not None:  # before others notice that the new one serves, and check for resources
            self._draining[old] = self._clock.seconds() + OLD_GONE_SECONDS
        if self._put(slot, fresh) and old is not None:
            old.stop(drain=True)

    async def _in_turn(self, slot: Slot, target: App, seconds: float) -> None:
        """Stop the old worker before starting the new one; requests wait meanwhile.

        If the new one dies within ``seconds``, the previous settings are restored.
        """
        app, before = self._app, slot.proven or target
        with app.pool.patience(self._stop_seconds() + start_seconds(target)):
            self._tell(f"stopping the old worker {slot.instance}")
            await self._empty(slot, drain=True)
            try:
                fresh = await self._start(Replacement(self._launcher, slot.instance, target), 0)
            except BaseException:
                await self._fill(slot)
                raise
        if not self._put(slot, fresh):
            return
        if seconds:
            self._tell(f"watching worker {slot.instance} for {seconds:g} s")
        if await self._until(lambda: slot.worker is not fresh, seconds) and self._has(slot):
            error = self._died_soon(fresh, math.inf)
            if needs_new_workers(before, target):
                await self._empty(slot, drain=False)
                slot.proven = before
                await self._fill(slot)
            if error is not None:
                raise error

    async def _start(self, new: Replacement, seconds: float, *, quiet: bool = False) -> Worker:
        """Start a new worker; return it when it has responded for ``seconds``.

        :raises OodError: it failed, and is stopped.
        """

        def failed() -> bool:
            return new.worker is None or self._obstacle() is not None

        self._check()
        self.coming.append(new)
        try:
            new.start()
            if not quiet:
                self._tell(f"starting worker {new.instance}")
            # The worker's own limits end a start before this does.
            await self._until(lambda: new.is_online or failed(), start_seconds(new.settings))
            if seconds and new.is_online:
                if not quiet:
                    self._tell(f"watching worker {new.instance} for {seconds:g} s")
                await self._until(failed, seconds)
            self._check()
            return new.take()
        except BaseException:
            new.drop("the restart was interrupted")
            raise
        finally:
            self.coming.remove(new)

    def _put(self, slot: Slot, fresh: Worker) -> bool:
        """Put the new worker into its slot; return False if the slot no longer exists."""
        if self._has(slot):
            slot.put(fresh)
            return True
        fresh.stop(drain=True)
        return False

    async def _empty(self, slot: Slot, *, drain: bool) -> None:
        """Stop the worker in ``slot``, and wait until all its processes have exited."""
        old = slot.vacate()
        if old is not None:
            old.stop(drain=drain)
            await self._until(lambda: old not in self._launcher.workers, self._stop_seconds())

    async def _fill(self, slot: Slot) -> None:
        """Start a worker with the slot's previous settings; wait until it responds or dies."""
        slot.fill()
        seconds = start_seconds(slot.settings())
        await self._until(lambda: slot.is_online or slot.worker is None, seconds)

    async def _until(self, true: Callable[[], bool], seconds: float = math.inf) -> bool:
        """Wait for a condition; one without a timeout may also depend on time."""
        pause = LOOK_AGAIN_SECONDS if seconds == math.inf else None
        return await self._app.changes.until(true, self._clock.seconds() + seconds, pause)

    # -- progress

    def _tell(self, doing: str) -> None:
        if self._phase:
            done, workers = sum(map(self._has, self._done)), len(self._slots)
            how_far = "" if self._phase == "begun" else f": {done} of {workers} done"
            text = f"{self._app.name} is being restarted{how_far}{f', {doing}' if doing else ''}"
            data = {"done": done, "workers": workers, "reason": "", "doing": doing}
            self._app.publish("restart", text, phase=self._phase, **data)
            self._phase = "progress"

    def _has(self, slot: Slot) -> bool:
        """Whether the app still has this slot: it may be stopped or scaled meanwhile."""
        return self._slots.get(slot.instance) is slot

    def _runs(self, slot: Slot) -> App:
        return slot.proven or self._app.settings

    def _left(self) -> list[Slot]:
        """Return the slots that still need a new worker."""
        slots = (slot for _, slot in sorted(self._slots.items()) if slot not in self._done)
        return [slot for slot in slots if self._is_old(slot)]

    def _is_old(self, slot: Slot) -> bool:
        worker = slot.worker if slot.is_online else None
        if worker is None or worker.serial <= self._last_old:
            return True
        return needs_new_workers(worker.settings, self._target)  # it replaced one that died

    # -- failures

    def _obstacle(self) -> WorkerError | None:
        """Return the error if no other worker may start."""
        return self._stopped or self._lost()

    def _check(self) -> None:
        if (error := self._obstacle()) is not None:
            raise error

    def _lost(self) -> WorkerError | None:
        """Return the error if a new worker that served has died."""
        for slot, (new, _) in self._done.items():
            if self._has(slot) and new is not None and slot.worker is not new:
                error = self._died_soon(new, self._soon_seconds)
                if error is not None:
                    return error
        return None

    def _died_soon(self, worker: Worker, seconds: float) -> WorkerError | None:
        """Return the error if a new worker died within ``seconds`` of its start."""
        name, deaths = self._app.name, self._app.crashes.listed().deaths
        death = next((one for one in deaths if one.pid == worker.pid), None)
        if death is None or death.uptime_ms > seconds * 1000:
            return None
        message = f"{name}: the new worker {death.instance} {death.reason} soon after it started"
        return WorkerError(message, f"see: ood why {quote(name)}", death.log)

    # -- timing and resources

    def _settle_seconds(self, least: float = 0) -> float:
        """Return how long to watch a new worker; nothing is at risk if no old one is serving."""
        if self._trusted or not any(slot.is_online for slot in self._slots.values()):
            return 0
        return min(max(self._app.settings.min_uptime / 1000, least), SETTLE_SECONDS_MAX)

    def _stop_seconds(self) -> float:
        """Return how long draining and stopping a worker may take."""
        return 2 * self._app.settings.kill_timeout / 1000 + OLD_GONE_SECONDS

    def _headroom(self) -> Headroom:
        context = self._app.context
        workers = [slot.worker for slot in self._slots.values() if slot.is_online]
        used = (context.resources.usage(one.pid).memory_bytes for one in workers if one)
        return headroom(context.machine(), max(used, default=0))

    def _has_room(self, room: Headroom) -> bool:
        starting = sum(not new.is_online for new in self.coming)
        return starting < room.starting and len(self.coming) + self._going() < room.extra

    def _going(self) -> int:
        """Return the number of old workers that still count towards the limits of new ones."""
        now, workers = self._clock.seconds(), self._launcher.workers
        return sum(one in workers and now < until for one, until in self._draining.items())


class Replacement(WorkerOwner):
    """Owns a new worker, which gets no requests until it takes an old one's place.

    :ivar worker: None after its end, or once it was taken.
    :ivar shut_out: whether it died because the old worker holds an exclusive resource.
    """

    def __init__(self, launcher: Launcher, instance: int, settings: App) -> None:
        self._app = launcher.app
        self._launcher = launcher
        self._failure: WorkerError | None = None
        self.instance = instance
        self.settings = settings
        self.worker: Worker | None = None
        self.shut_out = False

    @property
    def is_online(self) -> bool:
        return self.worker is not None and self.worker.state == "online"

    def start(self) -> None:
        self.worker = self._launcher.launch(self.instance, self.settings, self, held=True)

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

    def failed(self, worker: Worker, death: Death) -> None:
        self.worker = None
        self.shut_out = self._app.note(death).cause in SHUT_OUT
        self._failure = self._app.error(death, was_online=worker.was_online)
        self._app.remark(self._failure.message)

    def unfit(self) -> None:
        self.worker = None
        try:
            self.start()
        except WorkerError as error:
            self._failure = error
