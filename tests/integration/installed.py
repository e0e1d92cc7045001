"""Install the package under a real systemd, then back up and restore a site with a database.

The restore simulates a new server. ``test_installed.py`` runs this.
"""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path

from ood.common.system import SYSTEM_PATH
from tests.integration.upgraded import DPKG, apt, run
from tests.support.container import GIVEN
from tests.support.http import Client, get
from tests.support.ood import wait_until

SITE = "notes.example"
HOST = "notes.example.localhost"
HOMES = ("/var/lib/ood", "/var/log/ood")


def notes() -> int:
    """Return how many notes the site has."""
    return int(get(80, HOST).json()["notes"])


def write() -> None:
    """Add a note."""
    with Client(80, HOST) as client:
        assert client.ask("/", method="POST").status == 200


def lose_server() -> None:
    """Wipe ood's state and the databases, to simulate a new machine."""
    run("systemctl", "stop", "ood")
    for home in HOMES:
        shutil.rmtree(home, ignore_errors=True)
    run("systemctl", "stop", "postgresql")
    for version in Path("/var/lib/postgresql").iterdir():
        run("pg_dropcluster", "--stop", version.name, "main")
        run("pg_createcluster", version.name, "main")
    run("systemctl", "start", "postgresql")
    run("systemctl", "start", "ood")


def main() -> None:
    """Print the number of notes at each stage, and the commands' output."""
    os.environ["PATH"] = SYSTEM_PATH
    del os.environ["PYTHONPATH"]
    Path("/usr/sbin/policy-rc.d").unlink(missing_ok=True)  # images block service starts
    run("sh", "-ec", f"cp -a {DPKG} {DPKG}.own; rm -r {DPKG}; mv {DPKG}.own {DPKG}")
    run("systemctl", "start", "postgresql")
    apt("install", f"{GIVEN}/ood.deb")
    told = [run("ood", "init", SITE, f"{GIVEN}/site.tar.gz", "--database", "postgres")]
    told.append(run("ood", "start", SITE))
    counts = [notes()]
    write()
    counts.append(notes())
    told.append(run("ood", "backup", "--to", "/srv/backups"))
    key = run("ood", "backup", "key").split()[-1]
    Path("/root/key").write_text(key)
    write()
    lose_server()
    told.append(run("ood", "restore", "--from", "/srv/backups", "--key-file", "/root/key", "--yes"))
    wait_until(lambda: get(80, HOST).status == 200, "the site answers again")
    counts.append(notes())
    print(json.dumps({"notes": counts, "told": told}))


if __name__ == "__main__":
    main()
