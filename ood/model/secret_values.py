"""Makes, recognizes and sets the values of secret variables."""

from __future__ import annotations

import hashlib
import secrets
from base64 import b64decode, b64encode
from collections.abc import Mapping

from msgspec import structs

from ood.model.apps.variables import ACTIONS_KEY, GENERATED, GENERATED_BASE64, SECRET_BYTES
from ood.model.document import App

CHECKSUM_BYTES = 4
"""End of a value that replaces another, by which ood knows its own from a user's."""


def first_secret_value(name: str) -> str:
    """Return a random secret that counts as generated only while a release supplies it."""
    return _encoded(name, secrets.token_bytes(SECRET_BYTES))


def new_secret_value(name: str) -> str:
    """Return a random secret for a variable, with a checksum that marks it as generated."""
    return _encoded(name, _with_checksum(secrets.token_bytes(SECRET_BYTES - CHECKSUM_BYTES)))


def has_generated_form(name: str, value: str) -> bool:
    return bool((GENERATED_BASE64 if name == ACTIONS_KEY else GENERATED).fullmatch(value))


def has_checksum(name: str, value: str) -> bool:
    """Whether a value is from :func:`new_secret_value`."""
    if not has_generated_form(name, value):
        return False
    raw = b64decode(value) if name == ACTIONS_KEY else bytes.fromhex(value)
    return raw == _with_checksum(raw[:-CHECKSUM_BYTES])


def with_own_variables(app: App, values: Mapping[str, str]) -> App:
    """Set variables as a user would, so that no release, not even an earlier one, changes them."""
    keys = {f"env.{name}" for name in values}
    origins = {key: origin for key, origin in app.origins.items() if key not in keys}
    return structs.replace(app, env={**app.env, **values}, origins=origins)


def _with_checksum(random: bytes) -> bytes:
    return random + hashlib.sha256(random).digest()[:CHECKSUM_BYTES]


def _encoded(name: str, raw: bytes) -> str:
    return b64encode(raw).decode() if name == ACTIONS_KEY else raw.hex()
