"""The record of a run of random commands, for the message of its failure."""

from __future__ import annotations

import shlex
from collections import Counter, deque
from collections.abc import Sequence

RESULT_CHARACTERS = 700
"""Longer results lose their middle."""


class Transcript:
    """The commands of one seed.

    :param shown: number of recent lines to keep; by default all.
    :ivar counts: how often each command was given.
    """

    def __init__(self, seed: int, shown: int | None = None) -> None:
        self.seed = seed
        self.counts: Counter[str] = Counter()
        self._lines: deque[str] = deque(maxlen=shown)

    def note(self, text: str) -> None:
        self._lines.append(text)

    def command(self, arguments: Sequence[str], result: str = "") -> None:
        self.counts[arguments[0]] += 1
        if len(result) > RESULT_CHARACTERS:
            half = RESULT_CHARACTERS // 2
            result = f"{result[:half]} ... {result[-half:]}"
        self.note(f"  ood {shlex.join(arguments)}" + (f"\n      {result}" if result else ""))

    def failure(self, reason: object) -> str:
        return "\n".join([f"seed {self.seed}: {reason}", "commands:", *self._lines])


def tally(counts: Counter[str]) -> str:
    return ", ".join(f"{count} {name}" for name, count in counts.most_common())
