"""Selects a project's package manager, its version and arguments."""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection, Mapping
from dataclasses import dataclass

from ood.detect.core.plan import PackageManager
from ood.detect.core.project import Project, string_entries
from ood.model.values import semver
from ood.text.yamltext import yaml_scalars

_PINNED = re.compile(r"(npm|pnpm|yarn|bun)@(\d+(?:\.\d+){0,2}(?:-[\w.]+)?)(?:\+.*)?")
_PNPM_OWN = ("packageManagerDependencies", "pnpm", "version")
"""Newer versions of pnpm record themselves in the lock file, which older ones can't read."""
_YARN_LOCK = re.compile(r"^__metadata:\s*\n\s+version:\s*(\d+)", re.M)
_YARN_PATH = re.compile(r"^yarnPath:\s*[\"']?([\w./@-]+)", re.M)

CLASSIC_YARN = "1.22.22"
"""The last version of Yarn 1."""
_PNPM_OF_LOCK = {"5": "7", "6": "8", "9": "9"}
"""pnpm's major version for each lock file version; pnpm 9 to 12 write the same one."""
PNPM_WITH_SETTINGS = "10"
"""The first version with settings in pnpm-workspace.yaml; it still reads those in package.json."""
_PNPM_SETTING = re.compile(r"^(?!packages:|catalogs?:)\w+:", re.M)
_PNPM_BARE_PATCH = re.compile(r"^patchedDependencies:\s*\n +\S.*: +\S", re.M)
"""Since version 11, the lock file has only a hash for each patch, which earlier ones refuse."""
PNPM_WITH_BARE_PATCHES = "12"
"""It reads the lock files of version 11, and also runs on a Node.js before 22."""
_MAJOR = re.compile(r"\d+")
_YARN_OF_LOCK = {"4": "2", "5": "3", "6": "3", "8": "4.13", "9": "4.14"}
"""The last Yarn that writes each lock file version; a later one would have to rewrite the file."""
MODERN_YARN = "4"
NEWEST_KNOWN = {"npm": 12, "pnpm": 12, "yarn": 4, "bun": 1}
"""The last major version of each manager whose commands ood knows."""
_NPM_MAJORS = ("10", "11", "12", "9", "8")
"""In order of preference: newer ones run on fewer versions of Node.js."""
_NPM_LOCK_4 = re.compile(r'"lockfileVersion":\s*4\b')
"""Versions before 12 install from such a file without its patches, and report no error."""
RUNS_BUN = re.compile(r"""(?<![^\s;&|("'])bunx?\s""")

LIFECYCLE = ("preinstall", "install", "postinstall", "preprepare", "prepare", "postprepare")
"""Scripts of a package that run when its dependencies are installed."""


@dataclass(frozen=True)
class InstallArguments:
    """The command-line arguments with which a package manager installs dependencies.

    :ivar everything: arguments that install all packages in the lock file.
    :ivar production: arguments that leave out development dependencies.
    :ivar unlocked: argument replacements that apply if the lock file is missing or outdated.
    """

    everything: tuple[str, ...]
    production: tuple[str, ...]
    unlocked: Mapping[str, str]


_QUIET = ("--no-audit", "--no-fund")
_NETWORK_TIMEOUT = "--network-timeout=300000"
"""npm's timeout in ms; by default Yarn 1 gives up on a slow connection after 30 s."""
_COPY = "--backend=copyfile"
"""With hard links to Bun's cache, a build could change the files of the running release."""
_CLASSIC = InstallArguments(
    ("install", _NETWORK_TIMEOUT, "--frozen-lockfile", "--production=false"),
    ("install", _NETWORK_TIMEOUT, "--frozen-lockfile", "--production=true"),
    {"--frozen-lockfile": "--pure-lockfile"},
)
_YARN_2 = InstallArguments(  # has no "workspaces focus" without a plugin
    ("install", "--immutable"), ("install", "--immutable"), {"--immutable": "--no-immutable"}
)
_MODERN = InstallArguments(
    ("install", "--immutable"),
    ("workspaces", "focus", "--all", "--production"),
    {"--immutable": "--no-immutable"},
)
ARGUMENTS: Mapping[str, InstallArguments] = {
    "npm": InstallArguments(
        ("ci", *_QUIET, "--include=dev"),
        ("ci", *_QUIET, "--omit=dev"),
        {"ci": "install"},
    ),
    "pnpm": InstallArguments(
        ("install", "--frozen-lockfile", "--prod=false"),
        ("install", "--frozen-lockfile", "--prod"),
        {"--frozen-lockfile": "--no-frozen-lockfile"},
    ),
    "bun": InstallArguments(
        ("install", _COPY, "--frozen-lockfile"),
        ("install", _COPY, "--frozen-lockfile", "--production"),
        {"--frozen-lockfile": "--no-save"},
    ),
}
_PNPM_SCRIPTS = re.compile(r"^(?:allowBuilds|dangerouslyAllowAllBuilds|\w*BuiltDepend\w+):", re.M)
_YARN_SCRIPTS = re.compile(r"^enableScripts:", re.M)
_LOCKS = (
    ("pnpm", "pnpm-lock.yaml"),
    ("yarn", "yarn.lock"),
    ("bun", "bun.lock"),
    ("bun", "bun.lockb"),
    ("npm", "npm-shrinkwrap.json"),
    ("npm", "package-lock.json"),
)

LOCK_FILES = tuple(file for _, file in _LOCKS)


def manager_of(
    project: Project, programs: Collection[str] = (), *, has_used_npm: bool = False
) -> PackageManager | None:
    """Return the project's package manager; None if it has no package.json.

    :param project: the root of the sources, where lock files are.
    :param programs: the installed programs; without Bun, npm's lock file wins over Bun's.
    :param has_used_npm: whether the app runs as npm installed it; then no Bun is fetched for that.
    """
    if not project.has("package.json"):
        return None
    locks = [(name, file) for name, file in _LOCKS if project.has(file)]
    pinned, version = _pinned(project)
    keeps_npm = has_used_npm and "bun" not in programs
    if pinned and not any(name == pinned for name, _ in locks):
        locks = [] if pinned != "npm" else locks
    if pinned and not locks:
        return _versioned(project, pinned, version, "package.json")
    found = next(((name, file) for name, file in locks if name == pinned), None)
    name, file = found or next(iter(locks), (_by_settings(project), "package.json"))
    if name == "bun" and (keeps_npm or "bun" not in (pinned, *programs)):
        other = ("npm", "package.json") if keeps_npm else (name, file)
        name, file = next((lock for lock in locks if lock[0] == "npm"), other)
    return _versioned(project, name, version if name == pinned else "", file)


def _by_settings(project: Project) -> str:
    """Return the manager that the project has settings for, or else npm."""
    files = (("pnpm", "pnpm-workspace.yaml"), ("yarn", ".yarnrc.yml"), ("yarn", ".yarnrc"))
    return next((name for name, file in files if project.has(file)), "npm")


def _pinned(project: Project) -> tuple[str, str]:
    """Return the manager in package.json, and its version; empty if there is none."""
    text = project.package.get("packageManager")
    found = _PINNED.fullmatch(text.strip()) if isinstance(text, str) else None
    if found is not None:
        return found[1], found[2]
    for wanted in _dev_engines(project):
        if wanted.get("name") in {*ARGUMENTS, "yarn"}:
            return wanted["name"], _major(wanted.get("version", ""))
    return "", ""


def _dev_engines(project: Project) -> list[Mapping[str, str]]:
    engines = project.package.get("devEngines")
    asked = engines.get("packageManager") if isinstance(engines, dict) else None
    return [*map(string_entries, asked if isinstance(asked, list) else [asked])]


def _npm_version(project: Project, pinned: str) -> tuple[str, str]:
    """Return the npm to fetch if the one of Node.js won't do, and the range that is required."""
    required = " || ".join(
        each.get("version", "*")
        for each in _dev_engines(project)
        if each.get("name") == "npm" and each.get("onFail") not in {"warn", "ignore"}
    )
    if _NPM_LOCK_4.search(project.text("package-lock.json")[:1000]):
        required = " || ".join(f"{part} >=12".strip() for part in required.split(" || "))
    exact = [pinned] if "." in pinned else []
    for version in (*exact, *_NPM_MAJORS, *re.findall(r"\d+\.\d+(?:\.\d+)?", required)):
        newest = version + ".999" * (2 - version.count("."))
        if required and semver.is_version(newest) and semver.allows(required, newest):
            return version, required
    return pinned, ""


def _major(text: str) -> str:
    """Return the first major version in a range; empty if it has none."""
    found = _MAJOR.search(text)
    return found[0] if found else ""


def _versioned(project: Project, name: str, version: str, file: str) -> PackageManager:
    own = required = ""
    if name == "npm":
        version, required = _npm_version(project, version)
    elif name == "pnpm" and not version:
        version = _pnpm_version(project)
    elif name == "yarn":
        version, own = _yarn_version(project, version)
    return PackageManager(
        name, version, file, own, all_scripts=not _has_policy(project, name), required=required
    )


def _has_policy(project: Project, name: str) -> bool:
    """Whether the project itself says which packages may run install scripts."""
    if name == "npm":
        return "allowScripts" in project.package
    if name == "yarn":
        return _YARN_SCRIPTS.search(project.text(".yarnrc.yml")) is not None
    own = project.package.get("pnpm")
    in_package = isinstance(own, dict) and any("BuiltDependencies" in key for key in own)
    return in_package or _PNPM_SCRIPTS.search(project.text("pnpm-workspace.yaml")) is not None


def _pnpm_version(project: Project) -> str:
    text = project.text("pnpm-lock.yaml")
    head = {scalar.path[-3:]: scalar.value for scalar in yaml_scalars(text[:1000])}
    if own := _PINNED.fullmatch(f"pnpm@{head.get(_PNPM_OWN)}"):
        return own[2]
    lock = _major(head.get(("lockfileVersion",), ""))
    version = _PNPM_OF_LOCK.get(lock, "") if lock else PNPM_WITH_SETTINGS
    workspace = project.text("pnpm-workspace.yaml")
    if _PNPM_BARE_PATCH.search(text):
        version = PNPM_WITH_BARE_PATCHES
    elif version == "9" and _PNPM_SETTING.search(workspace):
        version = PNPM_WITH_SETTINGS
    asked = _major(project.table("engines").get("pnpm", ""))
    return asked if version and asked and int(asked) > int(version) else version


def _yarn_version(project: Project, version: str) -> tuple[str, str]:
    """Return Yarn's version, and its program in the sources, if there is one."""
    settings = project.text(".yarnrc.yml")
    own = _YARN_PATH.search(settings)
    path = own[1].removeprefix("./") if own and project.has(own[1]) else ""
    if version:
        return version, path
    lock = _YARN_LOCK.search(project.text("yarn.lock")[:1000])
    if lock is not None:
        return _YARN_OF_LOCK.get(lock[1], MODERN_YARN), path
    return (MODERN_YARN if settings else CLASSIC_YARN), path


def arguments_of(manager: PackageManager) -> InstallArguments:
    """Return the variants of the install command for a package manager and its version."""
    if manager.name != "yarn":
        return ARGUMENTS[manager.name]
    of_major = {"1": _CLASSIC, "2": _YARN_2, "3": _YARN_2}
    return of_major.get(manager.version.partition(".")[0], _MODERN)


def install_arguments(manager: PackageManager, *, whole: bool) -> tuple[str, ...]:
    """Return the arguments with which a package manager installs a project's dependencies.

    :param whole: whether to include development dependencies.
    """
    arguments = arguments_of(manager).everything if whole else arguments_of(manager).production
    return arguments if manager.because != "package.json" else without_lock(manager, arguments)


def without_lock(manager: PackageManager, arguments: tuple[str, ...]) -> tuple[str, ...]:
    """Adapt install arguments to a lock file that is missing or outdated."""
    unlocked = arguments_of(manager).unlocked
    return tuple(unlocked.get(one, one) for one in arguments)


def has_install_scripts(project: Project) -> bool:
    """Whether package.json has scripts like ``postinstall``, which may need any dependency."""
    return any(name in project.scripts for name in LIFECYCLE)


def run_arguments(script: str) -> tuple[str, ...]:
    """Return arguments that run a script of package.json, for any manager."""
    return ("run", script)


def program_arguments(manager: PackageManager, command: tuple[str, ...]) -> tuple[str, ...]:
    """Return a package manager's arguments for running an installed program, or Node."""
    if command[0] == "node" and manager.name in {"npm", "yarn"}:
        return command if manager.name == "yarn" else ("exec", "--call", shlex.join(command))
    if manager.name == "npm":
        return ("exec", "--no", "--", *command)
    return ("exec", *command) if manager.name == "pnpm" else ("run", *command)


def command_line(manager: PackageManager, arguments: tuple[str, ...]) -> str:
    """Format a package manager's command for display, without inessential options."""
    shown = (word for word in arguments if word not in {*_QUIET, _NETWORK_TIMEOUT, _COPY})
    return shlex.join((manager.name, *shown))
