"""The Debian package of this checkout, which ``scripts/test`` builds once for all tests."""

from __future__ import annotations

import os
from pathlib import Path
from unittest import SkipTest


def built_package() -> Path:
    """Return the package's path, or skip the test."""
    if path := os.environ.get("OOD_TEST_PACKAGE"):
        return Path(path)
    raise SkipTest("OOD_TEST_PACKAGE is not set")
