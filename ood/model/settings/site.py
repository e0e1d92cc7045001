"""The settings of an app that control request handling."""

import re
from collections.abc import Mapping
from typing import Annotated, Any

from ood.model.apps.program import DIRECTORY
from ood.model.apps.types import (
    NODE,
    PROXY,
    SITES,
    STATIC,
)
from ood.model.http import rule_parsers
from ood.model.http.rules import RATE_MAX, PathRule, Redirect, Route
from ood.model.http.upstreams import UPSTREAMS, Upstream
from ood.model.settings.key import Basic, Group, Key, Needs
from ood.model.settings.program import ProgramSettings
from ood.model.values import kinds
from ood.model.values.kinds import ValueType, checked_text

HSTS_SECONDS = 63_072_000
"""The value of ``true``: two years, as browsers' preload lists require."""
HSTS_SECONDS_MAX = 10 * HSTS_SECONDS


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


class SiteSettings(ProgramSettings, frozen=True, kw_only=True):
    upstreams: Annotated[
        tuple[Upstream, ...],
        Key(
            UPSTREAMS,
            "Servers that requests are forwarded to (type proxy).",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            shape=True,
            group=Group.UPSTREAMS,
        ),
    ] = ()
    balance: Annotated[
        str,
        Key(
            kinds.choice("leastConn", "roundRobin", "random", "ipHash", "cookie"),
            "How the next server is chosen (type proxy); ipHash and cookie do the same as sticky.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            group=Group.UPSTREAMS,
        ),
    ] = "leastConn"
    health_interval: Annotated[
        int,
        Key(
            kinds.DURATION,
            "Interval between health checks of a server (type proxy), which request healthPath or "
            "only connect; 0 is off.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            group=Group.UPSTREAMS,
        ),
    ] = 1_000
    max_fails: Annotated[
        int,
        Key(
            kinds.integer(1, 1000),
            "Consecutive failures after which a server gets no requests (type proxy).",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            group=Group.UPSTREAMS,
        ),
    ] = 3
    fail_timeout: Annotated[
        int,
        Key(
            kinds.DURATION,
            "How long a server gets no requests after failed ones (type proxy).",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            group=Group.UPSTREAMS,
        ),
    ] = 10_000
    sticky: Annotated[
        str,
        Key(
            kinds.choice("off", "ip", "cookie"),
            "Whether clients stay with their worker or server, by address or by a cookie. With a "
            "cookie, all requests are proxied.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            group=Group.WORKERS,
        ),
    ] = "off"
    root: Annotated[
        str,
        Key(
            DIRECTORY,
            "Directory to serve (type static); by default the app's own.",
            types=(STATIC,),
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            shape=True,
        ),
    ] = ""
    index: Annotated[
        str,
        Key(
            _FILE_NAME,
            "File served for a directory (type static).",
            types=(STATIC,),
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            group=Group.FILES,
        ),
    ] = "index.html"
    fallback: Annotated[
        str | None,
        Key(
            _FILE_PATH,
            "File served for missing paths without an extension, for single-page applications "
            "(type static).",
            types=(STATIC,),
            needs=Needs.NOTHING,
            for_edges=True,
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
            for_edges=True,
            in_project=True,
            group=Group.FILES,
        ),
    ] = True
    cache_control: Annotated[
        str | None,
        Key(
            _HEADER_VALUE,
            "Cache-Control header of files (type static).",
            types=(STATIC,),
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            group=Group.FILES,
        ),
    ] = None
    compress: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether ood compresses responses; all requests are then proxied.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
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
            "Whether ood keeps responses as their Cache-Control allows; with a time also those "
            "without one, for anonymous visitors. All requests are then proxied.",
            types=(NODE, PROXY),
            needs=Needs.NOTHING,
            for_edges=True,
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
            "Plain HTTP: auto redirects browsers to HTTPS if the host has a certificate, off "
            "never does, only always does.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            forwarded=True,
            group=Group.ADDRESSES,
        ),
    ] = "auto"
    hsts: Annotated[
        int,
        Key(
            HSTS,
            "Whether, and for how long, browsers may only use HTTPS. This can't be revoked before "
            "it expires.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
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
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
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
            "Directory with a front end's built pages, relative to the sources. ood serves its "
            "files, and its index.html for pages that the app doesn't know.",
            types=(NODE,),
            needs=Needs.NOTHING,
            for_edges=True,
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
            "Other apps for requests below a path; strip removes the path, restore adds it again "
            "to redirects and cookies.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            proxied=True,
            group=Group.ADDRESSES,
        ),
    ] = {}
    redirects: Annotated[
        Mapping[str, Redirect],
        Key(
            rule_parsers.REDIRECTS,
            "Redirects of paths or host names; those of host names keep path and query.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            proxied=True,
            group=Group.ADDRESSES,
            basic=Basic(Group.ADDRESSES, "Redirects", "From a path or host name to another one."),
        ),
    ] = {}
    redirects_file: Annotated[
        str | None,
        Key(
            rule_parsers.REDIRECTS_FILE,
            "File with redirects, relative to cwd: CSV, Netlify's _redirects, an nginx map or "
            "Apache's Redirect; the default status is 301.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            proxied=True,
            has_paths=True,
            group=Group.ADDRESSES,
        ),
    ] = None
    rewrites: Annotated[
        Mapping[str, str],
        Key(
            rule_parsers.REWRITES,
            "Paths that are replaced before the app gets them; the query is kept.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            proxied=True,
            group=Group.ADDRESSES,
        ),
    ] = {}
    headers: Annotated[
        Mapping[str, str],
        Key(
            rule_parsers.RESPONSE_HEADERS,
            "Headers that are set or removed in responses.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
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
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            proxied=True,
            cacheable=True,
            may_loosen=True,
            group=Group.REQUESTS,
            secret=True,
        ),
    ] = {}
    rules: Annotated[
        Mapping[str, PathRule],
        Key(
            rule_parsers.RULES,
            "Overrides some of these settings for requests below a path; headers also for files "
            "with an extension.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            proxied=True,
            guard=True,
            may_loosen=True,
            by_address=True,
            group=Group.REQUESTS,
            secret=True,
        ),
    ] = {}
    basic_auth: Annotated[
        Mapping[str, str],
        Key(
            rule_parsers.USERS,
            "Users who can log in with HTTP Basic authentication.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            proxied=True,
            guard=True,
            may_loosen=True,
            group=Group.REQUESTS,
            basic=Basic(
                Group.VISITORS,
                "Password for visitors",
                "Visitors need one of these logins to see the site.",
            ),
            secret=True,
        ),
    ] = {}
    basic_auth_paths: Annotated[
        tuple[str, ...],
        Key(
            rule_parsers.PATHS,
            "Paths that basicAuth protects, with all below them; by default everything.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            guard=True,
            may_loosen=True,
            group=Group.REQUESTS,
        ),
    ] = ()
    allow: Annotated[
        tuple[str, ...],
        Key(
            rule_parsers.NETWORKS,
            "Addresses that have access, and no others. If deny matches too, the longer prefix "
            "wins.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            proxied=True,
            guard=True,
            may_loosen=True,
            by_address=True,
            group=Group.REQUESTS,
        ),
    ] = ()
    deny: Annotated[
        tuple[str, ...],
        Key(
            rule_parsers.NETWORKS,
            "Addresses that have no access; wins over allow for the same network.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            proxied=True,
            guard=True,
            by_address=True,
            group=Group.REQUESTS,
        ),
    ] = ()
    client_ca: Annotated[
        str,
        Key(
            kinds.TEXT,
            "File with CA certificates, relative to cwd: only clients with a certificate of these "
            "CAs have access, over HTTPS.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            proxied=True,
            guard=True,
            group=Group.REQUESTS,
        ),
    ] = ""
    rate_limit: Annotated[
        str | None,
        Key(
            rule_parsers.RATE,
            "Maximum rate of requests from one client (an IPv4 address or IPv6 /64).",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            proxied=True,
            guard=True,
            by_address=True,
            group=Group.REQUESTS,
        ),
    ] = None
    rate_limit_burst: Annotated[
        int | None,
        Key(
            kinds.integer(1, RATE_MAX),
            "Requests that a client can send at once; by default the number in rateLimit.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            guard=True,
            may_loosen=True,
            group=Group.REQUESTS,
        ),
    ] = None
    rate_limit_allow: Annotated[
        tuple[str, ...],
        Key(
            rule_parsers.NETWORKS,
            "Addresses to which rateLimit doesn't apply.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            guard=True,
            may_loosen=True,
            group=Group.REQUESTS,
        ),
    ] = ()
    body_limit: Annotated[
        int | None,
        Key(
            rule_parsers.BODY_SIZE,
            "Maximum size of a request's body; larger ones get status 413.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            proxied=True,
            cacheable=True,
            guard=True,
            group=Group.REQUESTS,
        ),
    ] = None
    request_buffering: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether the app gets a request only when its whole body has arrived, and with its "
            "length.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            proxied=True,
            group=Group.REQUESTS,
        ),
    ] = False
    response_timeout: Annotated[
        int | None,
        Key(
            kinds.DURATION,
            "Time that the app has to begin its response; then the status is 504. By default "
            "unlimited.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            proxied=True,
            cacheable=True,
        ),
    ] = None
    error_pages: Annotated[
        Mapping[str, str],
        Key(
            rule_parsers.PAGES,
            "HTML files that replace ood's error pages; relative to cwd.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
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
            "Addresses that have access during maintenance.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            may_loosen=True,
            by_address=True,
            group=Group.REQUESTS,
        ),
    ] = ()
    request_id: Annotated[
        bool,
        Key(
            kinds.BOOLEAN,
            "Whether the app gets X-Request-Id and traceparent with each request.",
            types=SITES,
            needs=Needs.NOTHING,
            for_edges=True,
            in_project=True,
            proxied=True,
            group=Group.REQUESTS,
        ),
    ] = False
