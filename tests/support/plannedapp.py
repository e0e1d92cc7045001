"""A project whose plan has a build and a secret, and whose home page shows what was done."""

from __future__ import annotations

import json
from pathlib import Path

SERVER = """
require('http').createServer((request, response) => {
  response.end(require('fs').readFileSync('built.txt'));
}).listen(process.env.PORT);
"""
OWN_BUILD = "printf '<b> mine </b>' > built.txt"
OWN_PAGE = "<b> mine </b>"


def write_project(directory: Path) -> str:
    directory.mkdir()
    scripts = {"build": "printf detected > built.txt", "start": "node server.js"}
    manifest = {"env": {"SESSION_SECRET": {"generator": "secret"}}}
    (directory / "package.json").write_text(json.dumps({"name": "blog", "scripts": scripts}))
    (directory / "app.json").write_text(json.dumps(manifest))
    (directory / "server.js").write_text(SERVER)
    return str(directory)
