"""Finds the variables with which a site signs its tokens and sessions."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from ood.detect.databases.connections import package_calls
from ood.detect.source.flow import Flow, Imported, Joined, Record, Text, Values, Variable
from ood.detect.source.javascript import Script, entries

_POSITIONS: Mapping[Imported, int] = {
    Imported("jsonwebtoken", "sign"): 1,
    Imported("jwt-simple", "encode"): 1,
    Imported("hono/jwt", "sign"): 1,
    Imported("@hapi/jwt", "generate"): 1,
    Imported("jose", "sign"): 0,
    Imported("cookie-parser"): 0,
    Imported("cookie-signature", "sign"): 1,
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
_PACKAGES = "|".join({*_WITH_OPTIONS, *(function.package for function in _POSITIONS)})
_RELEVANT = re.compile(rf"""["'](?:{_PACKAGES})["']|{"|".join(_COMPANIONS)}|app\.keys""")
_COOKIE = re.compile(r"\bsecure\s*:")
_IN_PRODUCTION = re.compile(r"true|.*(?:NODE_ENV|[pP]rod).*")
_OF_COOKIES = frozenset({"httpOnly", "sameSite", "maxAge"})
"""Keys that identify a cookie's options, unlike those of a mail server."""


@dataclass
class Signing:
    """:ivar secrets: variables that can be any random string.
    :ivar lifetimes: variables with the lifetime of a token, without which signing throws, each with
        the unit that the code appends to it.
    :ivar fixed: a secret that no variable can replace.
    """

    secrets: list[str] = field(default_factory=list)
    lifetimes: dict[str, str] = field(default_factory=dict)
    fixed: Text | None = None


def signing(flow: Flow) -> Signing:
    found = Signing()
    for script in flow.scripts(_RELEVANT):
        for secret in _secrets(flow, script):
            found.secrets += _variables(secret)
            texts = [value for value in secret if isinstance(value, Text) and value.text]
            if texts and len(texts) == len(secret):
                found.fixed = found.fixed or texts[0]
        for literal, _ in script.objects:
            match flow.member((Record(script, literal),), "expiresIn"):
                case (Variable(name, is_converted=False),):
                    found.lifetimes[name] = ""
                case (Joined(((Variable(name),), (Text(unit),))),):
                    found.lifetimes[name] = unit
    return found


def secure_cookie(flow: Flow) -> Text | None:
    """Return the option with which a site restricts a cookie to HTTPS in production."""
    for script in flow.scripts(_COOKIE):
        for literal, above in script.objects:
            options = dict(entries(literal))
            value = options.get("secure", ())
            is_cookie = above[-1] == "cookie" or options.keys() & _OF_COOKIES
            if is_cookie and _IN_PRODUCTION.fullmatch("".join(token.text for token in value)):
                return Text("secure", script.path, value[0].line)
    return None


def _secrets(flow: Flow, script: Script) -> Iterator[Values]:
    for written in script.calls:
        for callee, call in package_calls(flow, script, written):
            if callee not in _POSITIONS and callee.package not in _WITH_OPTIONS:
                continue
            arguments = [flow.values(script, argument) for argument in call.arguments]
            options = tuple(value for values in arguments for value in _records(values))
            if callee not in _POSITIONS:
                yield from _of_options(flow, options)
                yield flow.member(options, "password") if callee.package == "iron-session" else ()
            elif len(arguments) > _POSITIONS[callee] and not _has_key_pair(flow, options):
                yield arguments[_POSITIONS[callee]]
    for literal, _ in script.objects:
        if any(key in _COMPANIONS for key, _ in entries(literal)):
            yield from _of_options(flow, (Record(script, literal),))
    for binding in script.bindings.get("app.keys", ()):  # Koa
        yield flow.values(script, binding.expression)


def _records(values: Values) -> Values:
    return tuple(value for value in values if isinstance(value, Record))


def _of_options(flow: Flow, options: Values) -> Iterator[Values]:
    for path in _NESTED:
        nested = _records(flow.member(options, *path))
        if not _has_key_pair(flow, nested):
            yield from (flow.member(nested, key) for key in _OPTIONS)


def _has_key_pair(flow: Flow, options: Values) -> bool:
    named = (*flow.member(options, "algorithm"), *flow.member(options, "signOptions", "algorithm"))
    return any(isinstance(value, Text) and _KEY_PAIR.fullmatch(value.text) for value in named)


def _variables(values: Values) -> list[str]:
    """Return the variables among ``values``, including those to which the code appends a text."""
    parts = (part for value in values if isinstance(value, Joined) for part in value.parts)
    flat = (*values, *(value for part in parts for value in part))
    return [value.name for value in flat if isinstance(value, Variable)]
