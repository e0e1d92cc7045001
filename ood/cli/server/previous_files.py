"""The previous version's files, which the package's preinst mounts for the running service.

The service imports modules and starts helper programs for as long as it runs, so it needs its own
version in ``/opt/ood`` until the moment at which it is replaced.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ood.common.programs import run_program
from ood.errors import OodError

PREFIX = Path("/opt/ood")
_MOUNT = re.compile(rf"/(ood\.[^/ ]*) {PREFIX} ")


def previous_files(pid: int | None) -> Path | None:
    """Return the directory that the service ``pid`` sees instead of the installed package."""
    try:
        found = _MOUNT.search(
            Path(f"/proc/{pid}/mountinfo").read_text(encoding="utf-8", errors="replace")
        )
    except OSError:
        return None
    return PREFIX.with_name(found[1]) if found else None


@contextmanager
def showing_installed_files(pid: int | None) -> Iterator[None]:
    """Let the service see the installed package; undo that if it refuses the upgrade."""
    if (previous := previous_files(pid)) is None:
        yield
        return
    enter = ("nsenter", "--target", str(pid), "--mount")
    if (done := run_program((*enter, "umount", "--lazy", str(PREFIX)))).returncode:
        raise OodError(f"can't unmount the previous version: {done.stderr.strip()}")
    try:
        yield
    except OodError:
        run_program((*enter, "mount", "--bind", str(previous), str(PREFIX)))
        raise
