"""Hooks that constrain the fuzzer. schemathesis loads them without ood's own packages."""

from __future__ import annotations

import os
import tarfile
from pathlib import Path
from typing import Any

SOURCES = "OOD_FUZZ_SOURCES"
"""Environment variable with the directory of deployable sources."""
INSTANCES = "OOD_FUZZ_INSTANCES"
"""Environment variable with the API's worker limit; larger numbers must be refused."""
FETCHING = frozenset({"deploy_app", "init_app_from", "plan_deployment", "plan_new_app"})
WORKERS_MAX = 2
SERVER = 'require("http").createServer((q, r) => r.end("new")).listen(process.env.PORT);\n'


def make_sources(directory: Path) -> Path:
    """Create the sources: good, broken and empty directories, an archive, and a non-archive."""
    good, bad = directory / "good", directory / "bad"
    for place in (good, bad, directory / "empty"):
        place.mkdir(parents=True)
    (good / "server.js").write_text(SERVER)
    (bad / "server.js").write_text("process.exit(1)")
    with tarfile.open(directory / "good.tar.gz", "w:gz") as archive:
        archive.add(good, ".")
    (directory / "not.tar.gz").write_text("no archive")
    return directory


def before_call(_context: Any, case: Any, _arguments: Any) -> None:
    """Redirect each deployment to one of the sources, and limit apps to a few workers."""
    body = case.body
    if not isinstance(body, dict):
        return
    if _many(body.get("instances")):
        body["instances"] = WORKERS_MAX
    deploys = case.operation.definition.raw.get("operationId") in FETCHING
    if deploys and isinstance(body.get("source"), str) and body["source"]:
        names = ("good", "good.tar.gz", "bad", "empty", "not.tar.gz", "missing")
        chosen = names[sum(map(ord, body["source"])) % len(names)]
        body["source"] = str(Path(os.environ[SOURCES]) / chosen)


def _many(instances: Any) -> bool:
    """Return whether ``instances`` is allowed by the API but too many for this machine."""
    digits = str(instances).strip().lstrip("+")
    return digits.isdigit() and int(os.environ[INSTANCES]) >= int(digits) > WORKERS_MAX


try:
    import schemathesis
except ImportError:
    pass  # the service's side needs only the sources
else:
    schemathesis.hook(before_call)
