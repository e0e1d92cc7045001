"""Runs a project's own install scripts apart from its dependencies', which get no secrets.

Package managers run both kinds in one command, and have no option that skips only the project's.
"""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from ood.deploy.releases.steps import StepRunner
from ood.detect.building.facts import BuildRecipe
from ood.detect.building.managers import LIFECYCLE, run_arguments
from ood.detect.directory import DiskFiles
from ood.errors import ReleaseError
from ood.system.command import read_manifest

RENAME_SECONDS_MAX = 60.0
PREFIX = "ood:"
"""Hides a script from the package manager."""
RENAME = r"""
const fs = require("fs"), [from, to, ...names] = process.argv.slice(1);
const text = fs.readFileSync("package.json", "utf8").replace(/^\ufeff/, "");
const manifest = JSON.parse(text), scripts = {};
for (const key of Object.keys(manifest.scripts)) {
  const name = names.find((name) => from + name === key);
  scripts[name ? to + name : key] = manifest.scripts[key];
}
manifest.scripts = scripts;
const indent = (/^[ \t]+/m.exec(text) || [""])[0];
fs.writeFileSync("package.json", JSON.stringify(manifest, null, indent) + "\n");
"""
"""Script that replaces a prefix of the named scripts, and keeps the manager's other changes."""
_IGNORED = re.compile(r"^\s*ignore-scripts(\s*=\s*|\s+)\"?true", re.MULTILINE)


@asynccontextmanager
async def hide(steps: StepRunner, directory: str) -> AsyncIterator[None]:
    """Rename a sandboxed project's install scripts within the block, so that they don't run."""
    names = _own_scripts(steps, directory)

    async def rename(old: str, new: str) -> None:
        if names:
            command = ("node", "-e", RENAME, "--", old, new, *names)
            await steps.run(command, RENAME_SECONDS_MAX, directory=directory)

    await rename("", PREFIX)
    try:
        yield
    except ReleaseError:
        await rename(PREFIX, "")  # for the next try
        raise
    await rename(PREFIX, "")


@asynccontextmanager
async def postpone(
    steps: StepRunner, recipe: BuildRecipe, manager: tuple[str, ...]
) -> AsyncIterator[None]:
    """Run the project's install scripts after the block, instead of within it.

    :param manager: the command of the recipe's package manager.
    """
    async with hide(steps, recipe.base):
        yield
    await run(steps, recipe, manager)


async def run(steps: StepRunner, recipe: BuildRecipe, manager: tuple[str, ...]) -> None:
    """Run the project's own install scripts, which :func:`hide` made the installation skip."""
    assert recipe.manager is not None
    prepares = recipe.manager.name != "yarn" or recipe.manager.version.startswith("1")
    for name in _own_scripts(steps, recipe.base):
        if prepares or name.endswith("install"):
            await steps.run((*manager, *run_arguments(name)), directory=recipe.base)


def are_postponed(steps: StepRunner) -> bool:
    """Whether the project's install scripts run separately, after those of dependencies.

    That is the case for sandboxed apps.
    """
    return steps.context.sandbox is not None or steps.reuse.read_only


def _own_scripts(steps: StepRunner, directory: str) -> tuple[str, ...]:
    """Return the scripts that a sandboxed installation would run, in their order."""
    path = Path(steps.context.target, directory)
    files = DiskFiles(path, inside_only=True)
    scripts = read_manifest(str(path)).get("scripts")
    ignored = any(_IGNORED.search(files.text(name) or "") for name in (".npmrc", ".yarnrc"))
    if ignored or not are_postponed(steps) or not isinstance(scripts, dict):
        return ()
    return tuple(name for name in LIFECYCLE if scripts.get(name))
