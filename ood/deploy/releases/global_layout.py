"""Lets an app from npm find its dependencies where ``npm install -g`` would put them.

A global installation nests them in the package, and some apps read files by that path. A local one
hoists them, which others rely on. Symlinks provide both, and Node still loads each module once.
"""

from __future__ import annotations

from ood.deploy.releases.steps import StepRunner
from ood.system.command import read_manifest

LINK = """
const fs = require("fs"), path = require("path");
const manifest = (directory) => require(path.resolve(directory, "package.json"));
const installed = path.join("node_modules", manifest(".").ood.app);
const own = fs.existsSync(installed) ? manifest(installed) : {};

for (const name of Object.keys({ ...own.dependencies, ...own.optionalDependencies })) {
  const hoisted = path.join("node_modules", name);
  const nested = path.join(fs.realpathSync(installed), hoisted);
  if (!fs.existsSync(hoisted) || fs.existsSync(nested)) continue;
  fs.mkdirSync(path.dirname(nested), { recursive: true });
  fs.symlinkSync(path.relative(path.dirname(nested), hoisted), nested);
}
"""


async def link_hoisted_dependencies(steps: StepRunner) -> None:
    """Add the symlinks, if the release only wraps a package."""
    match read_manifest(steps.context.target):
        case {"name": "ood-app", "ood": {"app": str()}}:
            await steps.run(("node", "-e", LINK), installing=True)
