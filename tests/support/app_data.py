"""The keeper of apps' users and persistent files, for tests without a service."""

from __future__ import annotations

from functools import partial

from ood.persistent_files.service import AppData

make_app_data = partial(AppData, commanded=lambda _: (), configured=dict)
"""Returns an ``AppData`` that knows of no running commands and no other apps."""
