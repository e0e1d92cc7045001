"""The app keys that control request handling."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from ood.model import rulevalues, valuetypes
from ood.model.appvalues import DIRECTORY
from ood.model.document import App, names_by_key
from ood.model.rules import RATE_MAX
from ood.model.schema.key import Key
from ood.model.upstreams import UPSTREAMS
from ood.model.valuetypes import ValueType, checked_text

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
    seconds: int = valuetypes.integer(0, HSTS_SECONDS_MAX).parse(value)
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
        found: bool = valuetypes.BOOLEAN.parse(value)
    except ValueError:
        milliseconds: int = valuetypes.DURATION.parse(value)
        return milliseconds
    return found


UPSTREAM_KEYS: Mapping[str, Key] = {
    "upstreams": Key(UPSTREAMS, "Servers that requests are forwarded to (type proxy)."),
    "balance": Key(
        valuetypes.choice("leastConn", "roundRobin", "random", "ipHash", "cookie"),
        "How the next server is chosen (type proxy); ipHash and cookie do the same as sticky.",
        in_project=True,
    ),
    "healthInterval": Key(
        valuetypes.DURATION,
        "Interval between health checks of a server (type proxy), which request "
        "healthPath or only connect; 0 is off.",
        in_project=True,
    ),
    "maxFails": Key(
        valuetypes.integer(1, 1000),
        "Consecutive failures after which a server gets no requests (type proxy).",
        in_project=True,
    ),
    "failTimeout": Key(
        valuetypes.DURATION,
        "How long a server gets no requests after failed ones (type proxy).",
        in_project=True,
    ),
    "sticky": Key(
        valuetypes.choice("off", "ip", "cookie"),
        "Whether clients stay with their worker or server, by address or by a cookie. "
        "With a cookie, all requests are proxied.",
        in_project=True,
    ),
}


FILE_KEYS: Mapping[str, Key] = {
    "root": Key(
        DIRECTORY,
        "Directory to serve (type static); by default the app's own.",
        in_project=True,
    ),
    "index": Key(
        _FILE_NAME,
        "File served for a directory (type static).",
        in_project=True,
    ),
    "fallback": Key(
        _FILE_PATH,
        "File served for missing paths without an extension, for single-page applications"
        " (type static).",
        in_project=True,
    ),
    "precompressed": Key(
        valuetypes.BOOLEAN,
        "Whether FILE.br, FILE.zst or FILE.gz is served to clients that accept it, unless "
        "it is older than FILE (type static).",
        in_project=True,
    ),
    "cacheControl": Key(
        _HEADER_VALUE,
        "Cache-Control header of files (type static).",
        in_project=True,
    ),
}


CACHE_KEYS: Mapping[str, Key] = {
    "cache": Key(
        ValueType(
            _cache,
            "true, false, or a time such as 10s",
            {"anyOf": [{"type": "boolean"}, valuetypes.DURATION.json_schema]},
            unit="ms",
        ),
        "Whether ood keeps responses as their Cache-Control allows; with a time also those without "
        "one, for anonymous visitors. All requests are then proxied.",
        in_project=True,
    )
}


HTTPS_KEYS: Mapping[str, Key] = {
    "https": Key(
        valuetypes.choice("auto", "off", "only"),
        "Plain HTTP: auto redirects browsers to HTTPS if the host has a certificate, off "
        "never does, only always does.",
        in_project=True,
    ),
    "hsts": Key(
        HSTS,
        "Whether, and for how long, browsers may only use HTTPS. This can't be revoked "
        "before it expires.",
        in_project=True,
    ),
    "tls": Key(
        valuetypes.choice("terminate", "passthrough"),
        "Whether ood terminates TLS, or passes connections through to the app.",
        in_project=True,
    ),
}


RULE_KEYS: Mapping[str, Key] = {
    "frontend": Key(
        DIRECTORY,
        "Directory with a front end's built pages, relative to the sources. ood serves its files, "
        "and its index.html for pages that the app doesn't know.",
        in_project=True,
    ),
    "routes": Key(
        rulevalues.ROUTES,
        "Other apps for requests below a path; strip removes the path, restore adds it "
        "again to redirects and cookies.",
    ),
    "redirects": Key(
        rulevalues.REDIRECTS,
        "Redirects of paths or host names; those of host names keep path and query.",
        in_project=True,
    ),
    "redirectsFile": Key(
        rulevalues.REDIRECTS_FILE,
        "File with redirects, relative to cwd: CSV, Netlify's _redirects, an nginx map or "
        "Apache's Redirect; the default status is 301.",
        in_project=True,
    ),
    "rewrites": Key(
        rulevalues.REWRITES,
        "Paths that are replaced before the app gets them; the query is kept.",
        in_project=True,
    ),
    "headers": Key(
        rulevalues.RESPONSE_HEADERS,
        "Headers that are set or removed in responses.",
        in_project=True,
    ),
    "requestHeaders": Key(
        rulevalues.REQUEST_HEADERS,
        "Headers that are set or removed in requests to the app.",
        in_project=True,
    ),
    "rules": Key(
        rulevalues.RULES,
        "Overrides some of these settings for requests below a path; headers also for "
        "files with an extension.",
        in_project=True,
    ),
    "basicAuth": Key(
        rulevalues.USERS, "Users who can log in with HTTP Basic authentication.", in_project=True
    ),
    "basicAuthPaths": Key(
        rulevalues.PATHS,
        "Paths that basicAuth protects, with all below them; by default everything.",
        in_project=True,
    ),
    "allow": Key(
        rulevalues.NETWORKS,
        "Addresses that have access, and no others. If deny matches too, the longer prefix wins.",
        in_project=True,
    ),
    "deny": Key(
        rulevalues.NETWORKS,
        "Addresses that have no access; wins over allow for the same network.",
        in_project=True,
    ),
    "clientCa": Key(
        valuetypes.TEXT,
        "File with CA certificates, relative to cwd: only clients with a certificate of these CAs "
        "have access, over HTTPS.",
        in_project=True,
    ),
    "rateLimit": Key(
        rulevalues.RATE,
        "Maximum rate of requests from one client (an IPv4 address or IPv6 /64).",
        in_project=True,
    ),
    "rateLimitBurst": Key(
        valuetypes.integer(1, RATE_MAX),
        "Requests that a client can send at once; by default the number in rateLimit.",
        in_project=True,
    ),
    "rateLimitAllow": Key(
        rulevalues.NETWORKS, "Addresses to which rateLimit doesn't apply.", in_project=True
    ),
    "bodyLimit": Key(
        rulevalues.BODY_SIZE,
        "Maximum size of a request's body; larger ones get status 413.",
        in_project=True,
    ),
    "requestBuffering": Key(
        valuetypes.BOOLEAN,
        "Whether the app gets a request only when its whole body has arrived, and with its length.",
        in_project=True,
    ),
    "responseTimeout": Key(
        valuetypes.DURATION,
        "Time that the app has to begin its response; then the status is 504. By default "
        "unlimited.",
        in_project=True,
    ),
    "errorPages": Key(
        rulevalues.PAGES,
        "HTML files that replace ood's error pages; relative to cwd.",
        in_project=True,
    ),
    "maintenanceAllow": Key(rulevalues.NETWORKS, "Addresses that have access during maintenance."),
    "requestId": Key(
        valuetypes.BOOLEAN,
        "Whether the app gets X-Request-Id and traceparent with each request.",
        in_project=True,
    ),
}


SITE_KEYS: Mapping[str, Key] = {
    **UPSTREAM_KEYS,
    **FILE_KEYS,
    "compress": Key(
        valuetypes.BOOLEAN,
        "Whether ood compresses responses; all requests are then proxied.",
        in_project=True,
    ),
    **CACHE_KEYS,
    **HTTPS_KEYS,
    **RULE_KEYS,
}

UPSTREAM_FIELDS = tuple(names_by_key(App)[key] for key in UPSTREAM_KEYS)

RULE_FIELDS = tuple(
    name
    for key, name in names_by_key(App).items()
    if key in {*SITE_KEYS, "machines", "maintenance"} - {*UPSTREAM_KEYS}
)
"""Fields of an app that concern ood only, not the app's workers."""
