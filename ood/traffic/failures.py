"""Counts the paths of failed requests, in bounded memory."""

from __future__ import annotations

import re
from collections import Counter
from urllib.parse import quote_from_bytes

from ood.model.monitoring.traffic import FailureKey

PATHS_KEPT = 50
"""Paths that remain when the rarest are dropped, which happens at twice this number."""
PATH_LENGTH_MAX = 200
"""Longer paths are cut."""

_PATH = re.compile(rb"(?:[A-Za-z]+://[^/?#]*)?([^?#;]*)")
_SCANNED = re.compile(
    r"/\.|\.(?:php\d?|aspx?|jsp|cgi|env|bak|sql|ini)\b|/(?:wp-|cgi-bin|phpmyadmin|actuator)"
    r"|%(?:00|2e|c0|ff)|%(?![0-9a-f]{2})|[<>'\"\\]|\$\{",
    re.IGNORECASE,
)
"""Paths that only scanners request: hidden files, other platforms' programs, injections."""
_UNASKED = re.compile(r"/(?:favicon|apple-touch-icon|robots\.txt|sitemap|ads\.txt)")
"""Files that browsers and crawlers request although no page names them."""
_PUNCTUATION = "!\"$%&'()*+,/:<=>@[\\]^`{|}"


def is_scanner_path(path: str) -> bool:
    """Whether only vulnerability scanners request a path, such as ``/.env`` or ``/wp-admin``."""
    return _SCANNED.search(path) is not None


def is_auto_requested(path: str) -> bool:
    """Whether browsers or crawlers request a path unprompted, such as ``/favicon.ico``."""
    return _UNASKED.match(path) is not None


def path_of(target: bytes) -> str:
    """Return a target's path as printable ASCII, without the parts that often contain secrets."""
    match = _PATH.match(target)
    assert match is not None
    return quote_from_bytes(match[1][:PATH_LENGTH_MAX], _PUNCTUATION)[:PATH_LENGTH_MAX] or "/"


class FailingPaths:
    """Counts failed requests by path and status, in bounded memory.

    Rare paths are dropped, so a count may be too low, but never too high.

    :ivar counts: since the last :meth:`take`.
    :ivar scanned: how many of all the counted requests came from scanners.
    """

    def __init__(self) -> None:
        self.counts: dict[FailureKey, int] = {}
        self.scanned = 0

    def count(self, target: bytes, status: int, times: int = 1) -> None:
        failed = (path_of(target), status)
        if is_scanner_path(failed[0]):
            self.scanned += times
        self.counts[failed] = self.counts.get(failed, 0) + times
        if len(self.counts) >= 2 * PATHS_KEPT:
            self.counts = dict(Counter(self.counts).most_common(PATHS_KEPT))

    def take(self) -> tuple[tuple[str, int, int], ...]:
        """Return path, status and count of each, and start again."""
        counts, self.counts = self.counts, {}
        return tuple((path, status, times) for (path, status), times in counts.items())
