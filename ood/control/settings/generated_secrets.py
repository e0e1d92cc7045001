"""Makes new values for the secret variables that ood has generated, and recognizes them."""

from __future__ import annotations

import hashlib
import secrets
from base64 import b64decode, b64encode

from msgspec import structs

from ood.model.apps.variables import GENERATED, GENERATED_BASE64, SECRET_BYTES
from ood.model.deployment.build_variables import ACTIONS_KEY
from ood.model.document import FOUND, App

CHECKSUM_BYTES = 4
"""End of a rotated value, by which ood knows its own from those that a user has set."""


def generated_variables(app: App) -> list[str]:
    """Return the variables whose values ood has generated or rotated."""

    def is_generated(name: str, value: str) -> bool:
        if not (GENERATED_BASE64 if name == ACTIONS_KEY else GENERATED).fullmatch(value):
            return False
        raw = b64decode(value) if name == ACTIONS_KEY else bytes.fromhex(value)
        return app.origins.get(f"env.{name}") == FOUND or raw == _with_checksum(
            raw[:-CHECKSUM_BYTES]
        )

    return sorted(name for name, value in app.env.items() if is_generated(name, value))


def with_rotated_secrets(app: App, former: App | None) -> App:
    """Return ``app`` with the rotated secrets of ``former``, a deleted app of the same name.

    The deleted app's releases may still record the stolen values.
    """
    if former is None or not app.is_program:
        return app
    names = (
        key for key in generated_variables(former) if former.origins.get(f"env.{key}") != FOUND
    )
    return structs.replace(app, env={**{name: former.env[name] for name in names}, **app.env})


def _with_checksum(random: bytes) -> bytes:
    return random + hashlib.sha256(random).digest()[:CHECKSUM_BYTES]


def new_secret_value(name: str) -> str:
    """Return a random secret for a variable, with a checksum that marks it as generated."""
    raw = _with_checksum(secrets.token_bytes(SECRET_BYTES - CHECKSUM_BYTES))
    return b64encode(raw).decode() if name == ACTIONS_KEY else raw.hex()
