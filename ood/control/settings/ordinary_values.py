"""Recognizes the changes that ood may take back by itself: none of a key, of access or of data."""

from __future__ import annotations

import re
from typing import Any

from ood.model.data.env_references import SCHEMES, WORDS
from ood.model.secrecy.settings import secrets_in
from ood.model.secrecy.values import Form, suggests_secret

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


def is_ordinary_change(key: str, old: Any, new: Any) -> bool:
    """Whether a variable or a list of arguments could return to ``old`` without harm.

    The new value may have any form, since that is where the typo is.
    """
    words = [*_words(old), *_words(new)]
    options = (word for word in words if word.startswith("-") or "=" in word)
    names = [key.removeprefix("env."), *options]
    if any(suggests_secret(name) or _SENSITIVE_NAME.search(name) for name in names):
        return False
    if all(map(_SWITCH.fullmatch, words)) and new is not None:  # no typo, and it may protect
        return False
    is_path = isinstance(old, str) and old.startswith(("/", "."))  # the data may have moved
    return not (secrets_in(key, old, Form.KEY) or is_path or any(map(_DATA.match, words)))


def _words(value: Any) -> list[str]:
    items = value if isinstance(value, list) else [] if value is None else [value]
    return [word for item in items for word in str(item).split()]
