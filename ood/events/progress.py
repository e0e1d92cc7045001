"""Adds the progress of an operation's long tasks to the steps that it reports."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from ood.common.progress import ProgressMeter, observe_progress
from ood.model.deployment.release import OnStep, Step, TaskProgress

SAMPLE_SECONDS = 1.0
"""Interval between reports; shorter tasks aren't worth showing."""
RATE_SAMPLES = 30
"""Samples from which the time left is estimated: enough to even out a disk's bursts."""


@contextmanager
def reporting_tasks(
    clock: IReactorTime, report: OnStep, *, as_steps: bool = False
) -> Iterator[OnStep]:
    """Periodically report the progress of long tasks in a block, with its current step.

    Tasks register through :func:`~ood.common.progress.track_progress`.

    The block reports its steps to the function that is yielded.

    :param as_steps: make each task a step, for work that reports none.
    """
    sampler = _Sampler(clock, report, as_steps=as_steps)
    try:
        with observe_progress(sampler.watching):
            yield sampler.take
    finally:
        sampler.close()


class _Gauge:
    """Reads a meter, and estimates the time left from its recent rate."""

    def __init__(self, meter: ProgressMeter) -> None:
        self._meter = meter
        self._samples: deque[tuple[float, int, int]] = deque(maxlen=RATE_SAMPLES)

    def read(self, now: float) -> TaskProgress:
        meter = self._meter
        if meter.poll is not None:
            with suppress(OSError):
                meter.bytes = meter.poll()
        size, files = meter.bytes, meter.files
        self._samples.append((now, size, files))
        then, size_then, files_then = self._samples[0]
        # An estimate that has been exceeded says nothing about the rest.
        total_bytes = meter.total_bytes if size <= meter.total_bytes else 0
        total_files = meter.total_files if files <= meter.total_files else 0
        if total_bytes:
            gained, left = size - size_then, total_bytes - size
        else:
            gained, left = files - files_then, total_files - files
        return TaskProgress(
            task=meter.task,
            bytes=size,
            total_bytes=total_bytes,
            files=files,
            total_files=total_files,
            left_ms=round(1000 * (now - then) * left / gained) if min(gained, left) > 0 else None,
        )


class _Sampler:
    def __init__(self, clock: IReactorTime, report: OnStep, *, as_steps: bool) -> None:
        self._clock, self._report, self._as_steps = clock, report, as_steps
        self._began = clock.seconds()
        self._step = ""
        self._gauges: list[_Gauge] = []
        self._timer: IDelayedCall | None = None
        self._is_showing = self._is_closed = False

    def take(self, step: Step) -> None:
        if step.step:
            self._step = step.step
            self._began = self._clock.seconds() - step.elapsed_ms / 1000
        self._report(step)

    @contextmanager
    def watching(self, meter: ProgressMeter) -> Iterator[None]:
        gauge = _Gauge(meter)
        self._gauges.append(gauge)
        if not self._is_closed:  # background work outlives the operation that started it
            if self._as_steps and len(self._gauges) == 1:
                self._step = meter.task
                self._report(Step(step=self._step, elapsed_ms=self._elapsed_ms()))
            self._timer = self._timer or self._clock.callLater(SAMPLE_SECONDS, self._tick)
        try:
            yield
        finally:
            self._gauges.remove(gauge)
            if not self._gauges:
                self._stop_timer()
                if self._is_showing and not self._is_closed:
                    self._send()

    def close(self) -> None:
        self._is_closed = True
        self._stop_timer()

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _tick(self) -> None:
        self._timer = self._clock.callLater(SAMPLE_SECONDS, self._tick)
        self._send()

    def _send(self) -> None:
        tasks = tuple(gauge.read(self._clock.seconds()) for gauge in self._gauges)
        self._is_showing = bool(tasks)
        self._report(Step(step=self._step, elapsed_ms=self._elapsed_ms(), tasks=tasks))

    def _elapsed_ms(self) -> int:
        return round((self._clock.seconds() - self._began) * 1000)
