"""Kill ood's unit under load on a real systemd, and report what became of its workers.

``test_unit.py`` runs this.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
from pathlib import Path

from tests.support.load import SERVER, Load
from tests.support.ood import OOD, wait_until

HOME = "/var/lib/ood-test"
KEEP_ALIVE = 12
USER = "www-data"


def said(*command: str) -> str:
    """Run a command and return its output."""
    return subprocess.run(command, check=False, stdout=subprocess.PIPE, text=True).stdout.strip()


def ood(*arguments: str) -> str:
    return said(*OOD, *arguments)


def main_pid() -> int:
    return int(said("systemctl", "show", "--property=MainPID", "--value", "ood"))


def is_active() -> bool:
    return said("systemctl", "is-active", "ood") == "active"


def pids() -> list[int]:
    """Return the pids of the app's workers."""
    return [one["pid"] for one in json.loads(ood("--json", "status", "site"))["workers"]]


def main() -> None:
    """Print the workers before and after, client failures, and processes left after a stop."""
    os.environ["OOD_HOME"] = HOME
    directory = Path("/srv/site")
    directory.mkdir(parents=True)
    (directory / "server.js").write_text(SERVER)
    said("chown", USER, str(directory))
    said("systemctl", "start", "ood")
    program = ("--cwd", str(directory), "--script", "server.js", "--user", "root")
    ood("init", "site", *program, "--instances", "2")
    ood("start", "site")
    before = pids()
    load = Load(80, KEEP_ALIVE, 2)
    load.start()
    try:
        wait_until(lambda: load.requests > 20 * KEEP_ALIVE, "all connections are handed over")
        killed = main_pid()
        os.kill(killed, signal.SIGKILL)
        wait_until(lambda: main_pid() not in (0, killed) and is_active(), "systemd starts it again")
        enough = load.requests + 4 * KEEP_ALIVE
        wait_until(lambda: load.requests > enough, "it goes on")
    finally:
        load.stop()
    after = pids()
    said("systemctl", "stop", "ood")
    left = [pid for pid in after if Path(f"/proc/{pid}").exists()]
    found = {"before": before, "after": after, "left": left}
    print(json.dumps({**found, "failures": load.failures, "closes": load.closes}))


if __name__ == "__main__":
    main()
