"""Finds and overwrites known secrets in text and files."""

from __future__ import annotations

import json
import re
from base64 import b64encode
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote, unquote

from ood.api.access.tokens import PREFIX
from ood.api.sessions import digest_of
from ood.model.secrecy.values import RANDOM
from ood.system.redaction import UNIQUE_LENGTH_MIN, redact_passwords

PIECE_BYTES = 1 << 20
OVERLAP_BYTES = 1 << 13
"""Bytes that are searched twice: more than any secret, with the words before it."""
WEAK_LENGTH_MIN = 6
"""A shorter password, or one of letters only, occurs in examples and in other people's data."""

REGISTRY = "a token of git or npm"

_LOGIN = re.compile(r"""[a-z]://([^\s/@:"']{0,512})(?::([^\s/@"']{0,512}))?@""")
_API_TOKEN = re.compile(rf"{PREFIX}[\w-]{{43}}".encode())
_TOKEN = re.compile(r"(?=.*[A-Z])(?=.*\d)[\w.-]{20,}")
_REGISTRY_LOGIN = re.compile(
    r"""(?im)(?:_authToken|_auth|_password|npmAuthToken|npmAuthIdent|\btoken|\bpassword"""
    r"""|authorization: \w+)["']?[ \t=:]+["']?([^\s"',$}]+)"""
)


class Secret(NamedTuple):
    """One spelling of a secret that must not leave the server.

    :ivar label: says what it is, such as "the recovery key".
    :ivar is_given: whether the app needs it here, and so may have it in its configuration.
    """

    value: str
    label: str
    is_given: bool = False


def spellings(label: str, values: Iterable[str | None], *, is_given: bool = False) -> set[Secret]:
    """Return secrets as they are, and as in URLs and JSON."""
    return {
        Secret(spelling, label, is_given)
        for value in filter(None, values)
        for spelling in (
            value,
            quote(value, safe=""),
            *(json.dumps(value, ensure_ascii=is_ascii)[1:-1] for is_ascii in (True, False)),
        )
    }


def url_passwords(text: str) -> Iterator[str]:
    """Yield the passwords in the URLs of a text, and the tokens that stand in for a user."""
    for user, password in _LOGIN.findall(text):
        if RANDOM.search(user) or _TOKEN.fullmatch(user):
            yield from (user, unquote(user))
        if password not in {"", "x-oauth-basic"} and not password.startswith("$"):
            yield from (password, unquote(password))


def registry_passwords(text: str) -> list[str]:
    """Return the passwords and tokens in the settings of git or a package manager."""
    return [*url_passwords(text), *_REGISTRY_LOGIN.findall(text)]


class SecretSearch:
    """Searches for secrets; a short one counts only where a password is expected."""

    def __init__(self, secrets: Iterable[Secret]) -> None:
        by_value = {one.value: one for one in sorted(secrets, key=lambda one: one.is_given)}
        self.secrets = sorted(by_value.values(), key=lambda one: -len(one.value))

    def find(self, content: bytes) -> Secret | None:
        for secret in self.secrets:
            is_present = secret.value.encode() in content
            if is_present and redact_passwords(content, [secret.value]) != content:
                return secret
        for token in map(bytes.decode, _API_TOKEN.findall(content)):
            digest = b64encode(digest_of(token)).decode()  # all that ood stores of it
            if any(secret.value == digest for secret in self.secrets):
                return Secret(token, "an API token")
        return None

    def find_in_file(self, path: Path) -> Secret | None:
        with path.open("rb") as file:
            content = b""
            while piece := file.read(PIECE_BYTES):
                content = content[-OVERLAP_BYTES:] + piece
                if secret := self.find(content):
                    return secret
        return None

    def overwrite(self, content: bytes) -> bytes:
        return redact_passwords(content, [secret.value for secret in self.secrets])

    def overwrite_json(self, plain: Any) -> Any:
        if isinstance(plain, dict):
            return {key: self.overwrite_json(value) for key, value in plain.items()}
        if isinstance(plain, list | tuple):
            return [*map(self.overwrite_json, plain)]
        return self.overwrite(plain.encode()).decode() if isinstance(plain, str) else plain

    def given(self) -> SecretSearch:
        return SecretSearch(secret for secret in self.secrets if secret.is_given)

    def unmistakable(self, *, in_packages: bool) -> SecretSearch:
        """Return the search for a file that isn't known to hold passwords."""
        return SecretSearch(
            secret
            for secret in self.secrets
            if len(text := secret.value) >= UNIQUE_LENGTH_MIN
            or not (in_packages or text.isalpha() or len(text) < WEAK_LENGTH_MIN)
        )
