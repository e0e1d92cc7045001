"""Finds package managers on the machine, or downloads them with npm."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

from ood.common import userfiles
from ood.common.system import SYSTEM_ENVIRONMENT, SYSTEM_PATH
from ood.deploy.releases.steps import StepRunner
from ood.detect.core.plan import PackageManager
from ood.detect.core.project import string_entries
from ood.detect.directory import DiskFiles
from ood.model.values import semver
from ood.system.command import NodeRuntime, read_manifest

FETCH_SECONDS_MAX = 300.0
"""Timeout for downloading a package manager; Bun, the largest, has over 100 MB."""
VERSION_SECONDS_MAX = 30.0
NPM_KNOWS_INCLUDE = 7
"""The first version of npm with ``--include=dev``; older ones need another setting."""
STRICT_NPM = 12
"""The first version of npm that skips install scripts, git dependencies and shrinkwrap files."""
NODE_GYP = PackageManager("node-gyp", "8")
"""The last version that runs on Node 10 to 15."""
BUN = PackageManager("bun")
"""For a project that runs on Bun, but installs with another manager or none."""
MODERN_YARN = "@yarnpkg/cli-dist"
"""The npm package of yarn 2 and later."""


def installed_managers(path: str | None) -> Collection[str]:
    """Return those of pnpm, Yarn, Bun and Deno that are found in the search path ``path``."""
    return {name for name in ("pnpm", "yarn", "bun", "deno") if shutil.which(name, path=path)}


async def manager_command(
    manager: PackageManager, base: str, steps: StepRunner, runtime: NodeRuntime
) -> tuple[str, ...]:
    """Return the command that runs the required version of a package manager.

    If it isn't installed, npm downloads it into the app's cache.

    :param base: directory where packages are installed, relative to the release.
    :raises OodError: it is not available.
    """
    npm = await _npm_command(manager, steps, runtime) if manager.name == "npm" else ()
    if manager.all_scripts:
        steps.context = steps.context.with_variables(_allowing_scripts(manager, npm))
    if npm:
        if npm_major(npm) < NPM_KNOWS_INCLUDE:
            steps.context = steps.context.with_variables({"npm_config_production": "false"})
        allow_all_sources(steps, npm, base)
        return npm
    if manager.name == "pnpm":
        store = f"{steps.context.cache}/pnpm"
        names = ("npm_config_store_dir", "pnpm_config_store_dir")  # the latter since pnpm 11
        # With hard links to the store, a build could change the files of the running release.
        # pnpm 11 makes them even with "clone-or-copy".
        methods = (name.replace("store_dir", "package_import_method") for name in names)
        variables = dict.fromkeys(names, store) | dict.fromkeys(methods, "copy")
        steps.context = steps.context.with_variables(variables)
    if manager.file:
        return (runtime.node(), os.path.join(steps.context.target, base, manager.file))
    installed = shutil.which(manager.name, path=steps.context.env.get("PATH", SYSTEM_PATH))
    if installed is not None and await _fits(installed, manager, steps):
        return (installed,)
    return (await fetch_manager(manager, steps, runtime),)


async def _npm_command(
    manager: PackageManager, steps: StepRunner, runtime: NodeRuntime
) -> tuple[str, ...]:
    """Return the npm of the app's Node.js, unless the project refuses it or names a later major."""
    own, context = runtime.npm(), steps.context
    version = str(_npm_manifest(own).get("version"))
    wanted = manager.required or f">={manager.version.partition('.')[0]}"
    if not manager.version or not semver.is_version(version) or semver.allows(wanted, version):
        return own
    program = Path(await fetch_manager(manager, steps, runtime))
    fetched = (runtime.node(), str(program.parents[1] / "npm/bin/npm-cli.js"))
    if manager.required or await _supports_node(fetched, steps):
        return fetched
    steps.context = context
    steps.begin(f"using npm {version}, because npm {manager.version} needs a newer Node.js")
    return own


async def _supports_node(npm: Sequence[str], steps: StepRunner) -> bool:
    node = "".join(await steps.ask((npm[0], "--version"), VERSION_SECONDS_MAX)).lstrip("v")
    supported = string_entries(_npm_manifest(npm).get("engines")).get("node", "*")
    return semver.is_version(node) and semver.allows(supported, node)


def allow_all_sources(steps: StepRunner, npm: Sequence[str], base: str) -> None:
    """Let npm fetch dependencies from git and from URLs, unless a setting has a policy on that."""
    files = DiskFiles(Path(steps.context.target), inside_only=True)
    settings = files.text(os.path.join(base, ".npmrc")) or ""
    for kind in ("git", "remote") if npm_major(npm) >= STRICT_NPM else ():
        name = f"npm_config_allow_{kind}"
        is_set = name in map(str.lower, steps.context.env)
        if not is_set and not re.search(rf"^[ \t]*allow-{kind}\b", settings, re.MULTILINE):
            steps.context = steps.context.with_variables({name: "all"})


async def use_shrinkwrap(
    manager: PackageManager, base: str, steps: StepRunner, npm: Sequence[str]
) -> None:
    """Copy npm-shrinkwrap.json to package-lock.json if npm is too new to read the former."""
    if manager.because == "npm-shrinkwrap.json" and npm_major(npm) >= STRICT_NPM:
        steps.begin(f"using {manager.because} as package-lock.json")
        await steps.run(("cp", "-f", manager.because, "package-lock.json"), directory=base)


async def add_to_path(manager: PackageManager, program: str, steps: StepRunner) -> None:
    """Put a package manager that the project bundles on the build's PATH."""
    directory = os.path.join(steps.context.cache, "managers", "own")
    script = 'mkdir -p "$1" && chmod +x "$2" && ln -sf "$2" "$1/$3"'
    await steps.run(("sh", "-c", script, "sh", directory, program, manager.name), installing=True)
    steps.context = steps.context.with_program_directories(directory)


def _allowing_scripts(manager: PackageManager, npm: Sequence[str]) -> Mapping[str, str]:
    """Return variables that let all packages run their install scripts.

    Newer managers skip these without failing, which leaves packages with native code incomplete.
    Skipping them wouldn't protect anything: the app runs the same packages as the same user.
    """
    if manager.name == "npm":
        skips = npm_major(npm) >= STRICT_NPM
        return {"npm_config_dangerously_allow_all_scripts": "true"} if skips else {}
    if manager.name == "yarn":
        return {"YARN_ENABLE_SCRIPTS": "true"} if not manager.version.startswith("1") else {}
    if manager.name == "pnpm":
        names = ("npm", "pnpm")  # the latter since version 11
        return {f"{name}_config_dangerously_allow_all_builds": "true" for name in names}
    return {}


def _npm_manifest(npm: Sequence[str]) -> Mapping[str, object]:
    """Return the package.json of an npm command; Debian's program is a link into its package."""
    program = os.path.realpath(npm[0]) if len(npm) == 1 else npm[-1]
    return read_manifest(os.path.dirname(os.path.dirname(program)))


def npm_major(npm: Sequence[str]) -> int:
    """Return npm's major version; if it is unknown, one without special requirements."""
    major = str(_npm_manifest(npm).get("version")).partition(".")[0]
    return int(major) if major.isdigit() else NPM_KNOWS_INCLUDE


async def _fits(program: str, manager: PackageManager, steps: StepRunner) -> bool:
    """Whether an installed program has the required major version; Yarn 4 also the minor one."""
    if not manager.version:
        return True
    steps.begin(f"looking for {manager.name} {manager.version}")
    # Outside of the project, whose settings could select another version.
    env = {"COREPACK_ENABLE_STRICT": "0", "COREPACK_ENABLE_PROJECT_SPEC": "0"}
    lines = await steps.run((program, "--version"), VERSION_SECONDS_MAX, directory="/", env=env)
    wanted = manager.version.split(".")
    wanted = wanted[: 2 if (manager.name, wanted[0]) == ("yarn", "4") else 1]
    return (lines[-1] if lines else "").split(".")[: len(wanted)] == wanted


async def compile_with_python_3(steps: StepRunner, runtime: NodeRuntime) -> None:
    """Compile native code with a node-gyp that supports this machine's Python.

    The one in npm 6 runs ``python``, and fails with Python 3.11 and later.
    """
    program = await fetch_manager(NODE_GYP, steps, runtime)
    python = steps.find_program("python3", env=SYSTEM_ENVIRONMENT)
    link = ("ln", "-sf", "--", python, os.path.join(os.path.dirname(program), "python"))
    await steps.run(link, VERSION_SECONDS_MAX)
    steps.context = steps.context.with_variables({"npm_config_node_gyp": program})


async def fetch_manager(manager: PackageManager, steps: StepRunner, runtime: NodeRuntime) -> str:
    """Return the program of a package manager, which npm downloads unless it is cached."""
    spec = f"{manager.name}@{manager.version or 'latest'}"
    prefix = Path(steps.context.cache, "managers", spec)
    program = prefix / "node_modules" / ".bin" / manager.name
    if not userfiles.exists(program):
        steps.begin(f"fetching {spec}")
        modern = manager.name == "yarn" and not manager.version.startswith("1")
        package = f"{MODERN_YARN}@{manager.version}" if modern else spec
        partial = f"{prefix}.partial"
        await steps.run(("rm", "-rf", "--", partial, str(prefix)), FETCH_SECONDS_MAX)
        arguments = ("install", "--no-audit", "--no-fund", "--prefix", partial, package)
        # In the cache, where the project's own settings don't apply.
        await steps.run(
            (*runtime.npm(), *arguments),
            FETCH_SECONDS_MAX,
            directory=steps.context.cache,
            # Bun's install script selects its program for this CPU.
            env=_allowing_scripts(PackageManager("npm"), runtime.npm()),
            installing=True,
        )
        await steps.run(("sync", "-f", partial), FETCH_SECONDS_MAX)
        await steps.run(("mv", "-T", partial, str(prefix)), FETCH_SECONDS_MAX)
    steps.context = steps.context.with_program_directories(str(program.parent))
    return str(program)
