"""A registry whose packages have holes, and a site that uses them."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from ood.common.clock import to_rfc3339, wall_time
from tests.support.registry import Registry

REACT2SHELL = "GHSA-9qr9-h5gf-34mp"
REACT2SHELL_RANGES = (
    ">=14.3.0-canary.77 <15.0.5",
    ">=15.1.0-canary.0 <15.1.9",
    ">=15.2.0-canary.0 <15.2.6",
    ">=16.0.0-canary.0 <16.0.7",
)
REMOTE_CODE: dict[str, Any] = {
    "title": "Next.js is vulnerable to RCE in React flight protocol",
    "cwe": ["CWE-502"],
    "cvss": {"score": 10, "vectorString": "CVSS:3.1/AV:N/AC:L/PR:N/UI:N/S:C/C:H/I:H/A:H"},
}
POLLUTION = "GHSA-xvch-5gv4-984h"
POLLUTION_RANGES = ("<0.2.4", ">=1.0.0 <1.2.6")

SERVER = """
const versions = { web: require('web'), parser: require('cli'), other: require('modern') };
require('http').createServer((request, response) =>
  response.end(JSON.stringify({ ...versions, page: 'PAGE' }))).listen(process.env.PORT);
"""
"""Reports the versions of ``web``, and those of ``parser`` below ``cli`` and ``modern``."""


def publish(registry: Registry, name: str, *versions: str, **dependencies: str) -> None:
    """Publish packages that export their own version, or that of their dependency."""
    for version in versions:
        value = f"require({next(iter(dependencies))!r})" if dependencies else repr(version)
        manifest = {"name": name, "version": version, "dependencies": dependencies}
        registry.publish(manifest, {"index.js": f"module.exports = {value}"})


def publish_first_versions(registry: Registry) -> None:
    publish(registry, "web", "15.1.0")
    publish(registry, "parser", "1.2.0", "2.0.0")
    publish(registry, "cli", "1.0.0", parser="^1.2.0")
    publish(registry, "modern", "1.0.0", parser="^2.0.0")


def publish_holes(registry: Registry) -> None:
    """Publish critical advisories for ``web`` and ``parser``, and newer versions of both."""
    registry.time = to_rfc3339(wall_time())
    publish(registry, "web", "15.1.8", "15.1.9", "15.1.10", "15.2.0", "15.2.6", "16.0.7")
    publish(registry, "parser", "1.2.5", "1.2.6", "1.2.8", "2.0.1")
    registry.advise("web", REACT2SHELL, "critical", *REACT2SHELL_RANGES, **REMOTE_CODE)
    registry.advise("parser", POLLUTION, "critical", *POLLUTION_RANGES)


def write_site(directory: Path, registry: Registry, page: str = "first", **manifest: Any) -> Path:
    directory.mkdir(parents=True, exist_ok=True)
    dependencies = {"web": "^15.1.0", "cli": "^1.0.0", "modern": "^1.0.0"}
    scripts = {"start": "node server.js"}
    package = {"name": "shop", "scripts": scripts, "dependencies": dependencies, **manifest}
    (directory / "package.json").write_text(json.dumps(package))
    (directory / "server.js").write_text(SERVER.replace("PAGE", page))
    (directory / ".npmrc").write_text(f"registry={registry.url}\n")
    return directory
