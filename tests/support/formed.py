"""Form a cluster once per test run and copy its files for later tests."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path

from tests.support import once


def copy_formed(homes: Mapping[str, Path], form: Callable[[], None]) -> None:
    """Fill the machines' ``homes`` with the files of a formed cluster that has been shut down.

    :param form: forms the cluster in ``homes`` and stops it. Called only if no process of this test
        run has done so yet.
    """
    formed = once.directory("-".join(["formed", *homes]))
    with once.alone(formed):
        complete = formed / "complete"
        if not complete.exists():
            form()
            for name, home in homes.items():
                _copy(home, formed / name)
            complete.touch()
            return
    for name, home in homes.items():
        _copy(formed / name, home)


def _copy(source: Path, target: Path) -> None:
    """Copy a directory sparsely: etcd's log is large but mostly empty."""
    subprocess.run(["cp", "-aT", "--sparse=always", str(source), str(target)], check=True)
