"""Run ``twistd`` and count the function calls in each reactor iteration.

python turncounter.py FILE [twistd's arguments]

FILE gets the highest count of any iteration, and that iteration's most frequent functions.
Counting starts with the first SIGUSR2, and each further one resets it. Periodic work
counts as an iteration of its own, because chance decides which one it joins.
"""

from __future__ import annotations

import json
import signal
import sys
from collections import Counter
from pathlib import Path
from types import FrameType
from typing import Any

from twisted.internet import reactor as installed
from twisted.scripts import twistd

from ood.common.clock import PeriodicCall
from ood.problems.service import ProblemService

NAMED_MAX = 12
PERIODIC = (PeriodicCall.call_now.__code__, ProblemService.refresh.__code__)
"""A request for the problems runs their periodic check early."""
reactor: Any = installed


class CountingPoller:
    """Wraps the reactor's poller; the work between two polls is one iteration."""

    def __init__(self, poller: Any, file: Path) -> None:
        self._poller = poller
        self._file = file
        self._calls: Counter[object] = Counter()
        self._most = 0
        self._outer: list[Counter[object]] = []
        self._counts = False

    def __getattr__(self, name: str) -> Any:
        return getattr(self._poller, name)

    def begin(self) -> None:
        """Reset the count and start counting with the next iteration."""
        self._counts, self._most = True, 0
        self._file.write_text(json.dumps({"calls": 0, "functions": []}))

    def poll(self, *arguments: Any) -> Any:
        """Finish counting one iteration, poll, and start counting the next."""
        sys.setprofile(None)
        self._record()
        events = self._poller.poll(*arguments)
        if self._counts:
            sys.setprofile(self._count)
        return events

    def _record(self) -> None:
        calls = self._calls.total()
        if calls > self._most:
            self._most = calls
            common = self._calls.most_common(NAMED_MAX)
            functions = [f"{count} {name}" for name, count in common]
            self._file.write_text(json.dumps({"calls": calls, "functions": functions}))
        self._calls.clear()

    def _count(self, frame: FrameType, event: str, called: object) -> None:
        periodic = frame.f_code in PERIODIC
        if periodic and event == "call":
            self._outer.append(self._calls)
            self._calls = Counter()
        elif periodic and event == "return":
            self._record()
            self._calls = self._outer.pop()
        elif event == "call":
            self._calls[frame.f_code.co_name] += 1
        elif event == "c_call":
            self._calls[getattr(called, "__qualname__", "")] += 1


def main() -> None:
    counting = reactor._poller = CountingPoller(reactor._poller, Path(sys.argv.pop(1)))
    signal.signal(signal.SIGUSR2, lambda _number, _frame: counting.begin())
    twistd.run()


if __name__ == "__main__":
    main()
