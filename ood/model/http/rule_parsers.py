"""Parses request rules: routes, redirects, headers, access, limits, and rules for a path."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

import msgspec

from ood.model.http.passwords import is_hash
from ood.model.http.rules import (
    BODY_BYTES_MAX,
    ERROR_PAGE_BYTES_MAX,
    ERROR_PAGES,
    GONE,
    HOLD_MS_MAX,
    MESSAGE_LENGTH_MAX,
    RATE_MAX,
    REDIRECT_STATUS_DEFAULT,
    REDIRECT_STATUSES,
    REDIRECTS_FILE_BYTES_MAX,
    REDIRECTS_FILE_LINES_MAX,
    Maintenance,
    PathRule,
    Redirect,
    Route,
    header_key,
)
from ood.model.http.urlpath import is_below, parse_pattern, parse_prefix
from ood.model.values import kinds
from ood.model.values.hostnames import parse_url
from ood.model.values.kinds import LIST_LENGTH_MAX, ValueType
from ood.model.values.names import parse_app_name, parse_domain
from ood.model.values.networks import parse_networks, split_networks
from ood.model.values.units import format_size_bytes

_RATE = re.compile(
    r"(\d{1,7})\s*(?:r|req|requests)?"
    r"(?:\s*(?:/|per)\s*(s|sec|seconds?|m|min|minutes?|h|hours?))?",
    re.IGNORECASE,
)
_TOKEN = re.compile(r"[!#$%&'*+\-.^_`|~0-9A-Za-z]+")
_VALUE = re.compile(r"[\t -~]*")
_TARGET = re.compile(r"[!-~]+")
_ORIGIN = re.compile(r"(https?)://([^/?#]+)(/[^?#]*)?(\?[^#]*)?(#.*)?")
_AUTHORITY = re.compile(r"(\[[0-9a-f:.]+\]|[a-z0-9._-]+)(:\d{1,5})?")
_STATUS_FIRST = re.compile(r"(\d{3})\s+(\S+)")
_STATUS_LAST = re.compile(r"(\S+)\s+(\d{3})")

HOP_BY_HOP = frozenset(
    (
        "connection",
        "keep-alive",
        "proxy-connection",
        "te",
        "trailer",
        "transfer-encoding",
        "upgrade",
        "content-length",
    )
)
"""Fields about the connection or the message's framing, which ood sets itself."""
SET_BY_OOD = frozenset(
    (
        "host",
        "expect",
        "http2-settings",
        "forwarded",
        "x-forwarded-for",
        "x-forwarded-proto",
        "x-forwarded-host",
        "x-forwarded-port",
        "x-forwarded-server",
        "x-real-ip",
    )
)
"""Request fields about the client and the target, which ood sets itself."""


EntryParser = Callable[[str, Any], tuple[str, Any]]
"""``entry(name, value)`` parses an entry of an object; raises ValueError."""


def object_of(
    entry: EntryParser,
    allowed: str,
    one: str,
    schema: Mapping[str, Any],
    names: Callable[[str], str] = str,
) -> ValueType:
    """Return the type of objects whose entries can be set one by one, as ``KEY.NAME``.

    :param one: notation of a single entry, for users who write no JSON.
    :param schema: JSON schema of a value.
    """

    def parse(value: Any) -> dict[str, Any]:
        value = kinds.as_object(value, f"entry: {one}")
        if len(value) > LIST_LENGTH_MAX:
            raise ValueError(f"has {len(value)} entries, more than {LIST_LENGTH_MAX}")
        found: dict[str, Any] = {}
        for name, inner in value.items():
            try:
                key, read = entry(name, inner)
            except ValueError as error:
                raise ValueError(f"{kinds.show_value(name)} {error}") from None
            if key in found:
                raise ValueError(f"{kinds.show_value(name)} is given twice")
            found[key] = read
        return found

    whole = {"type": "object", "additionalProperties": dict(schema)}
    return ValueType(parse, allowed, whole, entries=True, entry_name=names)


def _fields(value: Any, *names: str) -> dict[str, Any]:
    """Return an object with the keys ``names``, which may be JSON text."""
    if isinstance(value, str):
        value = kinds.from_json(value)
    if not isinstance(value, dict):
        raise ValueError(f"has the wrong type: {kinds.type_name(value)}")
    unknown = [name for name in value if name not in names]
    if unknown or names[0] not in value:
        raise ValueError(f"must have {names[0]}, and can only have {', '.join(names)}")
    return value


def _route(name: str, value: Any) -> tuple[str, Route]:
    if isinstance(value, str) and not value.lstrip().startswith("{"):
        app, _, flags = value.strip().partition(" ")
        if flags.split() not in ([], ["strip"], ["strip", "restore"]):
            raise ValueError(f"has {kinds.show_value(flags)} after the app's name")
        value = {"app": app, "strip": "strip" in flags, "restore": "restore" in flags}
    plain = _fields(value, "app", "strip", "restore")
    strip, restore = (kinds.BOOLEAN.parse(plain.get(flag, False)) for flag in ("strip", "restore"))
    if restore and not strip:
        raise ValueError("has restore without strip: there is no removed path to restore")
    return parse_prefix(name), Route(parse_app_name(plain["app"]), strip, restore)


def _source(name: str) -> str:
    return parse_pattern(name) if name.startswith("/") else parse_domain(name)


def parse_redirect(name: str, value: Any) -> tuple[str, Redirect]:
    """Normalize a redirect's source and target.

    :raises ValueError: the redirect is invalid.
    """
    source = _source(name)
    if source.startswith("*"):
        raise ValueError("matches several hosts; redirect each one separately")
    if isinstance(value, str) and not value.lstrip().startswith("{"):
        value = value.strip()
        if match := _STATUS_FIRST.fullmatch(value):
            value = {"to": match[2], "status": int(match[1])}
        elif match := _STATUS_LAST.fullmatch(value):  # as in files of redirects
            value = {"to": match[1], "status": int(match[2])}
        else:
            value = {"to": value}
    plain = _fields(value, "to", "status")
    status = kinds.as_integer(plain.get("status", REDIRECT_STATUS_DEFAULT))
    if str(GONE) in (plain["to"], str(status)):
        if plain["to"] not in ("", str(GONE)):
            raise ValueError(f"has a target, which status {GONE} doesn't allow")
        return source, Redirect("", GONE)
    if status not in REDIRECT_STATUSES:
        raise ValueError(f"has the status {kinds.show_value(status)}")
    target = parse_redirect_target(plain["to"])
    if target.endswith("*") and source.startswith("/") and not source.endswith("/*"):
        raise ValueError("redirects to a path with *, but does not end in /* itself")
    if source.endswith("/*") and is_below(target.encode(), source[:-2].encode()):
        raise ValueError("redirects to a path below itself, which causes a loop")
    if target == source or (not source.startswith("/") and target.lower() == source):
        raise ValueError("redirects to itself")
    return source, Redirect(target, status)


def parse_redirect_target(value: Any) -> str:
    """Normalize a redirect's target: a path, a URL or a host name.

    :raises ValueError: the target is invalid.
    """
    if isinstance(value, str) and ("://" in value or value.startswith("/")):
        value = parse_url(value)
    if not isinstance(value, str) or not _TARGET.fullmatch(value) or len(value) > 2000:
        raise ValueError(f"has an invalid target: {kinds.show_value(value)}")
    if "\\" in value or "*" in value.removesuffix("/*"):
        raise ValueError(f"has an invalid target: {kinds.show_value(value)}")
    if value.startswith("/"):
        if value.startswith("//"):
            raise ValueError("redirects to another host with //; use https:// and the host name")
        return value
    match = _ORIGIN.fullmatch(value)
    if match is not None:
        if not _AUTHORITY.fullmatch(match[2].lower()):
            raise ValueError(f"has an invalid target: {kinds.show_value(value)}")
        return value
    return parse_domain(value)


def _rewrite(name: str, value: Any) -> tuple[str, str]:
    source = parse_pattern(name)
    if not isinstance(value, str):
        raise ValueError(f"has an invalid target: {kinds.type_name(value)}")
    path, mark, query = value.partition("?")
    if mark and not _TARGET.fullmatch(query):
        raise ValueError("has a target with an invalid query")
    try:
        target = parse_pattern(path)
    except ValueError as error:
        raise ValueError(f"has a target that {error}") from None
    if target.endswith("/*") and not source.endswith("/*"):
        raise ValueError("has a target with *, but does not end in /* itself")
    if target == source and not (mark or source.endswith("/*")):  # which normalizes paths
        raise ValueError("is rewritten to itself")
    return source, target + mark + query


def _header(forbidden: frozenset[str]) -> EntryParser:
    def entry(name: str, value: Any) -> tuple[str, str]:
        if not _TOKEN.fullmatch(header_key(name)) or not name.isascii() or len(name) > 100:
            raise ValueError("is not a valid header name")
        lower = header_key(name).replace("_", "-")
        if lower in forbidden or lower.startswith("x-ood-"):
            raise ValueError("can't be changed: ood sets it itself")
        if isinstance(value, bool) or not isinstance(value, str | int):
            raise ValueError(f"has the wrong type: {kinds.type_name(value)}")
        text = str(value).strip(" \t")
        if not _VALUE.fullmatch(text) or len(text) > kinds.TEXT_LENGTH_MAX:
            raise ValueError("has a value with a line break or a non-ASCII character")
        return name, text

    return entry


def _headers(forbidden: frozenset[str], example: str) -> ValueType:
    kind = object_of(
        _header(forbidden),
        'an object such as {"HEADER": "value"}; an empty value removes the header',
        example,
        {"type": "string"},
    )

    def parse(value: Any) -> dict[str, str]:
        found: dict[str, str] = kind.parse(value)
        if len({*map(header_key, found)}) < len(found):
            raise ValueError("contains the same header twice")
        return found

    return ValueType(parse, kind.allowed, kind.json_schema, entries=True, entry_name=header_key)


def _user(name: str, value: Any) -> tuple[str, str]:
    if not name or len(name) > 128 or ":" in name or not name.isprintable():
        raise ValueError("is not a valid user name")
    if not isinstance(value, str) or not is_hash(value):
        # never the value itself: it may be a password
        raise ValueError("is not a password hash; use: ood password APP USER")
    return name, value


def _error_page(name: str, value: Any) -> tuple[str, str]:
    if name not in ERROR_PAGES:
        raise ValueError("is not one of: " + ", ".join(ERROR_PAGES))
    return name, str(kinds.TEXT.parse(value))


def _common_page(name: str, value: Any) -> tuple[str, str]:
    key, path = _error_page(name, value)
    if not path.startswith("/"):
        raise ValueError("is not an absolute path, which is required here")
    return key, path


def _networks(value: Any) -> tuple[str, ...]:
    items = kinds.as_list(value, split_networks)
    if len(items) > LIST_LENGTH_MAX:
        raise ValueError(f"has {len(items)} items, more than {LIST_LENGTH_MAX}")
    found = (parse_networks(str(kinds.TEXT.parse(one))) for one in items)
    return tuple(dict.fromkeys(network for networks in found for network in networks))


def _rate(value: Any) -> str:
    text = str(value).strip() if isinstance(value, str | int) else ""
    match = _RATE.fullmatch(text)
    if match is None or isinstance(value, bool):
        raise ValueError(f"{kinds.show_value(value)} is not a rate")
    number, unit = int(match[1]), (match[2] or "s")[0].lower()
    if not 1 <= number <= RATE_MAX:
        raise ValueError(f"{number} is out of range")
    return f"{number}/{unit}"


def _maintenance(value: Any) -> Maintenance:
    plain = {"message": "", **value} if isinstance(value, dict) else value
    plain = _fields(plain, "message", "hold")
    message, hold = plain["message"], kinds.DURATION.parse(plain.get("hold", 0))
    if not isinstance(message, str) or len(message) > MESSAGE_LENGTH_MAX:
        raise ValueError(
            f"has a message of more than {MESSAGE_LENGTH_MAX} characters, or of the wrong type"
        )
    if any(ord(character) < 32 or ord(character) == 127 for character in message):
        raise ValueError("has a message with a control character")
    if hold > HOLD_MS_MAX:
        raise ValueError(f"holds requests longer than {HOLD_MS_MAX // 1000} s")
    return Maintenance(message, hold)


_TEXT_OR_OBJECT = {"type": ["string", "object"]}

ROUTES = object_of(
    _route,
    'an object such as {"/api": "api"} or {"/api": {"app": "api", "strip": true}}',
    "--set routes./api APP, or 'APP strip', or 'APP strip restore'",
    _TEXT_OR_OBJECT,
    parse_prefix,
)
REDIRECTS = object_of(
    parse_redirect,
    "an object with a target for each path, path/* or host name; a target can begin with "
    f"301, 302, 307 or 308, or be {GONE} for a removed page; more than {LIST_LENGTH_MAX} require a "
    "redirectsFile",
    "--set redirects./old /new, or '301 /new'",
    _TEXT_OR_OBJECT,
    _source,
)
REDIRECTS_FILE = ValueType(
    kinds.TEXT.parse,
    f"a path; the file can have up to {REDIRECTS_FILE_LINES_MAX} lines and "
    f"{REDIRECTS_FILE_BYTES_MAX >> 20} MiB",
    {"type": "string"},
)
REWRITES = object_of(
    _rewrite,
    'an object such as {"/old": "/new", "/old/*": "/new/*"}',
    "--set rewrites./old/* /new/*",
    {"type": "string"},
    parse_pattern,
)
RESPONSE_HEADERS = _headers(HOP_BY_HOP, "--set headers.X-Frame-Options DENY")
REQUEST_HEADERS = _headers(HOP_BY_HOP | SET_BY_OOD, "--set requestHeaders.X-Stage test")
USERS = object_of(
    _user,
    "an object with a hash for each user, created by ood password or htpasswd",
    "ood password APP USER",
    {"type": "string"},
)
USER_NAMES = kinds.list_of(kinds.TEXT.parse, "user names")
PATHS = kinds.list_of(lambda value: parse_prefix(kinds.TEXT.parse(value)), "paths such as /admin")
BEFORE_NEXT_PATH = re.compile(r"(?:[,;\s]|%20)+(?=/)")


def _protected_paths(value: Any) -> tuple[str, ...]:
    """Parse paths, and add those that an item lists: "/admin, /shop" must protect both."""
    items = PATHS.parse(value)
    listed = (parse_prefix(path) for item in items for path in BEFORE_NEXT_PATH.split(item))
    return tuple(dict.fromkeys((*items, *listed)))


PROTECTED_PATHS = replace(PATHS, parse=_protected_paths)
CRAWLERS = kinds.list_of(
    kinds.TEXT.parse, "crawlers' names such as GPTBot, or ai", separator=r"\s*,\s*"
)
NETWORKS = ValueType(
    _networks,
    "addresses, networks and ranges such as 192.0.2.1, 10.0.0.0/8 or 10.0.0.5-10.0.0.20",
    {"type": "array", "items": {"type": "string"}},
)
RATE = ValueType(
    _rate,
    f"requests per second, or with a unit, such as 10/s, 100/m, 1000/h; at most {RATE_MAX}",
    {"type": "string"},
)
BODY_SIZE = ValueType(
    kinds.size_parser(1, BODY_BYTES_MAX),
    f"bytes, or a number with K, M or G, such as 10M; at most {format_size_bytes(BODY_BYTES_MAX)}",
    {"type": "integer", "minimum": 1, "maximum": BODY_BYTES_MAX},
    unit="bytes",
)
PAGES = object_of(
    _error_page,
    f"an object with HTML files of up to {ERROR_PAGE_BYTES_MAX >> 10} KiB for "
    + ", ".join(ERROR_PAGES),
    "--set errorPages.502 /srv/502.html",
    {"type": "string"},
)
COMMON_PAGES = object_of(
    _common_page,
    f"an object with HTML files of up to {ERROR_PAGE_BYTES_MAX >> 10} KiB (absolute paths) for "
    + ", ".join(ERROR_PAGES),
    "--set errorPages.404 /srv/404.html",
    {"type": "string"},
)
MAINTENANCE = ValueType(
    _maintenance,
    f"an object with message, up to {MESSAGE_LENGTH_MAX} characters, and hold, "
    f"up to {HOLD_MS_MAX // 1000} s",
    {
        "type": "object",
        "properties": {"message": {"type": "string"}, "hold": {"type": "integer"}},
    },
)


OFF = ("off", "none", "false", False)
"""Values that switch off the app's own setting."""
_EXTENSION = re.compile(r"\*\.[A-Za-z0-9_-]{1,20}")
_LIKE_HEADERS = re.compile(r"headers?\.(.+)")


def _or_off(parse: Callable[[Any], Any], off: Any) -> Callable[[Any], Any]:
    return lambda value: off if value in OFF or value == off else parse(value)


def _auth_server(name: str, value: Any) -> tuple[str, str]:
    if value in OFF:
        return parse_prefix(name), "off"
    app, _, path = kinds.as_text(value).partition("/")
    if ":" in app:
        raise ValueError("has an address instead of an app's name")
    if not _TARGET.fullmatch(f"/{path}"):
        raise ValueError("has a path with a space or a non-ASCII character")
    return parse_prefix(name), f"{parse_app_name(app)}/{path}"


AUTH_SERVERS = object_of(
    _auth_server,
    'an object such as {"/": "sso/verify", "/webhook": "off"}, where sso is an app, '
    "such as one with upstreams",
    "--set forwardAuth./ APP/PATH",
    {"type": "string"},
    parse_prefix,
)
FILES_BY_PATH = object_of(
    lambda path, files: (parse_prefix(path), kinds.TEXT.parse(files)),
    'an object such as {"/members": "_headers"}',
    "--set openPaths./members FILE",
    {"type": "string"},
    parse_prefix,
)
HEADER_NAMES = kinds.list_of(
    lambda name: _header(HOP_BY_HOP | SET_BY_OOD)(kinds.as_text(name), "")[0],
    "header names such as Remote-User",
)


def _users(value: Any) -> tuple[str, ...]:
    found: tuple[str, ...] = USER_NAMES.parse(value)
    if not found and isinstance(value, str):
        raise ValueError("lists no users; use off to require no password")
    return found


_HIDDEN_NAMES = kinds.list_of(
    kinds.checked_text(
        re.compile(r"!?\.[a-z0-9._-]*").fullmatch, "{} is not a hidden name in lower case", ""
    ).parse,
    "names such as .git",
)
_HOST = kinds.checked_text(_AUTHORITY.fullmatch, "{} is not a host name", "")
_APP_URL = kinds.checked_text(
    re.compile(rf"https?://{_AUTHORITY.pattern}/(?:[!-~]*/)?").fullmatch,
    "{} is not a URL that ends in a slash",
    "",
)
_RULE_PARSERS: Mapping[str, Callable[[Any], Any]] = {
    "allow": NETWORKS.parse,
    "deny": NETWORKS.parse,
    "basicAuth": _or_off(_users, ()),
    "rateLimit": _or_off(RATE.parse, ""),
    "rateLimitBurst": kinds.integer(1, 1_000_000).parse,
    "bodyLimit": _or_off(BODY_SIZE.parse, 0),
    "responseTimeout": _or_off(kinds.DURATION.parse, 0),
    "requestBuffering": kinds.BOOLEAN.parse,
    "headers": RESPONSE_HEADERS.parse,
    "match": kinds.choice("prefix", "exact", "below").parse,
    "byExtension": kinds.BOOLEAN.parse,
    "denyHidden": _or_off(_HIDDEN_NAMES.parse, ()),
    "host": _or_off(_HOST.parse, ""),
    "proxyRedirect": _or_off(_APP_URL.parse, ""),
}
RULE_KEYS = tuple(_RULE_PARSERS)


def _from_words(text: str) -> dict[str, Any]:
    """Convert ``KEY=VALUE ...`` to an object; repeated lists of addresses add up."""
    found: dict[str, Any] = {}
    for word in shlex.split(text):
        key, equals, value = word.partition("=")
        if not equals:
            raise ValueError(f"has {kinds.show_value(word)}, which is not KEY=VALUE")
        header = _LIKE_HEADERS.fullmatch(key)
        if header is not None:
            found.setdefault("headers", {})[header[1]] = value
        elif key in {"allow", "deny"} and key in found:
            found[key] += f",{value}"
        else:
            found[key] = value
    return found


def _scope(name: str) -> str:
    return name.lower() if _EXTENSION.fullmatch(name) else parse_prefix(name)


def rule_fields(value: Any) -> dict[str, Any]:
    """Return the unparsed values by key of a rule that is an object, JSON text or words.

    :raises ValueError: it is none of these, or empty.
    """
    if isinstance(value, str):
        value = kinds.from_json(value) if value.lstrip().startswith("{") else _from_words(value)
    if not isinstance(value, dict) or not value:
        raise ValueError(f"must have at least one of: {', '.join(_RULE_PARSERS)}")
    return value


def _rule(name: str, value: Any) -> tuple[str, PathRule]:
    path, value = _scope(name), rule_fields(value)
    unknown = sorted(set(value) - {*_RULE_PARSERS})
    if unknown:
        raise ValueError(f"has {kinds.show_value(unknown[0])}; allowed: {', '.join(_RULE_PARSERS)}")
    if _EXTENSION.fullmatch(name) and set(value) != {"headers"}:
        raise ValueError("can only set headers, because apps may treat /admin/x.css as /admin")
    parsed = {}
    for key, one in value.items():
        try:
            parsed[key] = _RULE_PARSERS[key](one)
        except ValueError as error:
            raise ValueError(f"has a {key} that {error}") from None
    return path, msgspec.convert(parsed, PathRule)


RULES = object_of(
    _rule,
    'an object such as {"/admin": {"allow": ["10.0.0.0/8"]}, "*.js": {"headers": {...}}}, with '
    + ", ".join(_RULE_PARSERS),
    '--set rules./admin allow=10.0.0.0/8, or "basicAuth=off rateLimit=5/m headers.NAME=VALUE"',
    _TEXT_OR_OBJECT,
    _scope,
)
