"""The settings of an app that control request handling."""

import re
from collections.abc import Mapping
from typing import Annotated, Any

from ood.model.apps.program import DIRECTORY
from ood.model.apps.types import HTTP_TYPES, NODE, PROXY, STATIC
from ood.model.http import rule_parsers
from ood.model.http.directories import DIRECTORIES, ServedDirectory
from ood.model.http.rules import RATE_MAX, PathRule, Redirect, Route
from ood.model.http.upstreams import UPSTREAMS, Upstream
from ood.model.settings.key import BasicRow, Group, Holds, Key, Needs, Restriction
from ood.model.settings.program import ProgramSettings
from ood.model.values import kinds
from ood.model.values.kinds import ValueType, checked_text

HSTS_SECONDS = 63_072_000
"""The value of ``true``: two years, as browsers' preload lists require."""
HSTS_SECONDS_MAX = 10 * HSTS_SECONDS
CONCURRENCY_MAX = 100_000
"""Requests at once: as many connections as four proxy processes open to one app."""


_DAYS = re.compile(r"(\d{1,5})\s*d")
_NAME = re.compile(r"[^./][^/]*")
_FIELD_VALUE = re.compile(r"[!-~](?:[\t -~]*[!-~])?")


_FILE_NAME = checked_text(_NAME.fullmatch, "{} is not a file name", "a file name")
_FILE_PATH = checked_text(
    lambda path: all(map(_NAME.fullmatch, path.split("/"))),
    "{} is not a path below cwd",
    "a relative path such as index.html",
)
_HEADER_VALUE = checked_text(
    _FIELD_VALUE.fullmatch, "is not a valid header value", "a header value such as max-age=3600"
)


def _concurrency(value: Any) -> int | str:
    word = "off" if value is False else str(value).strip().lower()
    return word if word in {"auto", "off"} else _FIXED_CONCURRENCY.parse(value)


_FIXED_CONCURRENCY = kinds.integer(1, CONCURRENCY_MAX)
_CONCURRENCY = ValueType(
    _concurrency,
    f"auto, off, or {_FIXED_CONCURRENCY.allowed}",
    {"anyOf": [_FIXED_CONCURRENCY.json_schema, {"type": "string", "enum": ["auto", "off"]}]},
)


def _hsts(value: Any) -> int:
    if value is True or value is False:
        return HSTS_SECONDS if value else 0
    if isinstance(value, str):
        days = _DAYS.fullmatch(value.strip())
        value = int(days[1]) * 86_400 if days else value.strip().lower()
        if value in {"true", "on", "yes", "false", "off", "no"}:
            return HSTS_SECONDS if value in {"true", "on", "yes"} else 0
    seconds: int = kinds.integer(0, HSTS_SECONDS_MAX).parse(value)
    return seconds


HSTS = ValueType(
    _hsts,
    "true, false, or a time: seconds, or days such as 365d",
    {"type": "integer", "minimum": 0, "maximum": HSTS_SECONDS_MAX},
    unit="s",
)


def _cache(value: Any) -> bool | int:
    """Parse ``cache``: a boolean, or a lifetime in milliseconds."""
    try:
        found: bool = kinds.BOOLEAN.parse(value)
    except ValueError:
        milliseconds: int = kinds.DURATION.parse(value)
        return milliseconds
    return found


_CACHE = ValueType(
    _cache,
    "true, false, or a time such as 10s",
    {"anyOf": [{"type": "boolean"}, kinds.DURATION.json_schema]},
    unit="ms",
)


class HttpSettings(ProgramSettings, frozen=True, kw_only=True):
    """An app's settings for request handling: upstreams, HTTPS, routing, access and caching."""

    upstreams: Annotated[
        tuple[Upstream, ...],
        Key(
            UPSTREAMS,
            "Upstream servers that requests are forwarded to (type proxy).",
            holds=Holds.NAMES,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            shape=True,
            group=Group.UPSTREAMS,
        ),
    ] = ()
    balance: Annotated[
        str,
        Key(
            kinds.choice("leastConn", "roundRobin", "random", "ipHash", "cookie"),
            "Load balancing method (type proxy); ipHash and cookie are equivalent to setting "
            "sticky.",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            group=Group.UPSTREAMS,
        ),
    ] = "leastConn"
    health_interval: Annotated[
        int,
        Key(
            kinds.DURATION,
            "Interval between health checks of an upstream server (type proxy); 0 turns them off. "
            "A check requests healthPath if that is set, and otherwise only connects.",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            group=Group.UPSTREAMS,
        ),
    ] = 1_000
    max_fails: Annotated[
        int,
        Key(
            kinds.integer(1, 1000),
            "Number of consecutive failures after which an upstream server is considered down "
            "(type proxy).",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            group=Group.UPSTREAMS,
        ),
    ] = 3
    fail_timeout: Annotated[
        int,
        Key(
            kinds.DURATION,
            "How long an upstream server is considered down after failed requests (type proxy).",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            group=Group.UPSTREAMS,
        ),
    ] = 10_000
    sticky: Annotated[
        str,
        Key(
            kinds.choice("off", "ip", "cookie"),
            "Sticky sessions: keeps each client on one worker or upstream server, by IP address "
            "or by cookie. With cookie, all requests are proxied.",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            group=Group.WORKERS,
        ),
    ] = "off"
    root: Annotated[
        str,
        Key(
            DIRECTORY,
            "Directory to serve (type static); by default the app's directory.",
            holds=Holds.NAMES,
            types=(STATIC,),
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            shape=True,
            group=Group.FILES,
        ),
    ] = ""
    index: Annotated[
        str,
        Key(
            _FILE_NAME,
            "File served for a directory (type static).",
            holds=Holds.NAMES,
            types=(STATIC,),
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            group=Group.FILES,
        ),
    ] = "index.html"
    fallback: Annotated[
        str | None,
        Key(
            _FILE_PATH,
            "File served for missing pages, for single-page applications (type static).",
            holds=Holds.NAMES,
            types=(STATIC,),
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            group=Group.FILES,
        ),
    ] = None
    precompressed: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether FILE.br, FILE.zst or FILE.gz is served to clients that accept it, unless it "
            "is older than FILE (type static).",
            types=(STATIC,),
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            group=Group.FILES,
        ),
    ] = True
    cache_control: Annotated[
        str | None,
        Key(
            _HEADER_VALUE,
            "Cache-Control header of files (type static).",
            holds=Holds.NAMES,
            types=(STATIC,),
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            group=Group.FILES,
        ),
    ] = None
    compress: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether ood compresses responses; all requests are then proxied.",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            cacheable=True,
            group=Group.FILES,
        ),
    ] = False
    cache: Annotated[
        bool | int,
        Key(
            _CACHE,
            "Whether ood caches responses according to their Cache-Control header. With a "
            "duration, responses without that header are also cached, for anonymous visitors. All "
            "requests are then proxied.",
            holds=Holds.NAMES,
            types=(NODE, PROXY),
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            cacheable=True,
            group=Group.FILES,
        ),
    ] = False
    https: Annotated[
        str,
        Key(
            kinds.choice("auto", "off", "only"),
            "When to redirect HTTP to HTTPS: for browsers, once the domain has a certificate "
            "(auto), never (off), or always (only).",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            forwarded=True,
            group=Group.ADDRESSES,
        ),
    ] = "auto"
    hsts: Annotated[
        int,
        Key(
            HSTS,
            "HTTP Strict Transport Security: whether, and for how long, browsers must use HTTPS. "
            "This can't be revoked before it expires.",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            forwarded=True,
            group=Group.ADDRESSES,
        ),
    ] = 0
    tls: Annotated[
        str,
        Key(
            kinds.choice("terminate", "passthrough"),
            "Whether ood terminates TLS, or passes connections through to the app.",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            may_loosen=True,
            forwarded=True,
            group=Group.ADDRESSES,
        ),
    ] = "terminate"
    frontend: Annotated[
        str,
        Key(
            DIRECTORY,
            "Directory with a front end's build output, relative to the source code. ood serves "
            "these files, and falls back to index.html for pages that the app doesn't handle.",
            holds=Holds.NAMES,
            types=(NODE,),
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            cacheable=True,
            shape=True,
            group=Group.FILES,
        ),
    ] = ""
    routes: Annotated[
        Mapping[str, Route],
        Key(
            rule_parsers.ROUTES,
            "Path prefixes that are routed to other apps; strip removes the prefix, and restore "
            "adds it back to redirects and cookies.",
            holds=Holds.NAMES,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            proxied=True,
            group=Group.REQUESTS,
        ),
    ] = {}
    redirects: Annotated[
        Mapping[str, Redirect],
        Key(
            rule_parsers.REDIRECTS,
            "Redirects for paths or domains. A domain redirect keeps the path and query string.",
            holds=Holds.HTTP,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            group=Group.REQUESTS,
            basic=BasicRow(Group.ADDRESSES, "Redirects", "Redirect one path or domain to another."),
        ),
    ] = {}
    redirects_file: Annotated[
        str | None,
        Key(
            rule_parsers.REDIRECTS_FILE,
            "File with redirects, relative to cwd: CSV, Netlify's _redirects, an nginx map or "
            "Apache's Redirect; the default status is 301.",
            holds=Holds.NAMES,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            has_paths=True,
            group=Group.REQUESTS,
        ),
    ] = None
    rewrites: Annotated[
        Mapping[str, str],
        Key(
            rule_parsers.REWRITES,
            "Paths that are rewritten before the request reaches the app. The query string is "
            "kept.",
            holds=Holds.HTTP,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            group=Group.REQUESTS,
        ),
    ] = {}
    headers: Annotated[
        Mapping[str, str],
        Key(
            rule_parsers.RESPONSE_HEADERS,
            "Headers that are set or removed in responses.",
            holds=Holds.HTTP,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            cacheable=True,
            group=Group.REQUESTS,
        ),
    ] = {}
    request_headers: Annotated[
        Mapping[str, str],
        Key(
            rule_parsers.REQUEST_HEADERS,
            "Headers that are set or removed in requests to the app.",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            cacheable=True,
            may_loosen=True,
            group=Group.REQUESTS,
        ),
    ] = {}
    rules: Annotated[
        Mapping[str, PathRule],
        Key(
            rule_parsers.RULES,
            "Per-path overrides of access rules, limits and headers. Headers can also be set by "
            "file extension.",
            fields={"headers": Holds.HTTP, "proxyRedirect": Holds.LOCATION}
            | dict.fromkeys(("denyHidden", "host"), Holds.NAMES)
            | dict.fromkeys(("allow", "deny", "basicAuth", "rateLimit", "match"), Holds.NAMES),
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            restriction=Restriction.PATHS,
            may_loosen=True,
            by_address=True,
            group=Group.REQUESTS,
        ),
    ] = {}
    basic_auth: Annotated[
        Mapping[str, str],
        Key(
            rule_parsers.USERS,
            "Users who can log in with HTTP Basic authentication.",
            holds=Holds.CREDENTIALS,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            restriction=Restriction.APP,
            may_loosen=True,
            group=Group.ACCESS,
            basic=BasicRow(
                Group.VISITORS,
                "Password for visitors",
                "The users who can log in where a password is needed.",
            ),
        ),
    ] = {}
    basic_auth_paths: Annotated[
        tuple[str, ...],
        Key(
            rule_parsers.PROTECTED_PATHS,
            "Path prefixes that basicAuth protects; by default the whole app.",
            holds=Holds.NAMES,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            restriction=Restriction.PATHS,
            may_loosen=True,
            group=Group.ACCESS,
            basic=BasicRow(
                Group.VISITORS,
                "Paths that need the password",
                "Such as /admin, which covers everything below it. Leave empty for the whole app.",
            ),
        ),
    ] = ()
    allow: Annotated[
        tuple[str, ...],
        Key(
            rule_parsers.NETWORKS,
            "IP addresses that are allowed access; all others are denied. If deny also matches, "
            "the longer prefix wins.",
            holds=Holds.NAMES,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            restriction=Restriction.APP,
            may_loosen=True,
            by_address=True,
            group=Group.ACCESS,
        ),
    ] = ()
    deny: Annotated[
        tuple[str, ...],
        Key(
            rule_parsers.NETWORKS,
            "IP addresses that are denied access. Takes precedence over allow for the same "
            "network.",
            holds=Holds.NAMES,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            restriction=Restriction.APP,
            by_address=True,
            group=Group.ACCESS,
        ),
    ] = ()
    client_ca: Annotated[
        str,
        Key(
            kinds.TEXT,
            "File with CA certificates, relative to cwd. Clients must use HTTPS and present a "
            "certificate issued by one of these CAs.",
            holds=Holds.NAMES,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            restriction=Restriction.APP,
            group=Group.ACCESS,
        ),
    ] = ""
    rate_limit: Annotated[
        str | None,
        Key(
            rule_parsers.RATE,
            "Maximum rate of requests from one client (an IPv4 address or IPv6 /64).",
            holds=Holds.NAMES,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            restriction=Restriction.FILTER,
            by_address=True,
            group=Group.ACCESS,
        ),
    ] = None
    rate_limit_burst: Annotated[
        int | None,
        Key(
            kinds.integer(1, RATE_MAX),
            "Number of requests that a client can send in a burst; by default the number in "
            "rateLimit.",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            restriction=Restriction.MINOR,
            may_loosen=True,
            group=Group.ACCESS,
        ),
    ] = None
    rate_limit_allow: Annotated[
        tuple[str, ...],
        Key(
            rule_parsers.NETWORKS,
            "IP addresses that are exempt from rateLimit.",
            holds=Holds.NAMES,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            restriction=Restriction.MINOR,
            may_loosen=True,
            group=Group.ACCESS,
        ),
    ] = ()
    body_limit: Annotated[
        int | None,
        Key(
            rule_parsers.BODY_SIZE,
            "Maximum size of a request body; larger requests get status 413.",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            cacheable=True,
            restriction=Restriction.MINOR,
            group=Group.REQUESTS,
        ),
    ] = None
    request_buffering: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether ood reads the whole request body before passing the request to the app, with "
            "a Content-Length header.",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            group=Group.REQUESTS,
        ),
    ] = False
    response_timeout: Annotated[
        int | None,
        Key(
            kinds.DURATION,
            "How long the app can take to begin its response before ood returns status 504; by "
            "default unlimited.",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            cacheable=True,
            group=Group.REQUESTS,
        ),
    ] = None
    error_pages: Annotated[
        Mapping[str, str],
        Key(
            rule_parsers.PAGES,
            "HTML files that replace ood's error pages; relative to cwd.",
            holds=Holds.NAMES,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            may_loosen=True,
            has_paths=True,
            forwarded=True,
            group=Group.REQUESTS,
        ),
    ] = {}
    maintenance_allow: Annotated[
        tuple[str, ...],
        Key(
            rule_parsers.NETWORKS,
            "IP addresses that bypass maintenance mode.",
            holds=Holds.NAMES,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            may_loosen=True,
            by_address=True,
            group=Group.ACCESS,
        ),
    ] = ()
    request_id: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether the app gets X-Request-Id and traceparent with each request.",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            in_project=True,
            proxied=True,
            group=Group.REQUESTS,
        ),
    ] = False
    concurrency: Annotated[
        int | str,
        Key(
            _CONCURRENCY,
            "How many requests the app gets at once on each server; the rest wait in ood. With "
            "auto, there is a limit only while the app is overloaded.",
            holds=Holds.NAMES,
            types=(NODE, PROXY),
            needs=Needs.NOTHING,
            for_proxy=True,
            proxied=True,
            cacheable=True,
            group=Group.REQUESTS,
        ),
    ] = "auto"
    block_crawlers: Annotated[
        tuple[str, ...],
        Key(
            rule_parsers.CRAWLERS,
            "Crawlers that get status 403, except for /robots.txt: names as in ood traffic, or ai "
            "for all AI crawlers. All requests are then proxied.",
            holds=Holds.NAMES,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            proxied=True,
            restriction=Restriction.MINOR,
            group=Group.ACCESS,
        ),
    ] = ()
    concurrency_exempt: Annotated[
        tuple[str, ...],
        Key(
            rule_parsers.PATHS,
            "Path prefixes whose requests neither wait nor count towards concurrency, such as "
            "those of long polls.",
            holds=Holds.NAMES,
            types=(NODE, PROXY),
            needs=Needs.NOTHING,
            for_proxy=True,
            group=Group.REQUESTS,
        ),
    ] = ()
    forward_auth: Annotated[
        Mapping[str, str],
        Key(
            rule_parsers.AUTH_SERVERS,
            "Authentication server that must admit each request, by path prefix.",
            holds=Holds.HTTP,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            proxied=True,
            restriction=Restriction.PATHS,
            group=Group.ACCESS,
        ),
    ] = {}
    forward_auth_headers: Annotated[
        tuple[str, ...],
        Key(
            rule_parsers.HEADER_NAMES,
            "Headers that the app gets from the authentication server, and never from visitors.",
            holds=Holds.NAMES,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            proxied=True,
            restriction=Restriction.FILTER,
            group=Group.ACCESS,
        ),
    ] = ()
    directories: Annotated[
        Mapping[str, ServedDirectory],
        Key(
            DIRECTORIES,
            "Directories that ood serves, by path prefix; absolute, or relative to cwd.",
            holds=Holds.NAMES,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            proxied=True,
            group=Group.FILES,
        ),
    ] = {}
    basic_auth_preflights: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether CORS preflights need the password too, as with nginx.",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            restriction=Restriction.MINOR,
            group=Group.ACCESS,
        ),
    ] = False
    basic_auth_header: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether the app gets the Authorization header after a login, as with nginx.",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            group=Group.ACCESS,
        ),
    ] = False
    direct_port: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether programs on this server reach the app's own port without request rules, as "
            "behind nginx.",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            group=Group.ACCESS,
        ),
    ] = False
    closed_paths: Annotated[
        Mapping[str, str] | None,
        Key(
            rule_parsers.FILES_BY_PATH,
            "Paths that another host's files may restrict, each with the names of those files.",
            holds=Holds.NAMES,
            set_by="ood deploy and ood start",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            proxied=True,
            cacheable=True,
        ),
    ] = None
    open_paths: Annotated[
        Mapping[str, str],
        Key(
            rule_parsers.FILES_BY_PATH,
            "Paths that are open although another host's files may restrict them, each with the "
            "names of those files.",
            holds=Holds.NAMES,
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            group=Group.ACCESS,
        ),
    ] = {}
    hidden_files: Annotated[
        tuple[str, ...],
        Key(
            rule_parsers.PATHS,
            "Paths of a static site's server scripts, and of files that a forced rule hides.",
            holds=Holds.NAMES,
            set_by="ood deploy and ood start",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
        ),
    ] = ()
    public_files: Annotated[
        tuple[str, ...],
        Key(
            rule_parsers.PATHS,
            "Path prefixes at which ood also serves server code, dumps, env files and other "
            "hosts' configuration.",
            holds=Holds.NAMES,
            types=(NODE, STATIC),
            needs=Needs.NOTHING,
            for_proxy=True,
            group=Group.ACCESS,
        ),
    ] = ()
