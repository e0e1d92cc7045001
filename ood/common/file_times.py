"""Times of files. Helper programs import this, so it must not import Twisted."""

from __future__ import annotations

REAL_TIMES_BEGIN = 946_684_800
"""The year 2000. Reproducible builds, such as ``npm pack`` or Nix, give files older timestamps,
which browsers couldn't use to tell two releases apart.
"""
