"""Remedies that several monitors offer."""

from __future__ import annotations

from shlex import quote

from ood.errors import Remedy

OPEN_FILES = "the open files"
POOL = "the pool's connections"


def restart_to_free(app: str, resource: str) -> Remedy:
    return Remedy(f"To free {resource} until the code is fixed", f"ood restart {quote(app)}")
