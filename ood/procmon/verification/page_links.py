"""Finds the scripts and style sheets that a page loads, in linear time whatever the page is."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from html import unescape
from string import punctuation
from urllib.parse import quote

from ood.procmon.verification.visitor import PageAddress

LINKS_MAX = 100
"""Links to read from a page; only pages that preload all their modules have more."""
URL_LENGTH_MAX = 500
"""Characters of a link; longer ones are inline data."""

_TAG = re.compile(
    r"""<!--.*?(?:-->|\Z)|<(/?[a-z][^\s/>]*)((?:[^>=]+|=\s*"[^"]*"|=\s*'[^']*'|=)*)(>|\Z)""",
    re.DOTALL | re.IGNORECASE | re.ASCII,
)
_ATTRIBUTE = re.compile(r"""([^\s/=]+)(?:\s*=\s*(?:"([^"]*)"|'([^']*)'|(\S*)))?""")
_ENTITY = re.compile(r"&#?\w{1,8};")
_TEXT_ELEMENTS = frozenset({"script", "style", "noscript", "textarea", "title", "iframe", "xmp"})
_SCRIPT_TYPES = frozenset({"", "module", "text/javascript", "application/javascript"})
_OPTIONAL = frozenset({"nomodule", "disabled", "onerror"})
"""Attributes with which browsers don't load a file, or the page expects it to fail."""
_NO_FILE = re.compile(r"[{<\\\x00-\x1f]|^#|^$|^/(?:cdn-cgi|_vercel|\.netlify)/")
"""Placeholders for a script to fill in, and the paths that hosting platforms answer themselves."""


def find_page_files(html: str, page: PageAddress) -> list[PageAddress]:
    """Return the addresses of a page's scripts and style sheets, then of its module preloads."""
    base: PageAddress | None = page
    has_base = False
    found: dict[PageAddress, bool] = {}
    for tag, attributes in _elements(html):
        link = attributes.get("src" if tag == "script" else "href", "")
        url = quote(link[:URL_LENGTH_MAX], safe=punctuation.replace('"', ""))
        is_file = len(link) <= URL_LENGTH_MAX and not _NO_FILE.search(link)
        if tag == "base" and "href" in attributes and not has_base:
            base, has_base = page.follow(url), True
        elif base and _is_loaded(tag, attributes) and is_file and (address := base.follow(url)):
            found[address] = attributes.get("rel") == "modulepreload"
        if len(found) >= LINKS_MAX:
            break
    return sorted(found, key=found.__getitem__)


def _is_loaded(tag: str, attributes: Mapping[str, str]) -> bool:
    if not _OPTIONAL.isdisjoint(attributes):
        return False
    if tag == "script":
        return attributes.get("type", "").lower() in _SCRIPT_TYPES
    relations = {*attributes.get("rel", "").lower().split()}
    return "alternate" not in relations and bool(relations & {"stylesheet", "modulepreload"})


def _elements(html: str) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield the script, link and base elements that take effect, with their attributes."""
    position = templates = 0
    while match := _TAG.search(html, position):
        tag, position = (match[1] or "").lower(), match.end()
        templates = max(templates + (tag == "template") - (tag == "/template"), 0)
        if tag in {"script", "link", "base"} and match[3] and not templates:
            pairs = reversed(_ATTRIBUTE.findall(match[2]))  # the first of a name counts
            yield tag, {name.lower(): _unescaped("".join(value)) for name, *value in pairs}
        if tag in _TEXT_ELEMENTS:
            end = re.compile(f"</{tag}", re.IGNORECASE).search(html, position)
            position = end.end() if end else len(html)


def _unescaped(value: str) -> str:
    return _ENTITY.sub(lambda entity: unescape(entity[0]), value).strip()
