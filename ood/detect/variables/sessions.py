"""Finds the variables with which an app signs its tokens and sessions."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from ood.detect.source.index import SourceIndex
from ood.detect.source.scopes import file_of
from ood.detect.source.tracing import DataFlow
from ood.detect.source.values import (
    Concatenation,
    EnvValue,
    ObjectValue,
    PackageValue,
    TextValue,
    Values,
    env_values,
    object_values,
    text_values,
)

_POSITIONS: Mapping[PackageValue, int] = {
    PackageValue("jsonwebtoken", "sign"): 1,
    PackageValue("jwt-simple", "encode"): 1,
    PackageValue("hono/jwt", "sign"): 1,
    PackageValue("@hapi/jwt", "generate"): 1,
    PackageValue("jose", "sign"): 0,
    PackageValue("cookie-parser"): 0,
    PackageValue("cookie-signature", "sign"): 1,
}
"""Functions that sign, with the position of the secret among their arguments.

A secret that only verifies may be another service's, and so may one for a plain HMAC.
"""
_WITH_OPTIONS = frozenset(
    {"express-session", "cookie-session", "client-sessions", "iron-session", "csrf-csrf"}
    | {"@fastify/jwt", "@fastify/cookie", "@fastify/session", "@fastify/secure-session"}
    | {"fastify-jwt", "fast-jwt", "@nestjs/jwt", "next-auth", "next-auth/next", "better-auth"}
    | {"@auth/sveltekit", "@auth/express", "@remix-run/node", "react-router"}
)
"""Packages that take the secret as an option."""
_OPTIONS = ("secret", "secrets", "keys", "getSecret")
_NESTED = ((), ("cookie",), ("useFactory",))
_COMPANIONS = frozenset({"expiresIn", "signOptions", "resave", "saveUninitialized"})
"""Keys that identify options for signing, where the call can't be traced to its package."""
_KEY_PAIR = re.compile(r"(?:RS|ES|PS)\d{3}|EdDSA")
_PACKAGES = sorted({*_WITH_OPTIONS, *(function.package for function in _POSITIONS)})
_UNITS = frozenset({"", "d", "h", "m", "s"})
"""Those that the code may append to a lifetime."""


@dataclass
class SigningSettings:
    """The secrets and lifetimes with which an app signs its tokens and sessions.

    :ivar secrets: variables that can be any random string, with the place that reads each.
    :ivar lifetimes: the variables without which signing a token throws.
    :ivar with_fallback: the secrets that have a default in the code.
    """

    secrets: dict[str, str] = field(default_factory=dict)
    lifetimes: set[str] = field(default_factory=set)
    with_fallback: set[str] = field(default_factory=set)


def find_signing(index: SourceIndex) -> SigningSettings:
    """Find the secrets and lifetimes with which an app signs its tokens and sessions."""
    flow, found = DataFlow(index), SigningSettings()
    for secret in _secrets(flow):
        parts = (
            part for value in secret if isinstance(value, Concatenation) for part in value.parts
        )
        read = [variable for values in (secret, *parts) for variable in env_values(values)]
        found.secrets |= {each.name: each.node.place if each.node else "" for each in read}
        if any(text.text for text in text_values(secret)[:1]):
            found.with_fallback |= {variable.name for variable in read}
    for lifetime in index.properties("expiresIn"):
        if not file_of(lifetime).mentions("jwt", "Jwt", "JWT", "jsonwebtoken", ".sign"):
            continue  # stored data may expire too
        match flow.values(lifetime):
            case (EnvValue(name, is_converted=False),):
                found.lifetimes.add(name)
            case (Concatenation(((EnvValue(name),), (TextValue(unit),))),) if unit in _UNITS:
                found.lifetimes.add(name)
    return found


def _secrets(flow: DataFlow) -> Iterator[Values]:
    for callee, _, nodes in flow.package_calls(*_PACKAGES):
        if callee not in _POSITIONS and callee.package not in _WITH_OPTIONS:
            continue
        arguments = [*map(flow.values, nodes)]
        options = tuple(value for values in arguments for value in object_values(values))
        if callee not in _POSITIONS:
            yield from _of_options(flow, options)
            yield flow.member(options, "password") if callee.package == "iron-session" else ()
        elif len(arguments) > _POSITIONS[callee] and not _has_key_pair(flow, options):
            yield arguments[_POSITIONS[callee]]
    for literal in flow.index.objects(*_COMPANIONS):
        yield from _of_options(flow, (ObjectValue(literal),))
    for file in flow.index.files("app.keys"):  # Koa
        for keys in file.references("app.keys"):
            yield flow.values(keys.parent and keys.parent.field("right"))


def _of_options(flow: DataFlow, options: Values) -> Iterator[Values]:
    for path in _NESTED:
        nested = object_values(flow.member(options, *path))
        if not _has_key_pair(flow, nested):
            yield from (flow.member(nested, key) for key in _OPTIONS)


def _has_key_pair(flow: DataFlow, options: Values) -> bool:
    named = (*flow.member(options, "algorithm"), *flow.member(options, "signOptions", "algorithm"))
    return any(isinstance(value, TextValue) and _KEY_PAIR.fullmatch(value.text) for value in named)
