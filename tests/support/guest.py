"""Helpers for modules that install ood inside :mod:`tests.support.container`."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ood.common.paths import SYSTEM_BACKUPS, SYSTEM_HOME
from ood.common.system import SYSTEM_PATH
from tests.support.load import Load
from tests.support.ood import wait_until


def run(*command: str, typed: str = "") -> str:
    """Run a command and return all of its output; fail with the journal if it fails."""
    done = subprocess.run(
        command, input=typed, check=False, capture_output=True, text=True, cwd="/"
    )
    output = done.stdout + done.stderr
    if done.returncode != 0:
        journal = run("journalctl", "-n", "40", "-o", "cat")
        raise AssertionError(f"{command}: {output}\n{journal}")
    return output


def prepare() -> None:
    """Make the container look like a server that has never had ood."""
    assert os.environ.get("OOD_TEST_GUEST"), "this deletes data: it only runs in the container"
    os.environ.update(PATH=SYSTEM_PATH, DEBIAN_FRONTEND="noninteractive")
    del os.environ["PYTHONPATH"]
    Path("/usr/sbin/policy-rc.d").unlink(missing_ok=True)  # images block service starts
    Path("/var/lib/man-db/auto-update").unlink(missing_ok=True)  # indexing is slow
    run("rm", "-rf", str(SYSTEM_HOME), str(SYSTEM_BACKUPS))


def purge_with_data() -> str:
    """Purge the package, and agree to delete the apps' data."""
    return run("env", "DEBIAN_FRONTEND=teletype", "dpkg", "--purge", "ood", typed="yes\n")


@contextmanager
def visitors(host: str, keep_alive: int, short: int) -> Iterator[None]:
    """Send requests to port 80 during a block, and check that none fails."""
    load = Load(80, keep_alive, short, host=host)

    def wait_for_traffic() -> None:
        enough = load.requests + 20
        wait_until(lambda: load.failures or load.requests > enough, "visitors are served")

    load.start()
    try:
        wait_for_traffic()
        yield
        wait_for_traffic()
    finally:
        load.stop()
    assert not load.failures, load.failures
