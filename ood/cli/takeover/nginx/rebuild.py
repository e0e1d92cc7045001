"""Installs nginx with a saved configuration, on a server that has none; blocks.

nginx stays masked until it has that configuration, so its package's default site never serves the
restored files.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path
from subprocess import CompletedProcess

from ood.cli.takeover.nginx.config import MAIN_FILE, read_config
from ood.cli.takeover.nginx.core.fronts import listening_ports
from ood.cli.takeover.nginx.unit import UNIT, main_pid
from ood.cli.takeover.sockets import tcp_listeners
from ood.cli.takeover.systemctl import commit, properties, run_checked, systemctl
from ood.cli.takeover.waiting import attempts
from ood.common.apt import QUIET, UPDATE, apt_install, run_when_unlocked
from ood.common.atomic import replace_file
from ood.common.programs import run_detached
from ood.common.system import SYSTEM_ENVIRONMENT, SYSTEM_PATH
from ood.store.surroundings import NginxSetup
from ood.system.mirror import Merge

CONFIG = Path(MAIN_FILE).parent
RELEASE_SECONDS_MAX = 30.0
"""Wait for the ports, which takes seconds. After that, nginx reports that they are taken."""
RELEASE_POLL_SECONDS = 0.25
MODULES = "modules-enabled"
REPLACED = Path("/var/backups")
"""Gets the package's configuration, with anything that a removed nginx has left in it."""
UNFINISHED = Path("/etc/ood-restores-nginx")
"""Exists while a restore has masked nginx, in order to install it."""


def _is_installed() -> bool:
    return shutil.which("nginx", path=SYSTEM_PATH) is not None


def is_absent() -> bool:
    """Whether this server has no nginx of its own."""
    is_unfinished = UNFINISHED.exists() and properties(UNIT)["LoadState"] == "masked"
    return is_unfinished or not _is_installed()


def has_files(files: Path) -> bool:
    """Whether nginx has the configuration in a mirror, as after an interrupted restore."""
    saved = files / CONFIG.relative_to("/")

    def listing(top: Path) -> dict[Path, Path | bytes]:
        paths = (path for path in top.rglob("*") if path.parent.name != MODULES)
        return {
            path.relative_to(top): path.readlink() if path.is_symlink() else path.read_bytes()
            for path in paths
            if path.is_symlink() or path.is_file()
        }

    return listing(saved) == listing(CONFIG)


def install(setup: NginxSetup, files: Path) -> list[str]:
    """Install nginx without starting it; return what it lacks. This can be repeated.

    :param files: a mirror with its files.
    :raises OodError: a step has failed.
    """
    replace_file(UNFINISHED, b"")
    systemctl("mask", UNIT)
    try:
        lacking = _install_packages(("nginx", *setup.packages))
    finally:
        if not _is_installed():
            _unmask()
    if CONFIG.exists():
        shutil.move(CONFIG, tempfile.mkdtemp(prefix="nginx-before-restore-", dir=REPLACED))
    merge = Merge()
    merge.run(files, "/")
    for module in CONFIG.glob(f"{MODULES}/*"):
        if not module.exists():  # nginx -t names any directive that needs it
            module.unlink()
    os.sync()
    _unmask()
    differing = (path for path in merge.differing if not path.startswith("/etc/ssl/certs/"))
    return [
        *(f"the package {name}, which apt lacks here" for name in lacking),
        *(f"nginx's file {path}, because this server has another" for path in differing),
    ]


def _unmask() -> None:
    systemctl("unmask", UNIT)
    UNFINISHED.unlink()


def _install_packages(names: tuple[str, ...]) -> list[str]:
    """Install those that this system has, and return the others."""

    def run(command: Sequence[str]) -> CompletedProcess[str]:
        return run_detached(command, {**SYSTEM_ENVIRONMENT, **QUIET})

    run_when_unlocked(run, UPDATE)
    known = {"nginx", *run(("apt-cache", "pkgnames")).stderr.split()}
    wanted = [name for name in dict.fromkeys(names) if name in known]
    apt_install(wanted, run, _is_installed)
    return [name for name in names if name not in known]


def check() -> None:
    """Have nginx test its configuration.

    :raises OodError: nginx refuses its configuration.
    """
    run_checked("nginx", "-t", "-q")


def start() -> None:
    """Start nginx, also at boot, once ood's former proxy processes have closed its ports."""
    ports = listening_ports(read_config())
    for _ in attempts(RELEASE_SECONDS_MAX, RELEASE_POLL_SECONDS):
        if main_pid() or ports.isdisjoint(listener.port for listener in tcp_listeners()):
            break
    systemctl("enable", "--no-reload", UNIT)
    commit()
    systemctl("start", UNIT)
