"""Finds the scripts and style sheets that a page loads."""

from __future__ import annotations

import re
from urllib.parse import urljoin

FILES_MAX = 4
"""Maximum number of a page's scripts, and of its style sheets, to request while the user waits."""

_COMMENT = re.compile(r"<!--(?:.*?-->|.*)", re.DOTALL)
_PATH = r"""["']?((?!//)[\w./@~+-]{1,200})(?=[?"'\s>])"""
"""An attribute value that is a path on the same origin."""
_BASE = re.compile(rf"<base\s[^>]{{0,200}}?\bhref={_PATH}", re.IGNORECASE)
_SCRIPT = re.compile(rf"<script(?:\s[^>]{{0,200}}?)?\ssrc={_PATH}", re.IGNORECASE)
_STYLE = re.compile(
    rf"""<link(?=[^>]{{0,200}}?\srel=["']?stylesheet)(?:\s[^>]{{0,200}}?)?\shref={_PATH}""",
    re.IGNORECASE,
)


def find_page_assets(html: str, path: str) -> list[str]:
    """Return the first scripts and style sheets that the page at ``path`` loads from its origin."""
    html = _COMMENT.sub("", html)
    base = urljoin(path, next(iter(_BASE.findall(html)), ""))
    found: list[str] = []
    for tag in (_SCRIPT, _STYLE):
        paths = dict.fromkeys(urljoin(base, written) for written in tag.findall(html))
        found += [file for file in paths if file.startswith("/") and file.isascii()][:FILES_MAX]
    return found
