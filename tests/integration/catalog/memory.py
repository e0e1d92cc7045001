"""Measures the memory of an app's processes, including those that install it."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress

import psutil

SAMPLE_SECONDS = 0.5

Processes = Callable[[], Iterable[psutil.Process]]


def used_bytes(processes: Iterable[psutil.Process]) -> int:
    """Return their anonymous memory, which the kernel can't drop as it does cached files."""
    total = 0
    for process in processes:
        with suppress(psutil.Error):
            memory = process.memory_info()
            total += memory.rss - memory.shared
    return total


@contextmanager
def peak_of(processes: Processes, record: Callable[[int], None]) -> Iterator[None]:
    """Record the most memory that these processes used at once during the block."""
    ended = threading.Event()

    def watch() -> None:
        peak = 0
        while not ended.wait(SAMPLE_SECONDS):
            peak = max(peak, used_bytes(processes()))
        record(peak)

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        yield
    finally:
        ended.set()
        watcher.join()
