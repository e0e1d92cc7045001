"""Removes development dependencies, and leaves every other file as the build has left it.

Package managers prune by installing again, which undoes patches and needs the registry.
"""

from __future__ import annotations

from ood.deploy.releases.steps import StepRunner
from ood.detect.building.facts import BuildRecipe

PRUNE = r"""
const fs = require("fs"), path = require("path"), { execFileSync } = require("child_process");
const top = process.cwd() + "/", roots = process.argv.slice(1).map((root) => fs.realpathSync(root));
const RUNTIME = ["dependencies", "optionalDependencies", "peerDependencies"];

function resolve(from, name) {
  for (; (from + "/").startsWith(top); from = path.dirname(from)) {
    const found = path.join(from, "node_modules", name);
    if (fs.existsSync(found)) return fs.realpathSync(found);
  }
}

function reached(ofRoots) {
  const packages = new Set(roots);
  for (const directory of packages) {
    const file = path.join(directory, "package.json");
    const manifest = fs.existsSync(file) ? require(file) : {};
    for (const key of roots.includes(directory) ? ofRoots : [...RUNTIME, "peerDependenciesMeta"])
      for (const name of Object.keys(manifest[key] || {}))
        packages.add(resolve(directory, name) || directory);
  }
  return packages;
}

const needed = reached(RUNTIME), unneeded = [];
const all = reached([...RUNTIME, "devDependencies"]);
for (const directory of all)
  if (!needed.has(directory) && directory.startsWith(top)
      && directory.includes("/node_modules/", top.length - 1))
    unneeded.push(directory.replace(
      /(\/\.(pnpm|bun)\/[^/]+)\/node_modules\/(@[^/]+\/)?[^/]+$/, "$1"));

// Links to those packages, and to their programs.
function removeLinks(directory) {
  for (const name of fs.existsSync(directory) ? fs.readdirSync(directory) : []) {
    const entry = path.join(directory, name), status = fs.lstatSync(entry);
    if (status.isSymbolicLink()) {
      const target = fs.existsSync(entry) && fs.realpathSync(entry);
      if (!target || (all.has(target) && !needed.has(target))) fs.unlinkSync(entry);
    } else if (status.isDirectory() && /^(@.*|\.(bin|pnpm|bun)|node_modules)$/.test(name)) {
      removeLinks(entry);
    } else if (status.isFile() && directory.endsWith("/.bin")) { // pnpm's are shell scripts
      const target = /"\$basedir\/(\.\.\/[^"]+)"/.exec(fs.readFileSync(entry, "latin1"));
      if (target && !fs.existsSync(path.join(directory, target[1]))) fs.unlinkSync(entry);
    }
  }
}

execFileSync("xargs", ["-0", "rm", "-rf", "--"], { input: unneeded.join("\0") });
for (const root of roots) removeLinks(path.join(root, "node_modules"));
"""
"""Script that deletes the packages which the given ones reach only by ``devDependencies``."""


async def prune(steps: StepRunner, recipe: BuildRecipe) -> None:
    """Remove the development dependencies from a built release."""
    await steps.reuse.note_writes()
    steps.begin("removing build dependencies")
    roots = (
        f"./{path}" for path in dict.fromkeys((recipe.base, recipe.directory, *recipe.members))
    )
    await steps.run(("node", "-e", PRUNE, *roots), installing=True)
