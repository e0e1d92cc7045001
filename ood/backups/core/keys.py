"""Formats and parses recovery keys."""

from __future__ import annotations

import base64
import re

KEY_BYTES = 20
"""Length of a recovery key: 160 random bits."""
LABEL = "Recovery key:"
"""Precedes the key where ood shows it."""

_GROUPED = re.compile(r"(?<!-)(?:[A-Z2-7]{4}-){7}[A-Z2-7]{4}(?!-)")
_PLAIN = re.compile(r"[A-Z2-7]{32}")
_DASHES = re.compile("[\u2010-\u2015\u2212]")
"""What word processors make of hyphens."""
_INVISIBLE = re.compile("[\\s\ufeff\u200b]")


def format_recovery_key(secret: bytes) -> str:
    """Format a backup's recovery key as groups of base32, easy to read out and type."""
    return _grouped(base64.b32encode(secret).decode())


def parse_recovery_key(text: str) -> str:
    """Extract a backup's recovery key from pasted or typed text.

    If the text has no key in ood's format, its first non-empty line is taken as the password.
    """
    lines = (line.lstrip("\ufeff").strip().removeprefix(LABEL) for line in text.splitlines())
    keys = [line.strip() for line in lines if line.strip()]
    for candidate in (*keys, "".join(keys)):
        compact = _DASHES.sub("-", _INVISIBLE.sub("", candidate)).upper()
        found = _GROUPED.search(compact) or _PLAIN.fullmatch(compact.replace("-", ""))
        if found:
            return _grouped(found[0].replace("-", ""))
    return keys[0] if keys else ""


def _grouped(plain: str) -> str:
    return "-".join(plain[at : at + 4] for at in range(0, len(plain), 4))
