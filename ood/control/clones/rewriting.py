"""Rewrites the values that would lead a clone to its original, or to any other database."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from ood.model.data.env_references import database_references, portable_url_options
from ood.model.logins import Login
from ood.system.redaction import redact_passwords

NOWHERE = "not-cloned.invalid"
"""Stands in for the host of a database that ood can't copy; it never resolves (RFC 6761)."""

_LOGIN_VARIABLE = re.compile(
    r"(?P<prefix>.*?)(?:(?P<host>HOST|HOSTNAME|SERVER)|(?P<port>PORT)|(?P<user>USER|USERNAME)"
    r"|(?P<password>PASSWORD|PASSWD|PASS|PWD)|(?P<database>DATABASE|NAME|DB))",
    re.IGNORECASE,
)
_URL_PASSWORD = re.compile(r"://[^:/@]*:([^{].*)@")


@dataclass(frozen=True)
class AddressRewriter:
    """Replaces an app's host names, ports and paths in text, and redacts passwords.

    :ivar hosts: maps the original's host names to the clone's; likewise ``ports`` and ``paths``.
    :ivar passwords: the passwords that a clone without secrets must not get.
    """

    hosts: Mapping[str, str] = field(default_factory=dict)
    ports: Mapping[str, str] = field(default_factory=dict)
    paths: Mapping[str, str] = field(default_factory=dict)
    passwords: Collection[str] = ()

    def rewrite_text(self, text: str) -> str:
        text = _replace(text, r"(?<![\w@./-])\.?|//", self.hosts)
        text = _replace(text, r"^|(?:localhost|127\.0\.0\.1|\[::1\]):|(?i:port)[ =]", self.ports)
        return redact_passwords(self.rewrite_path(text).encode(), self.passwords).decode()

    def rewrite_path(self, text: str) -> str:
        return _replace(text, r"(?<![\w.}-])", self.paths)

    def rewrite_json(self, plain: Any) -> Any:
        """Rewrite all strings in a JSON value."""
        if isinstance(plain, Mapping):
            return {key: self.rewrite_json(value) for key, value in plain.items()}
        if isinstance(plain, list | tuple):
            return [self.rewrite_json(value) for value in plain]
        return self.rewrite_text(plain) if isinstance(plain, str) else plain

    def traces(self) -> list[str]:
        """Return the strings that reveal the original's addresses in a built file."""
        local = (f"{host}:{port}" for host in ("localhost", "127.0.0.1") for port in self.ports)
        return [*(f"//{host}" for host in self.hosts), *local, *self.paths]


def _replace(text: str, before: str, words: Mapping[str, str]) -> str:
    if not words:
        return text
    choices = "|".join(map(re.escape, sorted(words, key=len, reverse=True)))
    return re.sub(rf"({before})({choices})(?![\w.-])", lambda at: at[1] + words[at[2]], text)


def rewrite_database_variables(env: Mapping[str, str], logins: Sequence[Login]) -> dict[str, str]:
    """Return a clone's values for the variables that hard-code database credentials or hosts.

    The new values are placeholders, such as ``{postgres.url}``, for the clone's own databases.

    :param env: the original app's environment variables.
    :param logins: the credentials of the databases that are cloned. Any other database gets a host
        name that never resolves.
    """
    changes: dict[str, str] = {}
    for login in logins:
        for variable in (name for name, value in env.items() if value and value == login.password):
            group = dict(_login_variables(env, variable))
            if group.get(variable) == "password":
                changes |= {name: f"{{{login.engine}.{part}}}" for name, part in group.items()}
    for reference in database_references(env):
        variable = reference.variable
        engine = next((login.engine for login in logins if reference.may_be(login)), "")
        scheme, is_url, _ = env[variable].partition("://")
        if is_url and engine:
            changes[variable] = f"{{{engine}.url}}{portable_url_options(env[variable])}"
        elif is_url:
            changes[variable] = f"{scheme}://{NOWHERE}/{reference.database}"
        for name, part in () if is_url else _login_variables(env, variable):
            if engine:
                changes[name] = f"{{{engine}.{part}}}"
            elif part in {"host", "password"}:
                changes[name] = NOWHERE
    return changes


def passwords_in(env: Mapping[str, str], variables: Collection[str]) -> Iterator[str]:
    """Yield the database passwords in the named environment variables, including in URLs."""
    for name in variables:
        yield from _URL_PASSWORD.findall(env[name])
        if (name, "password") in _login_variables(env, name) and "{" not in env[name]:
            yield env[name]


def _login_variables(env: Mapping[str, str], member: str) -> Iterator[tuple[str, str]]:
    """Yield the variables with the same prefix as ``member``, each with its part of a login."""
    if own := _LOGIN_VARIABLE.fullmatch(member):
        for found in filter(None, map(_LOGIN_VARIABLE.fullmatch, env)):
            if found["prefix"] == own["prefix"] and (own["prefix"] or found.lastgroup != "port"):
                yield found[0], str(found.lastgroup)
