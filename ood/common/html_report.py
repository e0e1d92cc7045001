"""The template of an app's report: one HTML file, made of the web interface's own modules.

Clients fill it with the API's responses, so a report has only what its author may read.
"""

from __future__ import annotations

import json
import re
from base64 import b64encode
from collections.abc import Mapping, Sequence
from hashlib import sha256
from pathlib import Path
from typing import Any

import msgspec

FILES = Path(__file__).parents[1] / "api/admin"
"""The web interface's files."""
_IMPORT = re.compile(r"""^import \{[^}]*\} from ["'](.+)["'];$""", re.MULTILINE)


class ReportSource(msgspec.Struct, frozen=True):
    """A response of the API that goes into the report.

    :ivar fields: the only keys that are kept, at any depth; None keeps all. Reports are passed on,
        so they must have no settings, client addresses or unmasked messages.
    """

    key: str
    path: str
    fields: Sequence[str] | None = None

    def select(self, value: Any) -> object:
        if isinstance(value, list):
            return [self.select(item) for item in value]
        if isinstance(value, dict) and self.fields is not None:
            return {key: self.select(value[key]) for key in self.fields if key in value}
        return value


SOURCES = (
    ReportSource(
        "diagnostics",
        "/apps/{app}/diagnostics",
        (
            *("enabled", "diagnoses", "errors", "location", "function", "file", "line", "column"),
            *("kind", "route", "summary", "evidence", "text", "time", "advice", "command"),
            *("machine", "message", "count", "routes", "firstSeen", "lastSeen", "firstRelease"),
        ),
    ),
    ReportSource("deaths", "/apps/{app}/deaths", ("deaths", "time", "cause", "stack")),
    ReportSource("profile", "/apps/{app}/profile"),
    ReportSource("history", "/apps/{app}/history?hours=24"),
    ReportSource("recentHistory", "/apps/{app}/history?hours=3"),
    ReportSource(
        "routes",
        "/apps/{app}/routes?seconds=3600",
        ("since", "routes", "route", "requests", "errors", "seconds", "p50Ms", "p95Ms"),
    ),
    ReportSource(
        "builds",
        "/apps/{app}/builds",
        ("builds", "time", "elapsedMs", "release", "state", "verdict", "summary", "rollback"),
    ),
    ReportSource(
        "releases",
        "/apps/{app}/releases",
        ("releases", "name", "time", "current", "commit", "message"),
    ),
    ReportSource("status", "/apps/{app}", ("version", "node")),
    ReportSource("version", "/version", ("ood",)),
)


class ReportTemplate(msgspec.Struct, frozen=True):
    """The HTML before and after a report's data, and where that data comes from."""

    head: str
    tail: str
    sources: Sequence[ReportSource] = SOURCES

    def fill(self, data: Mapping[str, object]) -> str:
        return self.head + json.dumps(data).replace("<", "\\u003c") + self.tail


def report_template() -> ReportTemplate:
    """Return a page whose policy allows only its own script and style, and no requests."""
    style = (FILES / "page.css").read_text(encoding="utf-8")
    script = _inline_imports(FILES / "js/report.js", set())
    policy = (
        f"default-src 'none'; script-src {_hash_source(script)}; style-src {_hash_source(style)}; "
        "base-uri 'none'; form-action 'none'"
    )
    head = f"""<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="{policy}">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>ood report</title>
<script id="data" type="application/json">"""
    tail = f"""</script>
<style>{style}</style>
<script type="module">{script}</script>
<body><noscript>Open this report in a browser with JavaScript.</noscript></body>
</html>
"""
    return ReportTemplate(head, tail)


def _inline_imports(module: Path, seen: set[Path]) -> str:
    """Concatenate a module and its imports, whose top-level names must all differ."""
    if module in seen:
        return ""
    seen.add(module)
    return _IMPORT.sub(
        lambda match: _inline_imports((module.parent / match[1]).resolve(), seen),
        module.read_text(encoding="utf-8"),
    )


def _hash_source(text: str) -> str:
    return f"'sha256-{b64encode(sha256(text.encode()).digest()).decode()}'"
