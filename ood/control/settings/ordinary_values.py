"""Recognizes the values that are no secret, and decide neither on access nor where data is."""

from __future__ import annotations

import re
from typing import Any

from ood.databases.core.env_references import SCHEMES, WORDS
from ood.model.apps.variables import QUANTITY
from ood.notify.core.secrets import SECRET_NAME

_SENSITIVE_NAME = re.compile(
    r"allow|deny|whitelist|blacklist|blocklist|admin|access|permission|cors|csrf|trust|secur|hook"
    r"|sign_?up|registration|invite|captcha|inspect|crypt|hmac|jwt|licen[cs]e|ldap|oidc|saml"
    r"|data|sqlite|storage|bucket|upload|supabase|couch|elastic|influx|clickhouse|^pg"
    rf"|(?<![a-z])(?:{'|'.join(WORDS)}|dsn|s3|dir|tls|ssl|sso|user(?:name)?)(?![a-z])",
    re.IGNORECASE,
)
_DATA = re.compile(
    rf"(?:.*\{{)?(?:{'|'.join(map(re.escape, SCHEMES))}|jdbc|file|sqlite3?|data(?=\}}))\b"
    r"|.*\.(?:db|sqlite3?)\b",
    re.IGNORECASE,
)
_SWITCH = re.compile(r"true|false|yes|no|on|off|[01]", re.IGNORECASE)
_WORD = r"(?:[A-Z]?[a-z]{1,12}|[A-Z]{1,8}|v?\d{1,6})"
_HOST = r"(?:localhost|\[[\da-f:]+\]|[\d.]{7,15}|(?:[a-z\d-]{1,30}\.)+[a-z]{2,12})(?::\d{1,5})?"
_PLAIN = re.compile(
    rf"{_WORD}(?:[,-]{_WORD})?|(?=.{{,8}}$)(?i:{QUANTITY.pattern})|[a-z.+-]+@{_HOST}"
    rf"|(?:(?:http|ws)s?://[\w.:\[\]-]+|{_HOST}|\{{[a-z]+\}}|\.|{_WORD})?"
    rf"(?:/{_WORD}(?:[._-]{_WORD})?)*/?|--?[a-z_-]+(?:={_WORD})?"
)
"""A word, a quantity, an option, or an address without a login, a query or a random path."""


def is_plain(value: Any) -> bool:
    """Whether a value's form shows that it isn't a key or token."""
    return not isinstance(value, dict) and all(map(_PLAIN.fullmatch, _words(value)))


def is_ordinary_change(key: str, old: Any, new: Any) -> bool:
    """Whether a variable or a list of arguments could return to ``old`` without harm.

    The new value may have any form, since that is where the typo is.
    """
    words = [*_words(old), *_words(new)]
    options = (word for word in words if word.startswith("-") or "=" in word)
    names = [key.removeprefix("env."), *options]
    if any(SECRET_NAME.search(name) or _SENSITIVE_NAME.search(name) for name in names):
        return False
    if all(map(_SWITCH.fullmatch, words)) and new is not None:  # no typo, and it may protect
        return False
    is_path = isinstance(old, str) and old.startswith(("/", "."))  # the data may have moved
    return is_plain(old) and not is_path and not any(map(_DATA.match, words))


def _words(value: Any) -> list[str]:
    items = value if isinstance(value, list) else [] if value is None else [value]
    return [word for item in items for word in str(item).split()]
