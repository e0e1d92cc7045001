"""Edits an app's archive, as its owner could."""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ood.common.progress import ProgressMeter
from ood.control.exports.tar_writer import write_tar


@contextmanager
def repack(file: Path) -> Iterator[Path]:
    """Yield the unpacked archive; then pack it again, with a valid checksum."""
    with tempfile.TemporaryDirectory() as directory:
        subprocess.run(("tar", "-xf", file, "-C", directory), check=True)
        (top,) = Path(directory).iterdir()
        (top / "checksum").unlink()
        yield top
        with file.open("wb") as output:
            write_tar(top, top.name, output, ProgressMeter(""))
