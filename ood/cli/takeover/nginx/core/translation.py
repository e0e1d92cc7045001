"""Translates a whole configuration into changes of ood's apps."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import count
from typing import Any

import msgspec

from ood.cli.takeover.nginx.core.directives import Directive
from ood.cli.takeover.nginx.core.handlers import NO_FILES, REQUEST_URI, Backend, Files, Return
from ood.cli.takeover.nginx.core.real_ip import RealIp
from ood.cli.takeover.nginx.core.report import Disk, Report, UnsupportedError
from ood.cli.takeover.nginx.core.settings import SiteSettings, main_proxy, redirect_target
from ood.cli.takeover.nginx.core.sites import Site, read_sites
from ood.cli.takeover.nginx.core.vocabulary import check_vocabulary
from ood.errors import InvalidError
from ood.model.access.changes import admits_more
from ood.model.conflicts import check_change
from ood.model.document import ACCESS_RULE_KEYS, App, Document, Settings, to_plain
from ood.model.http.local_proxies import LOCAL_NETWORKS
from ood.model.schema import changed_app
from ood.model.schema.checks import check_app

NAME_LENGTH_MAX = 40
"""Characters of a host name that go into the name of a new app."""
FIRST_PORT = 29001
"""For new apps. The usual ones may belong to an upstream that is down at the moment."""
REPLACEABLE = frozenset({"domains", "https", "compress", "default", "directPort"})
"""Settings that had no effect on the requests that came through nginx, or only a harmless one."""


class AppChange(msgspec.Struct, frozen=True):
    """New settings of an app, as they are stored.

    :ivar before: their earlier values, with None for a default; None if the app is new.
    """

    app: str
    values: dict[str, Any]
    before: dict[str, Any] | None = None

    def undo_opens(self, app: App) -> bool:
        """Whether ``app`` has got access rules that some requests to nginx would never meet."""
        if self.before is not None and not self.values.keys() & {"directories", "routes"}:
            return False
        rules = {key: value for key, value in self.values.items() if key in ACCESS_RULE_KEYS}
        return app.private or admits_more(app, msgspec.convert(rules, App))


@dataclass
class Translation:
    """The sites of nginx, and the changes that give them to ood, in the order of their use."""

    report: Report
    sites: list[Site]
    changes: list[AppChange] = field(default_factory=list)
    real_ip: RealIp = field(default_factory=RealIp)


def translate(config: Directive, document: Document, disk: Disk) -> Translation:
    """Translate nginx's configuration. The changes are only usable if there is no obstacle."""
    report = Report()
    check_vocabulary(config, report)
    result = Translation(report, read_sites(config, disk, report))
    with report.collecting():
        result.real_ip = _common_real_ip(result.sites, document.settings)
    _Translator(result, document, disk).run()
    return result


def _common_real_ip(sites: Iterable[Site], settings: Settings) -> RealIp:
    """Return the proxies to trust, which ood has one list of for all its apps.

    Locations in which the visitor's address decides nothing needn't agree.
    """
    locations = [location for site in sites for location in site.locations]
    concerned = [each for each in locations if each.proxy or each.policy.depends_on_address]
    trusting = (each.real_ip for each in (*concerned, *locations))
    real_ip = next((each for each in trusting if each.networks), RealIp())
    if real_ip.source is None:
        return real_ip
    for other in concerned:
        if other.real_ip != real_ip:
            place = f"{other.source.file}:{other.source.line}"
            reason = f"would also apply to {place}; to allow that, move it to the http block"
            raise UnsupportedError(real_ip.source, reason)
    others = {*settings.trusted_proxies} - {*LOCAL_NETWORKS} - real_ip.networks
    if others and real_ip.header != settings.real_ip_header:
        raise UnsupportedError(real_ip.source, "needs another header than ood's trustedProxies")
    return real_ip


class _Translator:
    """Gives each site an app: the one behind it, or else a new one."""

    def __init__(self, result: Translation, document: Document, disk: Disk) -> None:
        self._result, self._report, self._disk = result, result.report, disk
        self._document = document
        self._by_port = {app.port: name for name, app in document.apps.items() if app.serves_http}
        self._owners: dict[str, Site] = {}
        self._relays: dict[Backend, str] = {}

    def run(self) -> None:
        sites = self._result.sites
        for site in sorted(sites, key=self._rank):
            if self._redirected_to(site) is None:
                behind = self._app_behind(site)
                is_free = behind and behind not in self._owners
                name = behind if is_free else self._new_name([*site.names, "default"][0])
                self._owners[name] = site
        self._report.obstacles += self._newly_public()
        self._release_names()
        for name, site in self._owners.items():
            with self._report.collecting():
                try:
                    self._configure(name, site)
                except InvalidError as error:
                    reason = f"can't be translated for {name}: {error.message}"
                    raise UnsupportedError(site.locations[0].source, reason) from None

    def _app_behind(self, site: Site) -> str:
        proxy = main_proxy(site)
        return self._by_port.get(proxy.backend.port or -1, "") if proxy else ""

    def _rank(self, site: Site) -> tuple[bool, ...]:
        """Order the sites that compete for an app."""
        is_named = self._app_behind(site) in site.names
        return not is_named, site.locations[0].proxy is None, not site.secure

    def _new_name(self, subject: str) -> str:
        words = "".join(letter if letter.isalnum() else " " for letter in subject[:NAME_LENGTH_MAX])
        base = "-".join(("nginx", *words.split()))
        names = (f"{base}-{number}" if number > 1 else base for number in count(1))
        return next(name for name in names if name not in {*self._document.apps, *self._owners})

    def _redirected_to(self, site: Site) -> Site | None:
        """Return the site whose ``redirects`` can stand for all of ``site``."""
        answer = site.locations[0].handler
        if not isinstance(answer, Return) or len(site.locations) > 1 or site.is_default:
            return None
        if not answer.target.endswith(REQUEST_URI) or any("*" in name for name in site.names):
            return None
        host = answer.target.removesuffix(REQUEST_URI).partition("://")[2]
        for other in self._result.sites:
            is_open = not any(each.policy.deny for each in other.locations[:1])
            has_headers = site.locations[0].headers.items() <= other.locations[0].headers.items()
            if host in other.names and main_proxy(other) and is_open and has_headers:
                return other if site.secure or other.https == "off" else None
        return None

    def _served_names(self) -> set[str]:
        return {name for site in self._result.sites for name in site.names}

    def _newly_public(self) -> Iterator[str]:
        """Yield an obstacle for each app that only nginx has kept from visitors."""
        if self._report.obstacles:
            return  # some sites are missing
        for name, app in self._document.apps.items():
            hosts = {*app.hosts(name)} - self._served_names() - {f"{name}.localhost"}
            hosts |= {"any other name"} if app.default and name not in self._owners else set()
            if hosts and app.running and not (app.private or app.clone_of):
                yield (
                    f"{name} would become public at {', '.join(sorted(hosts))}, which nginx "
                    "doesn't serve; remove that name, or stop the app"
                )

    def _release_names(self) -> None:
        """Take the names of a site away from the apps that don't get it."""
        for name, app in self._document.apps.items():
            own = self._owners.get(name)
            foreign = self._served_names().difference(own.names if own else ())
            if foreign.intersection(app.domains):
                self._change(name, {"domains": [d for d in app.domains if d not in foreign]})

    def _configure(self, name: str, site: Site) -> None:
        app, root = self._document.apps.get(name), site.locations[0]
        self._check_backends(site)
        values = {"directPort": True, **(self._kind(site) if app is None else {})}
        cwd = str(values.get("cwd", "")) if app is None else "" if app.release else app.cwd
        values |= SiteSettings(site, cwd, self._app_for, self._disk, self._report).build()
        values |= {"domains": site.names, "default": site.is_default}
        is_logged = self._document.settings.access_log != "off" or (app and app.access_log)
        if site.logs and not is_logged:
            values["accessLog"] = "combined"
        for other in self._result.sites:
            answer = other.locations[0].handler
            if self._redirected_to(other) is site and isinstance(answer, Return):
                redirect = f"{answer.status} {redirect_target(answer, other.locations[0])}"
                values.setdefault("redirects", {}).update(dict.fromkeys(other.names, redirect))
                if words := [host for host in other.names if "." not in host]:
                    values["domains"] = (*values["domains"], *words)  # or they'd pass for paths
        if app is not None and (own := _own_rules(app, values)):
            reason = f"leads to {name}, whose own {', '.join(own)} would have to be merged with it"
            raise UnsupportedError(root.source, reason)
        self._change(name, values)

    def _check_backends(self, site: Site) -> None:
        for location in site.locations:
            port = location.proxy.backend.port if location.proxy else None
            if port in self._document.settings.ports(root=True):
                reason = "forwards to ood's httpPort, which will close; use the app's own port"
                raise UnsupportedError(location.source, reason)

    def _kind(self, site: Site) -> dict[str, Any]:
        """Return the settings that make a new app a proxy or a static site."""
        if proxy := main_proxy(site):
            return _proxy_app(proxy.backend)
        files = site.locations[0].handler
        path = files.path if isinstance(files, Files) else NO_FILES
        exists = path in self._disk.beginning_with(path)
        return {"type": "static", "cwd": path if exists else NO_FILES}

    def _app_for(self, backend: Backend) -> str:
        """Return the target of a route. The rules of an app's own site must not apply to it."""
        name = self._by_port.get(backend.port or -1)
        if name is not None and name not in self._owners:
            return name
        if backend not in self._relays:
            self._relays[backend] = self._new_name(f"to {name or backend.port or 'upstream'}")
            self._change(self._relays[backend], {"directPort": True, **_proxy_app(backend)})
        return self._relays[backend]

    def _change(self, name: str, values: dict[str, Any]) -> None:
        old = self._document.apps.get(name)
        if old is None:
            taken = {app.port for app in self._document.apps.values()}
            values["port"] = next(port for port in count(FIRST_PORT) if port not in taken)
        new = check_app(name, values) if old is None else changed_app(name, old, values)
        document = self._document.with_app(name, new)
        check_change(self._document, document, root=True)
        before, after = stored_values(old or App(), values), stored_values(new, values)
        changed = {key: value for key, value in after.items() if value != before[key]}
        earlier = None if old is None else stored_values(old, changed)
        self._result.changes.append(AppChange(name, changed, earlier))
        self._document = document


def stored_values(app: App, keys: Iterable[str]) -> dict[str, Any]:
    """Return some settings as JSON values, with None for a default."""
    plain = msgspec.msgpack.decode(msgspec.msgpack.encode(app))
    return {key: plain.get(key) for key in keys}


def _own_rules(app: App, values: dict[str, Any]) -> list[str]:
    """Return the settings of an app that the new ones would replace or bypass."""
    bypassed = {*app.access_rules, "partOf", "routes", "rewrites", "redirects", "requestHeaders"}
    return sorted(to_plain(app).keys() & (bypassed | values.keys()) - REPLACEABLE)


def _proxy_app(backend: Backend) -> dict[str, Any]:
    sticky = "ip" if backend.is_sticky else "off"
    return {"type": "proxy", "upstreams": [*backend.servers], "sticky": sticky}
