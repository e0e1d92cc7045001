"""The document: the whole configuration, in typed values.

The store keeps the document, and every part applies it. Only values that differ from their default
are stored, so that better defaults reach everybody who didn't choose otherwise.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from functools import cache, cached_property
from types import MappingProxyType
from typing import Any

import msgspec

from ood.model.apitls import ApiTls
from ood.model.apptypes import LASTING, NODE, PROGRAMS, PROXY, SITES
from ood.model.names import unknown_app
from ood.model.nodeversions import SYSTEM, NodeChoice
from ood.model.notify import NotifyTarget
from ood.model.rules import EVERY_REQUEST, Maintenance, PathRule, Redirect, Route, headers_with
from ood.model.services import Service
from ood.model.upstreams import Upstream

INSPECT = re.compile(r"--inspect(-brk|-wait)?(=|$)")


@cache
def names_by_key(kind: type[msgspec.Struct]) -> Mapping[str, str]:
    """Map user-facing keys to Python field names."""
    names = zip(kind.__struct_encode_fields__, kind.__struct_fields__, strict=True)
    return MappingProxyType(dict(names))


SCHEMA_VERSION = 1
"""Version of the document's format; newer ones are refused."""

HTTP_PORT, HTTPS_PORT = 80, 443
"""The default ports of URLs."""

LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory"
"""The default CA."""


FOUND = "found"
"""Origin of a value that was detected in the release."""


BY_HAND = "set"
"""Origin of a default value that a user set explicitly, so that no release overrides it."""


class Settings(msgspec.Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """Settings of the service as a whole; ``None`` means a default that depends on ood's user.

    :ivar http_port: port for HTTP; 80 for root, 8080 otherwise; 0 is off.
    :ivar https_port: port for HTTPS; 443 for root, 8443 otherwise; 0 is off.
    :ivar api_port: loopback port of the JSON API.
    :ivar edges: number of proxy processes; None: depends on the machine.
    :ivar balancer_engine: engine for L4 services.
    :ivar api_tls: where the API listens for other machines; None: nowhere.
    :ivar metrics_access: ``token`` to protect ``/metrics``, or ``loopback`` for free access from
        there.
    :ivar notify: targets of notifications; contains secrets.
    :ivar error_pages: files for errors of apps without pages of their own.
    :ivar trusted_proxies: networks of proxies whose forwarding headers are trusted.
    :ivar proxy_protocol: networks from which connections begin with the PROXY protocol.
    :ivar cache_size: bytes for stored responses; None: depends on the machine.
    :ivar node_mirror: a mirror to use instead of https://nodejs.org/dist.
    :ivar acme_agree_tos: whether the CA's terms were accepted; None: undecided.
    :ivar backup_to: where backups go; None: on this machine, see :mod:`ood.backups`.
    """

    http_port: int | None = None
    https_port: int | None = None
    api_port: int = 2016
    edges: int | None = None
    balancer_engine: str = "auto"
    api_tls: ApiTls | None = None
    metrics_access: str = "token"
    notify: tuple[NotifyTarget, ...] = ()
    error_pages: Mapping[str, str] = {}
    trusted_proxies: tuple[str, ...] = ()
    proxy_protocol: tuple[str, ...] = ()
    access_log: str = "off"
    cache_size: int | None = None
    acme_agree_tos: bool | None = None
    acme_email: str | None = None
    acme_directory: str = LETS_ENCRYPT
    acme_challenges: tuple[str, ...] = ("http-01", "tls-alpn-01", "dns-01")
    acme_dns_hook: tuple[str, ...] = ()
    acme_profile: str | None = None
    acme_preferred_chain: str | None = None
    acme_eab_kid: str | None = None
    acme_eab_key_file: str | None = None
    acme_ca_file: str | None = None
    node_mirror: str | None = None
    build_timeout: int = 1_800_000
    backup_to: str | None = None
    backup_daily: int = 7
    backup_weekly: int = 4
    backup_monthly: int = 12

    def ports(self, *, root: bool) -> tuple[int, int]:
        """Return the actual HTTP and HTTPS ports."""
        http, https = (HTTP_PORT, HTTPS_PORT) if root else (8080, 8443)
        return (
            http if self.http_port is None else self.http_port,
            https if self.https_port is None else self.https_port,
        )


class App(msgspec.Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True, dict=True):
    """A site or program that ood runs.

    Durations are milliseconds. ``docs/settings.md`` describes each key.

    :ivar port: the app's own loopback port, assigned by ``ood init``; 0: it has none.
    :ivar type: see :mod:`ood.model.apptypes`.
    :ivar running: whether the user started or stopped it.
    :ivar instances: a number, ``max``, or a range such as ``0-4`` or ``1-max``.
    :ivar access_log: the format of its access log; None: as in the settings.
    :ivar overlap: whether a new worker may run beside the one that it replaces; None: depends on
        its type, and on whether a start has failed because of it.
    :ivar cache: whether responses are cached; a duration is the default lifetime.
    :ivar schedule: a job's schedule; None: it runs on demand.
    :ivar timezone: time zone of the schedule; None: the machine's.
    :ivar machines: the machines of a cluster that it runs on; empty: all but witnesses.
    :ivar release: the active release; None: it runs in ``cwd``.
    :ivar node: supported versions of Node; None: as in the site's files.
    :ivar node_choice: the selected version; None: the machine's own.
    :ivar maintenance: set during maintenance.
    :ivar answers: choices for its sources; see :class:`~ood.model.release.Order`.
    :ivar origins: the origin of each value that wasn't set by hand, by key or ``KEY.ENTRY``:
        :data:`~ood.model.document.FOUND`, or the name of the site's own file.
    """

    port: int = 0
    type: str = NODE
    cwd: str = ""
    script: str | None = None
    args: tuple[str, ...] = ()
    node_args: tuple[str, ...] = ()
    interpreter: str = "node"
    node: str | None = None
    env: Mapping[str, str] = {}
    instances: int | str = 1
    idle_timeout: int = 900_000
    wake_on_checks: bool = False
    domains: tuple[str, ...] = ()
    default: bool = False
    user: str | None = None
    group: str | None = None
    handoff: str = "auto"
    wait_ready: bool = False
    listen_timeout: int = 30_000
    kill_timeout: int = 30_000
    stop_signal: str = "SIGTERM"
    health_path: str | None = None
    health_timeout: int = 10_000
    hang_timeout: int = 20_000
    autorestart: bool = True
    min_uptime: int = 1_000
    max_restarts: int = 16
    exp_backoff_restart_delay: int = 100
    restart_delay: int = 0
    overlap: bool | None = None
    max_memory_restart: int | None = None
    memory_limit: int | None = None
    cpu_limit: float | None = None
    cron_restart: str | None = None
    schedule: str | None = None
    timezone: str | None = None
    watch: bool | tuple[str, ...] = False
    ignore_watch: tuple[str, ...] = ()
    spare: int = 0
    access_log: str | None = None
    depends_on: tuple[str, ...] = ()
    part_of: str | None = None
    open_ports: tuple[int, ...] = ()
    machines: tuple[str, ...] = ()
    upstreams: tuple[Upstream, ...] = ()
    balance: str = "leastConn"
    health_interval: int = 1_000
    max_fails: int = 3
    fail_timeout: int = 10_000
    sticky: str = "off"
    https: str = "auto"
    hsts: int = 0
    tls: str = "terminate"
    root: str = ""
    index: str = "index.html"
    fallback: str | None = None
    precompressed: bool = True
    cache_control: str | None = None
    compress: bool = False
    frontend: str = ""
    cache: bool | int = False
    routes: Mapping[str, Route] = {}
    redirects: Mapping[str, Redirect] = {}
    redirects_file: str | None = None
    rewrites: Mapping[str, str] = {}
    headers: Mapping[str, str] = {}
    request_headers: Mapping[str, str] = {}
    basic_auth: Mapping[str, str] = {}
    basic_auth_paths: tuple[str, ...] = ()
    allow: tuple[str, ...] = ()
    deny: tuple[str, ...] = ()
    client_ca: str = ""
    rate_limit: str | None = None
    rate_limit_burst: int | None = None
    rate_limit_allow: tuple[str, ...] = ()
    rules: Mapping[str, PathRule] = {}
    body_limit: int | None = None
    request_buffering: bool = False
    response_timeout: int | None = None
    error_pages: Mapping[str, str] = {}
    maintenance_allow: tuple[str, ...] = ()
    request_id: bool = False
    source: str | None = None
    ref: str | None = None
    on_push: bool = False
    directory: str = ""
    shared: tuple[str, ...] = ()
    maintenance: Maintenance | None = None
    running: bool = False
    release: str | None = None
    node_choice: NodeChoice | None = None
    answers: Mapping[str, str] = {}
    origins: Mapping[str, str] = {}

    @property
    def is_program(self) -> bool:
        """Whether ood runs a program for it."""
        return self.type in PROGRAMS

    @property
    def has_workers(self) -> bool:
        """Whether it has workers that ood keeps running."""
        return self.type in LASTING

    @property
    def is_site(self) -> bool:
        """Whether visitors can reach it."""
        return self.type in SITES

    @property
    def env_port(self) -> int:
        """The app's ``PORT``."""
        own_address = self.env.get("PORT", "")
        return int(own_address) if own_address.isascii() and own_address.isdecimal() else self.port

    @property
    def inspectors(self) -> list[str]:
        """The options that enable Node's inspector."""
        options = [*self.node_args, *self.env.get("NODE_OPTIONS", "").split()]
        return [one for one in options if INSPECT.match(one)]

    @property
    def overlaps(self) -> bool:
        """Whether a new worker can start beside the one that it replaces."""
        if self.overlap is not None:
            return self.overlap
        any_port = (re.search(r"[=:]0$", one) for one in self.inspectors)
        return self.type == NODE and all(any_port)  # only one process can bind a fixed port

    def node_version(self) -> str:
        """The selected version of Node, or ``system``."""
        return SYSTEM if self.node_choice is None else self.node_choice.version

    def worker_range(self) -> tuple[int, int]:
        """Return the smallest and the largest number of workers; ``max`` is one for each usable
        processor.
        """
        if isinstance(self.instances, int):
            return self.instances, self.instances
        least, _, most = self.instances.rpartition("-")
        highest = len(os.sched_getaffinity(0)) if most == "max" else int(most)
        return min(int(least or highest), highest), highest

    def worker_count(self) -> int:
        return self.worker_range()[1]

    @property
    def may_sleep(self) -> bool:
        """Whether the app may scale to zero workers while idle."""
        return self.worker_range()[0] == 0

    def with_rule(self, rule: PathRule, passwords: Mapping[str, str]) -> App:
        """Return the settings for a path that has a rule.

        :param passwords: of all the site's users; the enclosing path may admit fewer.
        """
        changes: dict[str, Any] = {"rules": {}, "headers": headers_with(self.headers, rule.headers)}
        if rule.allow is not None or rule.deny is not None:
            changes |= {"allow": rule.allow or (), "deny": rule.deny or ()}
        if rule.basic_auth is not None:
            users = {user: passwords[user] for user in rule.basic_auth}
            changes |= {"basic_auth": users, "basic_auth_paths": ()}
        if rule.rate_limit is not None:
            burst = rule.rate_limit_burst
            changes |= {"rate_limit": rule.rate_limit or None, "rate_limit_burst": burst}
        for name in ("body_limit", "response_timeout"):
            if getattr(rule, name) is not None:
                changes[name] = getattr(rule, name) or None
        if rule.request_buffering is not None:
            changes["request_buffering"] = rule.request_buffering
        return msgspec.structs.replace(self, **changes)

    def proxied_because(self) -> tuple[str, ...]:
        """The keys that make ood proxy every request."""
        return self._proxied_because

    @cached_property
    def _proxied_because(self) -> tuple[str, ...]:
        names = names_by_key(App)
        keys = tuple(key for key in EVERY_REQUEST if getattr(self, names[key]))
        return (*keys, "sticky") if self.sticky == "cookie" else keys

    @property
    def guards_paths(self) -> bool:
        """Whether it admits other clients at some paths than at others."""
        return bool(self.basic_auth_paths) or any(rule.is_guard for rule in self.rules.values())

    @property
    def is_guarded(self) -> bool:
        """Whether it may refuse a client."""
        limits = (self.basic_auth, self.allow, self.deny, self.client_ca, self.rate_limit)
        return any(limits) or self.maintenance is not None or self.guards_paths

    def stickiness(self) -> str:
        if self.type == PROXY and self.sticky == "off":
            return {"ipHash": "ip", "cookie": "cookie"}.get(self.balance, "off")
        return self.sticky

    def hosts(self, name: str) -> tuple[str, ...]:
        """Return the host names that this app, called ``name``, answers to."""
        known = self._hosts.get(name)
        if known is None:
            known = self._hosts[name] = self._host_names(name) if self.is_site else ()
        return known

    def _host_names(self, name: str) -> tuple[str, ...]:
        own_address = (name,) if "." in name else ()
        redirected = (source for source in self.redirects if not source.startswith("/"))
        return tuple(dict.fromkeys((*own_address, *self.domains, *redirected, f"{name}.localhost")))

    @cached_property
    def _hosts(self) -> dict[str, tuple[str, ...]]:
        """Host names, keyed by app name because an App doesn't know its own name."""
        return {}


CLOSED = App(maintenance=Maintenance())
"""Stands in for a site whose guards are unknown."""


class Document(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    schema: int = SCHEMA_VERSION
    settings: Settings = Settings()
    apps: Mapping[str, App] = {}
    services: tuple[Service, ...] = ()

    def app(self, name: str) -> App:
        """:raises NotFoundError: there is no such app."""
        app = self.apps.get(name)
        if app is None:
            raise unknown_app(name, self.apps)
        return app

    def parts(self, name: str) -> tuple[str, ...]:
        """Return the apps that are parts of the site ``name``."""
        return tuple(one for one, app in self.apps.items() if app.part_of == name != one)

    def enclosing(self, name: str) -> tuple[App, ...]:
        """Return the site that the app ``name`` is a part of, that site's site, and so on.

        One that doesn't exist counts as :data:`CLOSED`, since its guards are unknown.
        """
        return tuple(self.apps.get(site, CLOSED) for site in self._above(name))

    def missing_site(self, name: str) -> str:
        """Return the name of the enclosing site of ``name`` that doesn't exist, if there is one."""
        return next((site for site in self._above(name) if site not in self.apps), "")

    def _above(self, name: str) -> list[str]:
        names = [name]
        while (site := self.apps.get(names[-1], CLOSED).part_of) and site not in names:
            names.append(site)
        return names[1:]

    def inherits_guards(self, name: str) -> bool:
        """Whether the app ``name`` is a part of a site that may refuse a client."""
        return self.apps[name].is_site and any(site.is_guarded for site in self.enclosing(name))

    def proxied_because(self, name: str) -> tuple[str, ...]:
        """Return the keys that make ood proxy every request of the app ``name``."""
        keys = self.apps[name].proxied_because()
        return (*keys, "partOf") if self.inherits_guards(name) else keys

    def with_app(self, name: str, app: App) -> Document:
        return msgspec.structs.replace(self, apps={**self.apps, name: app})

    def without_app(self, name: str) -> Document:
        apps = {other: app for other, app in self.apps.items() if other != name}
        return msgspec.structs.replace(self, apps=apps)

    def sites(self) -> Document:
        """Return the document with only the apps that serve visitors."""
        apps = {name: app for name, app in self.apps.items() if app.is_site}
        others = self.apps.keys() - apps.keys()
        for name in [name for name, app in apps.items() if app.part_of in others]:
            site = next((above for above in self._above(name) if above not in others), None)
            apps[name] = msgspec.structs.replace(apps[name], part_of=site)
        return msgspec.structs.replace(self, apps=apps)


def to_plain(value: msgspec.Struct) -> dict[str, Any]:
    """Return ``value`` as plain JSON values, without defaults."""
    plain: dict[str, Any] = msgspec.to_builtins(value)
    return plain


FIRST_APP_PORT = 3001
"""First port for apps; 3000 remains free for experiments."""


def free_port(document: Document, is_free: Callable[[int], bool] = lambda _: True) -> int:
    """Return the first unused port, starting at :data:`FIRST_APP_PORT`.

    :param is_free: tests whether a port is available.
    """
    taken = {app.port for app in document.apps.values()}
    candidates = (port for port in range(FIRST_APP_PORT, 65536) if port not in taken)
    return next(port for port in candidates if is_free(port))


def urls(name: str, document: Document, root: bool) -> tuple[str, ...]:
    app = document.apps[name]
    if not app.is_site:
        return ()
    http, https = document.settings.ports(root=root)
    scheme, number, usual = "http", http, HTTP_PORT
    if app.tls == "passthrough":  # the app only speaks TLS
        scheme, number, usual = "https", https, HTTPS_PORT
    port = "" if number == usual else f":{number}"
    redirected = {*app.redirects}  # these hosts only redirect
    names = (
        host for host in app.hosts(name) if not host.startswith("*") and host not in redirected
    )
    hosts = names if number else ()
    own_address = f"{scheme}://127.0.0.1:{app.port}"
    return (*(f"{scheme}://{host}{port}" for host in hosts), own_address)
