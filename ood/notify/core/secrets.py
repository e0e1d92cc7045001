"""Masks an app's secrets in text that leaves the machine."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterable, Iterator
from urllib.parse import quote, quote_plus, unquote

from ood.errors import mask_credentials
from ood.model.secrecy.values import HIDDEN
from ood.text.truncation import TRUNCATION_MARK

SECRET_CHARACTERS_MIN = 4
"""Masking shorter values would garble every line."""
QUERY_STRING = re.compile(r"(?<=[\w/]\?)[^\s'\".][^\s'\"]*")
"""The query of a URL in a text; not JavaScript's ``?.``."""
_URL_PASSWORD = re.compile(r"://[^:/@\s]*:([^\s]+)@")
_AFTER_USER = re.compile(r"^(?:Bearer |Basic |[\w.-]+:(?!/))(\S{8,})$")
_KEY = re.compile(r"[A-Za-z0-9_-]{16,}")
"""If it has a digit, a key within a longer value, such as a URL or JSON; it may be logged alone."""
_LABELLED = re.compile(
    r"""((?:passw(?:or)?d|secret|token|api[_-]?key|authorization|cookie)[\w-]{,20}["']?\s?[:=]\s?"""
    r"""|\bBearer\s)(?!(?:YES|NO)\))(?:"[^"]*"|'[^']*'|(?:(?:Basic|Bearer)\s)?[^\s&,;]+)""",
    re.IGNORECASE,
)
"""Secrets that ood doesn't know, such as those in an app's own files, if they have a label."""
_CUT_LOGIN = re.compile(
    rf"(://[^:/@\s]{{0,200}}:)[^/@\s]{{1,200}}?(?={re.escape(TRUNCATION_MARK)})"
)
"""The beginning of a password in a URL that was cut before its ``@``."""


def secrets_to_mask(secrets: Iterable[tuple[str, str]], public: Collection[str] = ()) -> set[str]:
    """Return the strings to mask in messages: the texts of secrets, in their usual encodings.

    :param public: values that are no secret, such as the app's names.
    """
    found = (text for _, secret in secrets if secret not in public for text in _spellings(secret))
    return {text for text in found if len(text) >= SECRET_CHARACTERS_MIN}


def _spellings(value: str) -> Iterator[str]:
    passwords = _URL_PASSWORD.findall(value) + _AFTER_USER.findall(value)
    keys = (key for key in _KEY.findall(value) if any(map(str.isdigit, key)))
    for text in (value, *value.splitlines(), *passwords, *map(unquote, passwords), *keys):
        yield text.strip()
        yield quote(text, safe="", errors="replace")
        yield quote(text, safe="!'()*", errors="replace")  # encodeURIComponent
        yield quote_plus(text, safe="*", errors="replace").replace("~", "%7E")  # a form
        yield json.dumps(text, ensure_ascii=False)[1:-1]


def mask(text: str, secrets: Iterable[str]) -> str:
    """Replace secrets in ``text`` with ``***``, including any that truncation has cut short.

    A text may have been cut long before, even in the app's own process.
    """
    return _LABELLED.sub(rf"\1{HIDDEN}", mask_command(text, secrets))


def mask_command(text: str, secrets: Iterable[str]) -> str:
    """Like :func:`mask`, but keep what only has a secret's label, such as ``API_KEY=VALUE``."""
    for secret in sorted(secrets, key=len, reverse=True):
        text = _without_beginnings(text.replace(secret, HIDDEN), secret)
    return _CUT_LOGIN.sub(rf"\1{HIDDEN}", mask_credentials(text))


def mask_excerpt(text: str, secrets: Iterable[str]) -> str:
    """Mask secrets and visitors' query strings in text from an app's log."""
    return QUERY_STRING.sub(HIDDEN, mask(text, secrets))


def _without_beginnings(text: str, secret: str) -> str:
    beginning = secret[:SECRET_CHARACTERS_MIN]
    at = text.find(beginning) if TRUNCATION_MARK in text else -1
    while at >= 0:
        end = text.rfind(
            TRUNCATION_MARK, at + len(beginning), at + len(secret) + len(TRUNCATION_MARK)
        )
        while end >= 0 and not secret.startswith(text[at:end]):
            end = text.rfind(TRUNCATION_MARK, at + len(beginning), end + len(TRUNCATION_MARK) - 1)
        if end >= 0:
            text = text[:at] + HIDDEN + text[end:]
        at = text.find(beginning, at + 1)
    return text
