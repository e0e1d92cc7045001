"""Evaluates the rules of ufw."""

from __future__ import annotations

import re

_UFW_CLOSED = re.compile(r"^Default: (?:deny|reject) \(incoming\)", re.MULTILINE)
_UFW_ALLOWED = re.compile(r"^(.+?) +(?:ALLOW|LIMIT) IN\b", re.MULTILINE)
_UFW_PORTS = re.compile(r"(?:^| )(\d+(?:[:,]\d+)*)(?:/tcp)?(?: |$)")


def ufw_closes(status: str, rules: str, port: int) -> bool:
    """Whether neither ufw's verbose status nor its handwritten rules admit a visitor."""
    handwritten = rf"(?m)^-A .*(?:\b(?:{port}|https?)\b|--match-set)"
    if not _UFW_CLOSED.search(status) or re.search(handwritten, rules):
        return False
    return not any(_ufw_covers(target, port) for target in _UFW_ALLOWED.findall(status))


def _ufw_covers(target: str, port: int) -> bool:
    ports = _UFW_PORTS.search(target)
    if ports is None:
        return "/udp" not in target
    ranges = (item.split(":") for item in ports[1].split(","))
    return any(int(ends[0]) <= port <= int(ends[-1]) for ends in ranges)
