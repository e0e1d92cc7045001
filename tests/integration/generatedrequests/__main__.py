"""Send generated requests through a whole service for a given time.

python -m tests.integration.generatedrequests --seconds 3600 [--seed N] [--first VISIT]
"""

from __future__ import annotations

import argparse
import random
import time
from collections.abc import Iterator
from itertools import count

from tests.integration.generatedrequests.trial import Trial
from tests.support.ood import RunningOod


def visits(first: int, seconds: float) -> Iterator[int]:
    """Yield visit numbers until the time is up."""
    end = time.monotonic() + seconds
    for number in count(first):
        if time.monotonic() > end:
            return
        yield number


def main() -> None:
    """Run the trial and print how many requests were answered."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=3600)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    parser.add_argument("--first", type=int, default=0, help="the visit to begin with")
    options = parser.parse_args()
    print(f"seed {options.seed}", flush=True)
    answered = Trial(RunningOod(), options.seed).run(visits(options.first, options.seconds))
    print(f"{answered} requests were answered")


if __name__ == "__main__":
    main()
