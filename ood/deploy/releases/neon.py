"""Wraps the installed copies of Neon's driver with ``neon.cjs``."""

from __future__ import annotations

from importlib.resources import files

from ood.deploy.releases.steps import StepRunner
from ood.detect.databases.drivers import NEON

WRAP = r"""
adapter=$1 && shift
for package; do (
  cd "$package" && [ -f index.js ] && [ -f index.mjs ] || exit 0
  echo wrapped
  [ ! -e ood.cjs ] || exit 0
  mv index.js neon.js
  mv index.mjs neon.mjs
  printf %s "$adapter" > ood.cjs
  echo 'module.exports = require("./neon.js"); require("./ood.cjs")(module.exports);' > index.js
  echo 'import * as driver from "./neon.mjs"; import connectLocally from "./ood.cjs";
connectLocally(driver); export * from "./neon.mjs";' > index.mjs
); done
"""
"""Changes no file in place, because other releases may have hard links to it."""
FIND = 'find . -type d -path "*/node_modules/$1" -prune -print0 | xargs -0 sh -ec "$2" sh "$3"'
SECONDS_MAX = 300.0
"""Timeout for searching a release's packages, which takes seconds."""


async def wrap_neon_driver(steps: StepRunner) -> bool:
    """Let Neon's driver reach a local database; return whether the release has a copy to wrap."""
    adapter = files("ood.deploy.releases").joinpath("neon.cjs").read_text(encoding="utf-8")
    command = ("sh", "-c", FIND, "sh", NEON, WRAP, adapter)
    return "wrapped" in await steps.ask(command, SECONDS_MAX, installing=True)
