"""The long run, or the replay of one seed; see the package's docstring."""

from __future__ import annotations

import itertools
import math
import os
import sys
import time
from collections import Counter

from tests.integration.commands.transcript import Transcript, tally
from tests.integration.promises.playing import Player

SEEDS_A_RUN = 1000
"""Distance between the first seeds of long runs; an hour plays a few dozen."""
MONGODB_EVERY = 4
"""One in so many seeds of a long run has a site with MongoDB, if that is installed."""


def main(kind: type[Player]) -> int:
    seed = int(os.environ.get("OOD_PROMISES_SEED", "1"))
    seconds = os.environ.get("OOD_PROMISES_SECONDS")
    end = time.monotonic() + (float(seconds) if seconds else math.inf)
    counts: Counter[str] = Counter()
    summary = []
    for current in itertools.count(seed * SEEDS_A_RUN) if seconds else [seed]:
        if time.monotonic() > end:
            break
        if seconds and current % MONGODB_EVERY == 0 and not kind.cannot_play(-current):
            current = -current  # noqa: PLW2901
        if reason := kind.cannot_play(current):
            sys.exit(f"seed {current}: {reason}")
        transcript = Transcript(current)
        player = kind(transcript)
        for finding in player.play(lambda _: time.monotonic() < end):
            print(f"{finding.report}\n", flush=True)
            summary.append(f"seed {current}, {finding.step}: {finding.reason.splitlines()[0]}")
        counts += transcript.counts
        print(f"seed {current} played: {player.summary()}", flush=True)
    print(f"{len(summary)} broken promises in {counts.total()} commands ({tally(counts)})")
    print(*summary, sep="\n")
    return 1 if summary else 0
