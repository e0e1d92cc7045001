"""The first step of the service and the CLI: choosing the encoding.

This module imports very little, because programs import it first.
"""

from __future__ import annotations

import os
import sys


def use_utf8() -> None:
    """Re-execute this process with the same arguments, unless it already uses UTF-8.

    ``LANG=en_US`` without ``.UTF-8`` means Latin-1: Python would then look for a directory
    ``bücher`` under the wrong bytes, and pass those to apps. ``LANG=C`` doesn't have this problem.
    """
    if sys.getfilesystemencoding() != "utf-8":
        os.execv(sys.executable, [sys.executable, "-X", "utf8", *sys.orig_argv[1:]])  # noqa: S606
