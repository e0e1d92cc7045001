"""Finds the variables with which an app signs its tokens and sessions."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import Flag, auto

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
    with_parts,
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
"""Functions that sign, with the position of the secret among their arguments."""
_VERIFIERS = frozenset(
    {PackageValue("jsonwebtoken", "verify"), PackageValue("hono/jwt", "verify")}
    | {PackageValue("jose", "jwtVerify"), PackageValue("jwt-simple", "decode")}
)
"""Functions whose second argument is the secret of a token that anybody may have issued."""
_VERIFY_WITH_OPTIONS = ("express-jwt", "koa-jwt", "hono/jwt")
_SIGN = ("sign", "signAsync", "jwtSign", "createSigner")
_FOR_TOKENS = re.compile("jwt|jsonwebtoken|jose")
_OWN_HMAC = re.compile(r"(?is)(?!.*(?:webhook|x-[\w-]{0,30}signature)).*(?:cookie|session|token)")
"""Code whose HMAC is for the app's visitors."""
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

    :ivar secrets: the variables that sign, with the place that reads each.
    :ivar of_sessions: those that sign cookies, which only the app itself verifies.
    :ivar verifying: the variables that verify tokens.
    :ivar of_hmacs: those with which the app's own code signs sessions or tokens.
    :ivar secondary: those that only stand in for another variable, or are a part of a key.
    :ivar has_unknown_key: whether the app also signs with a key that can't be traced.
    :ivar lifetimes: the variables without which signing a token throws.
    :ivar defaults: the keys that the code uses without the variables.
    :ivar fixed_signing: the keys in the code that sign tokens whatever is set, with their places.
    :ivar fixed_verifying: the same for those that verify tokens.
    """

    secrets: dict[str, str] = field(default_factory=dict)
    lifetimes: set[str] = field(default_factory=set)
    defaults: dict[str, TextValue] = field(default_factory=dict)
    of_sessions: set[str] = field(default_factory=set)
    verifying: set[str] = field(default_factory=set)
    of_hmacs: set[str] = field(default_factory=set)
    secondary: set[str] = field(default_factory=set)
    has_unknown_key: bool = False
    fixed_signing: dict[str, str] = field(default_factory=dict)
    fixed_verifying: dict[str, str] = field(default_factory=dict)


class _Role(Flag):
    """What a call does with a key."""

    SIGNS = auto()
    VERIFIES = auto()
    SESSION = auto()
    HMAC = auto()


def find_signing(index: SourceIndex) -> SigningSettings:
    """Find the secrets and lifetimes with which an app signs its tokens and sessions."""
    flow = DataFlow(index)
    found = _find_keys(flow)
    for lifetime in index.properties("expiresIn"):
        if not file_of(lifetime).mentions("jwt", "Jwt", "JWT", "jsonwebtoken", ".sign"):
            continue  # stored data may expire too
        match flow.values(lifetime):
            case (EnvValue(name, is_converted=False),):
                found.lifetimes.add(name)
            case (Concatenation(((EnvValue(name),), (TextValue(unit),))),) if unit in _UNITS:
                found.lifetimes.add(name)
    return found


def _find_keys(flow: DataFlow) -> SigningSettings:
    found, primary = SigningSettings(), set[str]()
    by_role = {
        _Role.SESSION: found.of_sessions,
        _Role.VERIFIES: found.verifying,
        _Role.HMAC: found.of_hmacs,
    }
    signers = [call for call in flow.index.calls(*_SIGN) if call.dotted != "Math.sign"]
    for role, key in (*_secrets(flow, signs_tokens=bool(signers)), *_other_keys(flow)):
        read = {
            each.name: each.node.place if each.node else "" for each in env_values(with_parts(key))
        }
        found.secrets |= read if _Role.SIGNS in role else {}
        for each, names in by_role.items():
            names.update(read if each in role else ())
        found.secondary.update(read)
        primary.update([*read][:1])
        if (texts := text_values(key)) and texts[0].text:
            found.defaults |= dict.fromkeys(read, texts[0])
            if not read and role in _Role.SIGNS | _Role.VERIFIES:
                fixed = found.fixed_signing if _Role.SIGNS in role else found.fixed_verifying
                fixed[texts[0].text] = texts[0].place
    found.secondary -= primary
    keys = (flow.values(call.argument(1) or call.argument(0)) for call in signers)
    found.has_unknown_key = not all(map(env_values, keys))
    return found


def _secrets(flow: DataFlow, *, signs_tokens: bool) -> Iterator[tuple[_Role, Values]]:
    """Yield the keys that are given to packages that can sign."""
    of_session = _Role.SIGNS | _Role.SESSION
    of_plugin = _Role.SIGNS | _Role.VERIFIES if signs_tokens else _Role.VERIFIES
    for callee, _, nodes in flow.package_calls(*_PACKAGES):
        if callee not in _POSITIONS and callee.package not in _WITH_OPTIONS:
            continue
        arguments, is_for_tokens = [*map(flow.values, nodes)], _FOR_TOKENS.search(callee.package)
        options = tuple(value for values in arguments for value in object_values(values))
        if callee not in _POSITIONS:
            role = of_plugin if is_for_tokens else of_session
            yield from ((role, key) for key in _of_options(flow, options))
            yield role, flow.member(options, "password") if callee.package == "iron-session" else ()
        elif len(arguments) > _POSITIONS[callee] and not _has_key_pair(flow, options):
            yield _Role.SIGNS if is_for_tokens else of_session, arguments[_POSITIONS[callee]]
    for literal in flow.index.objects(*_COMPANIONS):
        is_session = literal.get("resave") or literal.get("saveUninitialized")
        role = of_session if is_session else _Role.SIGNS
        yield from ((role, key) for key in _of_options(flow, (ObjectValue(literal),)))
    for file in flow.index.files("app.keys"):  # Koa
        for keys in file.references("app.keys"):
            yield of_session, flow.values(keys.parent and keys.parent.field("right"))


def _other_keys(flow: DataFlow) -> Iterator[tuple[_Role, Values]]:
    """Yield the keys that verify tokens, and those of the app's own HMACs."""
    packages = sorted({*_VERIFY_WITH_OPTIONS, *(function.package for function in _VERIFIERS)})
    for callee, call, _ in flow.package_calls(*packages):
        if callee in _VERIFIERS and not _KEY_PAIR.search(call.text):
            yield _Role.VERIFIES, flow.values(call.argument(1))
        elif callee.package in _VERIFY_WITH_OPTIONS:
            options = object_values(flow.values(call.argument(0)))
            yield _Role.VERIFIES, flow.member(options, "secret")
    for key in flow.index.properties("secretOrKey"):  # Passport
        yield _Role.VERIFIES, flow.values(key)
    for call in flow.index.calls("createHmac", "importKey"):
        is_hmac = call.name == "createHmac" or "HMAC" in call.text
        if is_hmac and _OWN_HMAC.match(file_of(call).text):
            yield _Role.HMAC, flow.values(call.argument(1))


def _of_options(flow: DataFlow, options: Values) -> Iterator[Values]:
    for path in _NESTED:
        nested = object_values(flow.member(options, *path))
        if not _has_key_pair(flow, nested):
            yield from (flow.member(nested, key) for key in _OPTIONS)


def _has_key_pair(flow: DataFlow, options: Values) -> bool:
    named = (*flow.member(options, "algorithm"), *flow.member(options, "signOptions", "algorithm"))
    return any(isinstance(value, TextValue) and _KEY_PAIR.fullmatch(value.text) for value in named)
