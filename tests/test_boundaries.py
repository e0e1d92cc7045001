"""Which modules may resolve paths or start programs: ood is root, and sites control both."""

from __future__ import annotations

import ast
import os
import re
from collections.abc import Iterable, Iterator, Mapping
from fnmatch import fnmatch
from pathlib import Path, PurePath

from twisted.internet import utils
from twisted.trial.unittest import SynchronousTestCase

ROOT = Path(__file__).parent.parent

APP_PACKAGES = (
    "ood/backups",
    "ood/control",
    "ood/persistent_files",
    "ood/snapshots",
    "ood/deploy",
    "ood/detect",
    "ood/proxysupervisor/opener",
    "ood/procmon",
    "ood/system",
)
"""Packages that handle sites' directories; they must open files via ood.common.userfiles."""
OWN_FILES: Mapping[str, str] = {
    "ood/deploy/stages/schema_update.py": "a script in ood's own package",
    "ood/backups/*.py": "ood's home, places of root's choice, and what only root can change",
    "ood/control/deploying/adoption/permissions.py": "resolves keys in a release, not links",
    "ood/control/deploying/adoption/target.py": "resolves names, whose owners the plan has checked",
    "ood/detect/variables/paths.py": "resolves names, and reads no file through them",
    "ood/detect/variables/served_use.py": "resolves paths, and reads /proc; opens no file by them",
    "ood/control/apps/erasure.py": "ood's home; never looks inside an app's directory",
    "ood/control/exports/*.py": "ood's home, and a copy that only root may enter; follows no link",
    "ood/control/records/builds.py": "ood's home",
    "ood/control/records/columns.py": "the top of an app's directory is root's",
    "ood/control/clones/*.py": "ood's home, and copies that are root's; elsewhere only modes",
    "ood/control/housekeeping/disk_cleanup.py": "ood's home; rm follows no link in a cache",
    "ood/control/renames/*.py": "ood's home; never looks inside an app's directory",
    "ood/control/startup.py": "ood's home",
    "ood/control/housekeeping/storage.py": "ood's home",
    "ood/control/settings/users.py": "looks at modes only",
    "ood/snapshots/*.py": "copies are root's; in sites' directories by open ones",
    "ood/detect/analyzer/inputs.py": "acts as the user of the analysis",
    "ood/detect/analyzer/service.py": "facts and the names of releases are root's",
    "ood/detect/directory.py": "tells whether a path, read with userfiles, lies in a release",
    "ood/persistent_files/*.py": "below ood's home; in trees of apps by open directories",
    "ood/deploy/archives/*.py": "runs as the site's user",
    "ood/procmon/commands.py": "ood's run directory",
    "ood/procmon/crashes/evidence.py": "reads a plain file of the app's user, and no link",
    "ood/procmon/crashes/paths.py": "acts as the app's user",
    "ood/procmon/datafiles.py": "only unlinks, in a directory whose name is root's",
    "ood/procmon/endpoints/*.py": "ood's run directory, closed to apps meanwhile",
    "ood/procmon/jobs/timetable.py": "the machine's time zone",
    "ood/procmon/service_exec.py": "an inherited descriptor",
    "ood/procmon/leftovers.py": "ood's run directory",
    "ood/procmon/monitor.py": "ood's run directory",
    "ood/procmon/sandbox_status.py": "/proc",
    "ood/procmon/rolling/overlap.py": "/proc",
    "ood/procmon/fdstore/*.py": "ood's run directory",
    "ood/deploy/nodes/*.py": "versions of Node, which are root's",
    "ood/deploy/releases/selfcontained.py": "in releases by open directories",
    "ood/deploy/releases/tarball.py": "archives are root's; in releases by open directories",
    "ood/deploy/releases/fetch.py": "the name of a release is root's",
    "ood/deploy/releases/buildcaches.py": "only root may enter; in caches by open directories",
    "ood/deploy/releases/archives.py": "the name of a release is root's",
    "ood/deploy/releases/deploykeys.py": "keys are root's",
    "ood/deploy/releases/files.py": "names of releases are root's",
    "ood/deploy/releases/installation.py": "Node's headers",
    "ood/deploy/releases/managers.py": "resolves the link to the system's npm",
    "ood/deploy/releases/neon.py": "a script in ood's own package",
    "ood/deploy/releases/native_modules.py": "/proc; in releases by open directories",
    "ood/deploy/releases/outside_fetch.py": "the top of an app's directory is root's",
    "ood/deploy/releases/package_cache.py": "only root may enter; in releases by open directories",
    "ood/deploy/releases/protection.py": "names of releases are root's",
    "ood/deploy/releases/relocation.py": "files that are open, or that only root can reach",
    "ood/deploy/releases/reuse.py": "a directory that only root may enter",
    "ood/deploy/releases/steps.py": "asks for free space only",
    "ood/deploy/releases/unsynced_caches.py": "names are root's; in caches by open directories",
    "ood/deploy/releases/failed_build_cache.py": "a directory that only root may enter",
    "ood/procmon/rolling/proven_settings.py": "looks at files' times only",
    "ood/system/*.py": "/proc, /sys and programs; in trees of apps by open directories",
    "ood/procmon/watchedtree.py": "acts as the site's owner",
    "ood/procmon/workers/output.py": "/proc",
}

STARTERS: Mapping[str, str] = {
    "ood/cli/data/database_client.py": "a database's own program, as the site's user",
    "ood/system/suspend.py": "says directory and environment",
    "ood/databases/*program.py": "programs that ood has started without privileges",
    "ood/cli/server/install.py": "systemd's programs, for who types the command",
    "ood/cli/takeover/nginx/inherit.py": "nginx, from its own unit and with that environment",
    "ood/cli/move/transfer.py": "tar and ssh, for who types the command",
    "ood/cluster/features/moves/transfer.py": "tar, in directories that only root may enter",
    "ood/cluster/features/standby/watchdog.py": "Patroni, as its user; it is itself a daemon",
    "ood/cli/connection/ssh.py": "ssh, for who types the command",
    "ood/cli/accounts/web.py": "a browser, for who types the command",
    "ood/cli/deploy_user.py": "ood itself, through sudo",
    "ood/common/bootstrap.py": "ood itself",
    "ood/notify/courier.py": "sendmail and apprise; it is itself started by the runner",
    "ood/common/daemons.py": "servers of ood's own, with user, directory and environment",
    "ood/common/programs.py": "says user, directory and environment",
    "ood/deploy/archives/formats.py": "runs as the site's user",
    "ood/system/programs/child.py": "ood itself; says directory and environment",
    "ood/system/process.py": "says user, directory and environment",
    "ood/procmon/service_exec.py": "ood itself",
    "ood/version.py": "git, only in the checkout that ood itself runs from",
}

OS = {one.__name__ for one in os.supports_dir_fd | os.supports_fd} | {"makedirs", "replace", "walk"}
OS_PATH = {"exists", "getmtime", "getsize", "isdir", "isfile", "islink", "lexists", "realpath"}
PURE = {"absolute", "cwd", "expanduser", "home", "open", "replace"}
PATH = {name for name in {*dir(Path)} - {*dir(PurePath)} - PURE if name[0] != "_"}
"""Path methods that access the disk, minus names that other types share, such as ``replace``."""
STARTS = {"Popen", "spawnProcess"} | {
    name for name in (*dir(os), *dir(utils)) if re.match("exec|posix_spawn|spawn|getProcess", name)
}


def calls(module: ast.AST) -> Iterator[tuple[str, str, ast.Call]]:
    """Yield the receiver, function name and node of each call."""
    for node in ast.walk(module):
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name):
            yield "", node.func.id, node
        elif isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute):
            yield ast.unparse(node.func.value), node.func.attr, node


def starts_programs(module: ast.AST) -> bool:
    """Tell whether a module names a function that starts a program."""
    for node in ast.walk(module):
        if isinstance(node, ast.Name) and node.id in STARTS:
            return True
        if isinstance(node, ast.Attribute) and (
            node.attr in STARTS or (node.attr == "run" and ast.unparse(node) == "subprocess.run")
        ):
            return True
    return False


def follows_names(place: str, function: str, call: ast.Call) -> bool:
    """Tell whether a call finds a file by its path."""
    if place == "os":
        return function in OS and not any("dir_fd" in (one.arg or "") for one in call.keywords)
    if place == "os.path":
        return function in OS_PATH
    if place == "shutil":
        return function != "which"
    if (place, function) == ("", "open"):
        return not (isinstance(call.args[0], ast.Call) or ast.unparse(call.args[0]) == "descriptor")
    return place not in {"", "userfiles"} and function in PATH


def modules(package: str) -> Iterator[tuple[str, ast.AST]]:
    for file in sorted((ROOT / package).rglob("*.py")):
        yield str(file.relative_to(ROOT)), ast.parse(file.read_text())


class BoundaryTests(SynchronousTestCase):
    def check(self, found: Iterable[str], allowed: Mapping[str, str], way: str) -> None:
        """Check that ``found`` matches the allow list exactly."""
        listed = {name: [one for one in allowed if fnmatch(name, one)] for name in found}
        others = [name for name, patterns in listed.items() if not patterns]
        self.assertEqual(others, [], f"use {way}, or say here why it is right")
        idle = {*allowed} - {one for patterns in listed.values() for one in patterns}
        self.assertEqual(idle, set(), "these need no exception any more")

    def test_site_directories_are_opened_with_the_rights_of_their_owners(self) -> None:
        """Modules that handle sites' directories open them with the rights of their owners."""
        found = {
            name
            for package in APP_PACKAGES
            for name, module in modules(package)
            if any(follows_names(*call) for call in calls(module))
        }
        self.check(found, OWN_FILES, "ood.common.userfiles")

    def test_only_listed_modules_start_programs(self) -> None:
        """Only listed modules start programs, with an explicit user, cwd and environment."""
        found = {name for name, module in modules("ood") if starts_programs(module)}
        self.check(found, STARTERS, "ood.common.programs or ood.system.runner")
