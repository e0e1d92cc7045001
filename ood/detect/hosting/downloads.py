"""Finds the private files to which a site's pages link."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from urllib.parse import quote, unquote

from ood.detect.hosting.published import PATHS_MAX, PublishedFiles

_LINK = re.compile(r"<a\s[^<>]{0,2000}>", re.IGNORECASE)
_TARGET = re.compile(r"""\shref\s*=\s*["']?([^"'\s>#]+)""", re.IGNORECASE)
_DOWNLOAD = re.compile(r"\sdownload\b", re.IGNORECASE)
_SERVER_PAGE = re.compile(
    r"/cgi-bin/|\.(?:php\d?|phtml|f?cgi|as[hmp]x|asp|cshtml|jsp|cfm)\Z", re.IGNORECASE
)
"""A link to one of these asks a server to run it, so its source code is no download."""


def linked_private_files(site: PublishedFiles) -> tuple[str, ...]:
    """Return the paths of the files that pages offer for download, but ood doesn't serve."""
    if not site.private:
        return ()
    linked = {path for page in site.pages for path in _downloads(page, site.project.text(page[1:]))}
    paths = sorted(linked.intersection(site.private))[:PATHS_MAX]
    return tuple(quote(path, errors="surrogateescape") for path in paths)


def _downloads(page: str, text: str) -> Iterator[str]:
    for link in _LINK.findall(text):
        if target := _TARGET.search(link):
            name, _, query = target[1].partition("?")
            path = posixpath.normpath(posixpath.join(posixpath.dirname(page), unquote(name)))
            if _DOWNLOAD.search(link) or not (query or _SERVER_PAGE.search(path)):
                yield path
