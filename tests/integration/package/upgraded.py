"""Upgrade the last release of ood to the current package, under load and a real systemd.

``test_upgrade.py`` runs this.
"""

from __future__ import annotations

import json
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path

from tests.support.container import GIVEN
from tests.support.guest import prepare, purge_with_data, run
from tests.support.http import get
from tests.support.load import SERVER, Load
from tests.support.ood import wait_until

APPS = {
    "site": ("--cwd", "/srv/site", "--script", "server.js", "--instances", "2"),
    "npm": ("--cwd", "/srv/npm"),
    "files": ("--static", "/srv/files"),
    "elsewhere": ("--upstream", "http://127.0.0.1:3001"),
}
"""One app of each type; ``site`` gets port 3001."""
KEEP_ALIVE, SHORT = 0, 4


def write_sites() -> None:
    for name in ("site", "npm", "files"):
        Path("/srv", name).mkdir(parents=True)
    Path("/srv/site/server.js").write_text(SERVER)
    Path("/srv/npm/server.js").write_text(SERVER)
    Path("/srv/npm/package.json").write_text('{"scripts": {"start": "node server.js"}}')
    Path("/srv/files/index.html").write_text("files")
    run("chown", "-R", "www-data", "/srv")


def install_release() -> None:
    run("dpkg", "--install", f"{GIVEN}/released.deb")


def answering() -> list[str]:
    """Return the names of the apps that respond with 200."""
    found = []
    for name in APPS:
        with suppress(OSError):
            found += [name] if get(80, f"{name}.localhost").status == 200 else []
    return found


def own_files() -> set[str]:
    """List ood's source files as the running service sees them."""
    pid = run("systemctl", "show", "--property=MainPID", "--value", "ood").strip()
    found = run("find", f"/proc/{pid}/root/opt/ood/lib", "-name", "*.py", "-printf", "%P %s %T@\n")
    return {*found.splitlines()}


def upgrade() -> dict[str, object]:
    """Install the last release with apps, upgrade it, and return the outcome."""
    install_release()
    for name, options in APPS.items():
        run("ood", "init", name, *options)
        run("ood", "start", name)
    load = Load(80, KEEP_ALIVE, SHORT)
    load.start()
    try:
        wait_until(lambda: load.requests > 20, "visitors are served")
        before = own_files()
        run("dpkg", "--unpack", f"{GIVEN}/now.deb")
        changed = sorted(own_files() ^ before)[:10]
        said = run("dpkg", "--configure", "ood")
        with suppress(AssertionError):
            wait_until(lambda: len(answering()) == len(APPS), "every app answers")
    finally:
        load.stop()
    missing = sorted({*APPS} - {*answering()})
    purge_with_data()
    return {"missing": missing, "failures": load.failures, "changed": changed, "said": said}


def occupy(seconds: int) -> subprocess.Popen[bytes]:
    """Start a command as an app, during which the service refuses upgrades."""
    command = ["ood", "run", "site", "--", "sh", "-c", f"echo; exec sleep {seconds}"]
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
    assert process.stdout.readline()
    return process


def check_busy_service_keeps_its_files() -> None:
    """Upgrade while a command outlasts the wait, and again while one ends during it."""
    install_release()
    run("ood", "init", "site", *APPS["site"])
    run("ood", "start", "site")
    before = own_files()
    with occupy(3600) as command:
        said = run("dpkg", "--install", f"{GIVEN}/now.deb")
        command.terminate()
    assert "the old version keeps running" in said, said
    assert own_files() == before
    with occupy(20) as command:
        run("ood", "install")
    assert command.returncode == 0
    assert own_files() != before
    assert "site" in answering()


def main() -> None:
    """Print the outcome of the upgrade."""
    prepare()
    for program in ("node", "npm"):  # don't use the host's Node
        while place := shutil.which(program):
            Path(place).unlink()
    for place in ("/etc/pip.conf", "/root/.config/pip/pip.conf", "/root/.pip/pip.conf"):
        Path(place).parent.mkdir(parents=True, exist_ok=True)
        Path(place).write_text(f"[global]\nno-index = 1\nfind-links = {GIVEN}/wheels\n")
    write_sites()
    print(json.dumps(upgrade()), flush=True)
    check_busy_service_keeps_its_files()


if __name__ == "__main__":
    main()
