"""Count this process's descriptors, allowing for those that a background thread closes later."""

from __future__ import annotations

import os

from ood.net import closing


def all_closed() -> None:
    """Wait until all pending closes are done."""
    closing._closer._waiting.join()


def open_descriptors() -> int:
    """Return the number of open descriptors after :func:`all_closed`."""
    all_closed()
    return len(os.listdir("/proc/self/fd"))
