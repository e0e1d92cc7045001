"""Finds what Netlify's and Vercel's rules hide by taking precedence over files and routes."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from urllib.parse import unquote

from ood.detect.hosting.facts import Restriction
from ood.detect.hosting.published import (
    PublishedFiles,
    fixed_part,
    page_of,
    spellings,
    without_origin,
)
from ood.detect.hosting.rules import REWRITE, HostRedirect
from ood.model.http.rules import GONE

REFUSAL = 400
"""The lowest status that refuses a request."""
_ABOUT_VISITOR = frozenset({"cookie", "header", "missing"})
_NEGOTIATING = frozenset({"language", "host", "query"})
_PLACEHOLDER = re.compile(r":[A-Za-z]\w*[*+?]?|\$\d|\*")

Rules = Mapping[HostRedirect, bool]
"""Rules in their order, each with whether ood does the same."""


def of_server(rules: Rules) -> Iterator[Restriction]:
    """Yield the paths at which rules keep visitors from a server's routes."""
    for rule, is_reproduced in rules.items():
        refuses = rule.status >= REFUSAL and rule.status != GONE
        is_curtain = rule.status == REWRITE and rule.target.endswith(".html")
        selects = rule.conditions & _ABOUT_VISITOR and not _moves(rule)
        if not is_reproduced and (selects or (rule.is_forced and (refuses or is_curtain))):
            yield Restriction(fixed_part(rule.source), rule.file)


def of_site(rules: Rules, site: PublishedFiles) -> tuple[list[Restriction], set[str]]:
    """Return the restrictions that ood can't reproduce, and the files that its own rules hide.

    Those rules match only one spelling of a file's path.
    """
    closed: list[Restriction] = []
    hidden: set[str] = set()
    left = {path: spellings(path) for path in site.served} if rules else {}
    for rule, is_reproduced in rules.items():
        is_exemption = rule.source == rule.target and not rule.conditions
        if not (rule.is_forced or is_exemption):
            continue
        matching = _matching(rule.source, left)
        covered = matching - _matching(rule.target, left) if _is_local(rule) else matching
        if is_reproduced:
            hidden |= covered
        elif _may_hide(rule):
            closed += (Restriction(path, rule.file) for path in site.covering(covered))
        if not rule.conditions and rule.source.startswith("/"):  # the first matching rule wins
            left = {path: names for path, names in left.items() if path not in matching}
    needed = {path: spellings(path) for path in hidden}
    for rule in rules:
        if rule.status == REWRITE and _is_local(rule):
            hidden -= _matching(rule.target, needed)
    return closed, hidden - {"/index.html"}  # which may be the fallback


def _is_local(rule: HostRedirect) -> bool:
    """Whether a rule leads to some of the site's own files, which are thus meant to be seen."""
    is_page = rule.target.startswith("/") and "*" not in rule.target
    return is_page or (rule.target.startswith("/") and rule.status < REFUSAL and _moves(rule))


def _may_hide(rule: HostRedirect) -> bool:
    if rule.status >= REFUSAL:
        return True
    is_for_host = not rule.source.startswith("/")
    harmless = _NEGOTIATING | ({"country"} if rule.source == "/" else set())
    if rule.conditions - harmless:
        return not _moves(rule)
    is_move = _moves(rule) and rule.status != REWRITE
    return not (rule.conditions or is_for_host or is_move)


def _moves(rule: HostRedirect) -> bool:
    """Whether a rule leads to the same page on another host or below a prefix."""
    source, target = (_PLACEHOLDER.sub("*", page_of(each)) for each in (rule.source, rule.target))
    return target.endswith(source) if source else not target


def _matching(pattern: str, files: Mapping[str, tuple[str, ...]]) -> set[str]:
    """Return the files with a spelling that a rule's pattern may match."""
    path = unquote(without_origin(pattern)).removeprefix("^") or "/"
    if re.search(r"[(\[]", path):
        expression = re.sub(r"(?<![.\])])\*", ".*", re.sub(r"(?<!\?):\w+(?=\()", "", path))
        expression = re.sub(r"(?<!\?):[A-Za-z]\w*[*+?]?", ".*", expression)
    else:
        expression = ".*".join(map(re.escape, _PLACEHOLDER.split(path.rstrip("/")))) + "/?"
    try:
        matches = re.compile(expression, re.IGNORECASE).fullmatch
    except re.error:
        matches = re.compile(re.escape(fixed_part(pattern)), re.IGNORECASE).match
    return {file for file, names in files.items() if any(map(matches, names))}
