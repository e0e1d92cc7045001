"""Decides who is taking the last of a disk. Each amount is either in bytes or in inodes."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Container, Mapping, Sequence
from typing import NamedTuple

RESERVE_SHARE, RESERVE_SHARE_MAX = 0.025, 0.1
"""The reserve's usual share of a disk, and its largest share of a small one."""
WATCHED_RESERVES = 2.0
"""With less left, growth is measured, so that its cause is known when the reserve is reached."""
ROOM_RESERVES = 1.5
"""With this much left, a stopped app may run again."""
STEP_SHARE, STEP_RESERVES_MIN = 1 / 6, 1 / 32
"""A step, the loss between two measurements: this share of what is left, but not a trifle."""
RISE_SECONDS = 2.0
"""Time for which a little space must stay free to count: rewriting a file frees some briefly."""
REACTION_SECONDS = 0.25
"""Time that a busy service may need to notice a writer and pause it."""
MEASURING_SECONDS = 3.0
"""Time that the measurements for a verdict take."""
CHECK_SECONDS_MIN, CHECK_SECONDS_MAX = 0.02, 10.0
"""Intervals between readings of a disk, close to the reserve and far from it."""
CAUSE_SHARE = 0.25
"""Share of a loss that makes a writer one of its causes."""
TAKEN_SHARE, TAKEN_RESERVES_MIN = 0.5, 1 / 8
"""A culprit has taken this share of what is left, and more than a small writer does."""
RUNAWAY_RESERVES = 0.75
"""A writer that can be paused is dealt with before this little is left."""
STEPS_MIN = 2
"""Steps in a row in which an app must grow to be stopped: one may be a single upload."""
RESTART_SECONDS = (30.0, 300.0, 1800.0, 3600.0)
"""Least time for which an app stays stopped, by the number of times it has filled a disk lately."""


class Scale(NamedTuple):
    """The bounds of the reserve for one resource, and the fastest loss to expect."""

    least: int
    most: int
    per_second: int


SCALES = Scale(64 << 20, 512 << 20, 3 << 30), Scale(5000, 25_000, 200_000)
BYTES, INODES = 0, 1
"""Indexes of a disk's resources."""


class Room(NamedTuple):
    """What is left of one resource. Without a limit, the total is 0."""

    free: int
    total: int
    scale: Scale

    @property
    def reserve(self) -> float:
        """The amount that no app may take."""
        usual = min(max(self.total * RESERVE_SHARE, self.scale.least), self.scale.most)
        return min(usual, self.total * RESERVE_SHARE_MAX)

    @property
    def least_step(self) -> float:
        return self.reserve * STEP_RESERVES_MIN

    @property
    def spare(self) -> float:
        """The amount that may be lost before growth is measured; negative while it is."""
        return self.free - self.reserve * WATCHED_RESERVES

    @property
    def check_seconds(self) -> float:
        """The time until the next reading, which no writer can outrun."""
        seconds = self.spare / self.scale.per_second if self.total else math.inf
        return min(max(seconds, CHECK_SECONDS_MIN), CHECK_SECONDS_MAX)


class Loss(NamedTuple):
    """A step that a disk has lost, and the room after it."""

    amount: float
    per_second: float
    room: Room

    @property
    def is_urgent(self) -> bool:
        """Whether the disk would be full before a verdict, unless the writer is paused."""
        is_near = self.per_second * REACTION_SECONDS > self.room.spare
        return is_near and self.per_second * MEASURING_SECONDS > self.room.free

    def goes_on(self, amount: float, seconds: float) -> bool:
        """Whether a further loss of ``amount`` in ``seconds`` shows that a pause was no help."""
        return amount >= self.per_second * seconds / 2


class Gauge:
    """Turns readings of a disk into steps of net loss. Only a new low counts.

    :ivar next_step: the free amount below which the next step is lost.
    """

    def __init__(self) -> None:
        self.next_step = -math.inf
        self._mark = -math.inf
        self._low, self._low_since = math.inf, -math.inf
        self._halfway = (0.0, 0)  # the last reading in the first half of the step

    def read(self, now: float, room: Room) -> Loss | None:
        loss = None
        self._low = min(self._low, room.free)
        if room.free < self.next_step:
            then, free = self._halfway
            loss = Loss(self._mark - room.free, (free - room.free) / max(now - then, 1e-3), room)
            self._set_mark(room.free, room)
        elif room.free > self._mark + room.reserve:
            self._set_mark(room.free, room)
        if now - self._low_since >= RISE_SECONDS:
            self._set_mark(max(self._mark, self._low), room)
            self._low, self._low_since = room.free, now
        if room.free >= (self._mark + self.next_step) / 2:
            self._halfway = now, room.free
        return loss

    def _set_mark(self, mark: float, room: Room) -> None:
        self._mark = mark
        self.next_step = mark - max(mark * STEP_SHARE, room.least_step)


class Writer(NamedTuple):
    """Either an app's workers, or its one-off processes: commands, transfers, builds and jobs."""

    app: str
    is_one_off: bool


def suspects(loss: Loss, written: Mapping[Writer, float], seconds: float) -> list[Writer]:
    """Return the writers to pause for an urgent loss, in the order in which to try them.

    :param written: upper bounds on what each has added in the last ``seconds``.
    """

    def share(writer: Writer) -> float:
        expected = loss.per_second * seconds
        # No visitor waits for a one-off process, and it may have only just begun.
        return written[writer] / (min(loss.amount, expected) if writer.is_one_off else expected)

    def misfit(writer: Writer) -> float:
        is_estimate = loss.room.scale is SCALES[INODES]  # then the busiest is the likeliest
        return -share(writer) if is_estimate else abs(math.log(share(writer)))

    found = [writer for writer in written if share(writer) >= CAUSE_SHARE]
    return sorted(found, key=lambda writer: (not writer.is_one_off, misfit(writer)))


class Measurement(NamedTuple):
    """The state of a disk after a step, and what has happened since the last measurement.

    :ivar sizes: of the files that belong to each suspected app.
    :ivar written: upper bounds on what each running writer has added.
    :ivar finished: the apps with a one-off process that has ended, whose writes are unknown.
    :ivar proven: the writers with whose pause the loss has ended.
    """

    room: Room
    sizes: Mapping[str, int]
    written: Mapping[Writer, float]
    finished: Container[str] = ()
    proven: Container[Writer] = ()

    def cause(self, app: str, growth: int) -> Writer | None:
        """Return the writer that has made an app's files grow; None if that is unknown."""
        one_off, workers = Writer(app, True), Writer(app, False)
        able = [one for one in (one_off, workers) if self.written.get(one, 0) >= growth / 2]
        if proven := [writer for writer in able if writer in self.proven]:
            return proven[0]
        return one_off if app in self.finished else next(iter(able), None)


class Blame:
    """Adds up the net growth of each writer while a disk is nearly full.

    :ivar taken: that growth.
    """

    def __init__(self) -> None:
        self.taken: Counter[Writer] = Counter()
        self._steps: Counter[Writer] = Counter()
        self._free = 0
        self._sizes: dict[str, int] = {}

    def forget_size(self, app: str) -> None:
        """Don't compare an app's next size with its last one."""
        self._sizes.pop(app, None)

    def culprits(self, measured: Measurement) -> list[Writer]:
        """Record a measurement; return the writers to end."""
        room, steps = measured.room, Counter[Writer]()
        lost = max(self._free - room.free, room.least_step)
        for app, size in measured.sizes.items():
            growth = size - self._sizes.get(app, size)
            if growth < 0:
                self.taken -= Counter({Writer(app, kind): -growth for kind in (True, False)})
            elif growth >= lost * CAUSE_SHARE and (writer := measured.cause(app, growth)):
                self.taken[writer] += growth
                steps[writer] = self._steps[writer] + 1
        if steps or abs(self._free - room.free) >= room.least_step:
            self._steps = steps
        self._free, self._sizes = room.free, dict(measured.sizes)
        much = max(room.free * TAKEN_SHARE, room.reserve * TAKEN_RESERVES_MIN)
        return [
            writer
            for writer, count in steps.items()
            if room.free < room.reserve and self.taken[writer] >= much
            if writer.is_one_off or count >= STEPS_MIN
        ]


def is_runaway(loss: Loss, growths: Sequence[int]) -> bool:
    """Whether one open file is about to take the rest, given its growth in the last steps.

    No pause interrupts a single huge write, so this can't wait for a measurement.
    """
    room, steps = loss.room, len(growths)
    is_cause = steps >= STEPS_MIN and growths[-1] >= loss.amount / 2
    is_late = loss.is_urgent and room.free < room.reserve * RUNAWAY_RESERVES
    return is_late and is_cause and sum(growths) >= room.reserve


def may_restart(rooms: tuple[Room, ...], stops: int, stopped_seconds: float) -> bool:
    """Whether to start an app again that has been stopped ``stops`` times lately."""
    has_room = all(room.free >= room.reserve * ROOM_RESERVES for room in rooms)
    return has_room and stopped_seconds >= RESTART_SECONDS[min(stops, len(RESTART_SECONDS)) - 1]
