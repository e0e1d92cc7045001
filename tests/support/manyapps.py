"""Build a home with any number of apps of all types, none of which runs a process."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

FIRST_PORT = 61_000
"""Above the ephemeral port range and the ports of other tests."""


def write_home(home: Path, site: Path, count: int) -> None:
    """Create ``home`` with the apps ``app0``, ``app1`` and so on.

    :param site: directory to create for the apps' files; ``app0`` serves it.
    """
    site.mkdir()
    (site / "index.html").write_text("hello")
    (site / "server.js").write_text("")
    home.mkdir(mode=0o700)
    document = {"schema": 1, "apps": {f"app{n}": _app(site, n) for n in range(count)}}
    (home / "config.json").write_text(json.dumps(document))


def _app(site: Path, number: int) -> dict[str, Any]:
    common = {"port": FIRST_PORT + number, "domains": [f"www{number}.example"]}
    # A service running as root would create a user per app, and nothing would remove them.
    user = {"user": "nobody"} if os.geteuid() == 0 else {}
    kinds: tuple[dict[str, Any], ...] = (
        {"type": "static", "cwd": str(site), "running": True},
        {"type": "proxy", "upstreams": ["http://127.0.0.1:9"]},
        {"cwd": str(site), "script": "server.js", **user},
    )
    return {**common, **kinds[number % len(kinds)]}
