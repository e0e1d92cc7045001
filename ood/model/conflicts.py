"""Conflicts between apps and settings: ports, names, rules, and upstream loops."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator, Mapping, Set
from functools import lru_cache
from ipaddress import ip_address, ip_network
from shlex import quote

from ood.errors import Fault, InvalidError
from ood.model.apps.types import PROXY, STATIC
from ood.model.document import App, Document, Settings
from ood.model.http.upstreams import UpstreamAddress
from ood.model.services import Service
from ood.model.timezones import check_new_zones

ADDRESSES_CACHED_MAX = 1024
"""Each change of a setting looks at the upstreams of all apps."""
UNUSED_PORT = "an unused port"
OWN_LISTENERS = "ports that the app itself listens on"
PUBLIC = ("settings.httpPort", "settings.httpsPort")
"""Ports bound on all addresses; the others are loopback only."""


def check_conflicts(document: Document) -> None:
    """Check a configuration for conflicting ports, names and settings.

    :raises InvalidError: with all errors of :func:`find_conflicts`.
    """
    faults = find_conflicts(document)
    if faults:
        raise InvalidError(faults)


def check_change(
    before: Document,
    after: Document,
    *,
    root: bool | None,
    machine: Set[str] = frozenset(),
    stored: bool = False,
) -> None:
    """Check that a change causes no new conflict.

    Existing conflicts don't prevent other changes.

    :param root: as :func:`find_conflicts`.
    :param machine: IP addresses of this machine, for finding loops.
    :param stored: whether the change comes from a backup or another server, and so may have values
        that this machine doesn't support.
    :raises InvalidError: with all new errors.
    """
    for app in () if stored else after.apps.values():
        check_new_zones(before, app)
    faults = find_conflicts(after, root=root, machine=machine)
    if faults:
        known = {
            (old.key, old.problem) for old in find_conflicts(before, root=root, machine=machine)
        }
        new = [fault for fault in faults if (fault.key, fault.problem) not in known]
        if new:
            raise InvalidError(new)


def check_listeners(settings: Settings, *, root: bool) -> None:
    """Check that the service can listen on all of its own ports.

    :param root: whether it runs as root, which decides the default ports.
    :raises InvalidError: two of them are equal.
    """
    faults, _ = _listeners(settings, root=root)
    if faults:
        raise InvalidError(faults)


def find_conflicts(
    document: Document, *, root: bool | None = None, machine: Set[str] = frozenset()
) -> list[Fault]:
    """Return conflicts of names and ports, circular dependencies, and incompatible settings.

    :param root: as :func:`check_listeners`; None ignores what must not keep ood from starting:
        default ports, loops, and the apps that requests go to, which a restore may bring later.
    :param machine: as :func:`check_change`.
    """
    faults, ports = _listeners(document.settings, root=root)
    faults += _proxy_faults(document.settings)
    hosts: dict[str, str] = {}
    default = ""
    for name, app in document.apps.items():
        if app.port and app.port in ports:
            problem = f"{app.port} is already used by {ports[app.port]}"
            faults.append(Fault(f"apps.{name}.port", problem, UNUSED_PORT))
        ports.setdefault(app.port, f"apps.{name}.port")
        for host in app.hosts(name):
            if host in hosts:
                problem = f"{host} belongs to the app {hosts[host]}"
                faults.append(Fault(f"apps.{name}.domains", problem, "unused host names"))
            hosts.setdefault(host, name)
        if app.default and default:
            problem = f"the default app is already {default}"
            faults.append(Fault(f"apps.{name}.default", problem, "a single default app"))
        default = default or (name if app.default else "")
    faults += _web_domain_faults(document)
    faults += _former_name_faults(document)
    faults += _open_port_faults(document.apps, ports)
    if root is not None:
        faults += _balancer_faults(document.services, ports)
        public = frozenset(document.settings.ports(root=root))
        faults += loop_faults(document.apps, public, machine)
    faults += _dependency_cycles(document.apps)
    for name, app in document.apps.items():
        if root is not None:
            faults += _route_faults(name, app, document.apps)
            faults += _auth_server_faults(name, app, document.apps)
        faults += _app_faults(name, app)
    return faults


def _web_domain_faults(document: Document) -> Iterator[Fault]:
    domain = document.settings.web_domain
    for name, app in document.apps.items() if domain else ():
        if domain in (name, *app.hosts(name)):
            problem = f"{domain} can't belong to both the web interface and the app {name}"
            yield Fault("settings.webDomain", problem, "a different domain for each")


def _open_port_faults(apps: Mapping[str, App], ports: dict[int, str]) -> Iterator[Fault]:
    """Yield an error for each port that an app would open, but that is in use."""
    for name, app in apps.items():
        for port in app.open_ports:
            if port in ports:
                problem = f"{port} is already used by {ports[port]}"
                yield Fault(f"apps.{name}.openPorts", problem, OWN_LISTENERS)
            ports.setdefault(port, f"apps.{name}.openPorts")


def _balancer_faults(services: Iterable[Service], ports: Mapping[int, str]) -> list[Fault]:
    """Return an error for each of ood's own ports that an L4 service would intercept."""
    return [
        Fault(
            ports[one.port],
            f"{one.port} is already used by the service {one.id} of ood lb",
            UNUSED_PORT,
        )
        for one in services
        if one.type == "tcp" and (ports.get(one.port) in PUBLIC or _is_local(one, ports))
    ]


def _is_local(service: Service, ports: Mapping[int, str]) -> bool:
    return service.port in ports and service.host in ("127.0.0.1", "0.0.0.0")  # noqa: S104


def _proxy_faults(settings: Settings) -> Iterator[Fault]:
    only = "settings.trustedProxiesOnly"
    if settings.trusted_proxies_only and not settings.trusted_proxies:
        yield Fault(only, "would refuse every visitor", "a proxy in trustedProxies")
    if settings.tunnel_domains and not settings.trusted_proxies:
        problem = "would redirect visitors in a loop"
        yield Fault("settings.tunnelDomains", problem, "the tunnel's address in trustedProxies")
    if settings.listen != "loopback" or _has_loopback(settings.proxy_protocol):
        return
    if not _has_loopback(settings.trusted_proxies):
        problem = "with listen loopback, access rules would see every visitor as 127.0.0.1"
        yield Fault("settings.trustedProxies", problem, "a list that includes 127.0.0.1")
    if settings.trusted_proxies_only:
        problem = "with listen loopback, only the web server in front can refuse direct visitors"
        yield Fault(only, problem, "false")


def _has_loopback(networks: Iterable[str]) -> bool:
    return any(ip_address("127.0.0.1") in ip_network(network) for network in networks)


def _listeners(settings: Settings, *, root: bool | None) -> tuple[list[Fault], dict[int, str]]:
    """Return conflicts among the service's own ports, and the use of each port."""
    ports: dict[int, str] = {settings.api_port: "settings.apiPort"}
    if settings.api_tls is not None:
        ports.setdefault(settings.api_tls.port, "settings.apiTls")
    chosen = (settings.http_port, settings.https_port)
    effective = chosen if root is None else settings.ports(root=root)
    faults = []
    for key, port, configured in zip(("httpPort", "httpsPort"), effective, chosen, strict=True):
        if not port:
            continue
        if port in ports:
            default = " (the default)" if configured is None else ""
            problem = f"{port}{default} is already used by {ports[port]}"
            faults.append(Fault(f"settings.{key}", problem, UNUSED_PORT))
        ports.setdefault(port, f"settings.{key}")
    return faults, ports


def former_name_fault(former: str, name: str) -> Fault:
    """Return the error for using ``former``, which the renamed app ``name`` still reserves."""
    release = f"ood config -a {quote(name)} --unset formerNames (see: ood help domains)"
    problem = f"{former} is reserved as a former name of {name}"
    return Fault(f"apps.{name}.formerNames", problem, f"another name, or this one after {release}")


def _former_name_faults(document: Document) -> list[Fault]:
    owners = document.former_names()
    return [
        former_name_fault(former, name)
        for name, app in document.apps.items()
        for former in app.former_names
        if former in document.apps or owners[former] != name
    ]


def _dependency_cycles(apps: Mapping[str, App]) -> list[Fault]:
    """Return an error for each app that indirectly depends on itself."""
    faults = []
    for name in apps:
        before: set[str] = set()
        pending = list(apps[name].depends_on)
        while pending:
            one = pending.pop()
            if one in apps and one not in before:
                before.add(one)
                pending += apps[one].depends_on
        if name in before:
            problem = f"{name} would wait for itself"
            faults.append(Fault(f"apps.{name}.dependsOn", problem, "apps that don't depend on it"))
    return faults


def _route_faults(name: str, app: App, apps: Mapping[str, App]) -> list[Fault]:
    faults = []
    for path, route in app.routes.items():
        if route.app not in apps:
            problem = f"there is no app {route.app}"
        elif route.app == name:
            problem = f"routes to {name} itself"
        elif not apps[route.app].serves_http:
            problem = f"{route.app} can't receive requests: it has the type {apps[route.app].type}"
        else:
            continue
        others = sorted(other for other, one in apps.items() if one.serves_http and other != name)
        allowed = f"{'other ' if route.app == name else ''}apps: {', '.join(others) or 'none'}"
        faults.append(Fault(f"apps.{name}.routes.{path}", problem, allowed))
    return faults


def _auth_server_faults(name: str, app: App, apps: Mapping[str, App]) -> Iterator[Fault]:
    for path, server in app.auth_servers.items():
        asked = apps.get(server.app)
        if asked is None:
            problem = f"there is no app {server.app}"
        elif not asked.serves_http:
            problem = f"{server.app} can't receive requests: it has the type {asked.type}"
        elif asked.type == STATIC or asked.frontend:
            problem = f"{server.app} serves static files, which would admit everyone"
        else:
            continue
        yield Fault(f"apps.{name}.forwardAuth.{path}", problem, "an authentication server's app")


def _app_faults(name: str, app: App) -> list[Fault]:
    faults = []
    forcing = [key for key in app.proxied_because() if key != "maintenance"]
    if forcing and app.handoff in ("guard", "cluster"):
        problem = f"is {app.handoff}, but {', '.join(forcing)} require ood to see every request"
        faults.append(Fault(f"apps.{name}.handoff", problem, "auto or never"))
    if app.redirects and "redirects" not in forcing:
        forcing.append("redirects")
    if forcing and app.tls == "passthrough":
        problem = f"is passthrough, but {', '.join(forcing)} require ood to see the requests"
        faults.append(Fault(f"apps.{name}.tls", problem, "terminate"))
    for path, directory in app.served_directories.items():
        if app.type == PROXY and not directory.startswith("/"):
            problem = "is relative, but the app has no directory"
            faults.append(Fault(f"apps.{name}.directories.{path}", problem, "an absolute path"))
    if app.basic_auth_paths and not app.basic_auth:
        login = f"keep or add one (ood password {quote(name)} USER)"
        problem = f"protects nothing without a login; {login}, or empty the paths"
        faults.append(Fault(f"apps.{name}.basicAuthPaths", problem))
    for path, rule in app.rules.items():
        unknown = sorted({*(rule.basic_auth or ())} - {*app.basic_auth})
        if unknown:
            problem = f"lists {unknown[0]}, who has no password"
            allowed = f"a user (ood password {quote(name)} USER), or off"
            faults.append(Fault(f"apps.{name}.rules.{path}", problem, allowed))
        if rule.rate_limit_burst is not None and not rule.rate_limit:
            problem = "has a rateLimitBurst without a rateLimit"
            faults.append(Fault(f"apps.{name}.rules.{path}", problem, "set rateLimit as well"))
    if app.rate_limit_burst is not None and app.rate_limit is None:
        problem = "has no effect without rateLimit"
        faults.append(Fault(f"apps.{name}.rateLimitBurst", problem, "set rateLimit as well"))
    return faults


_OWN_PORTS_HOST = "127.0.0.1"
"""Where ood listens on the apps' own ports."""


class _Forwarding:
    """Follows requests that apps forward to ood itself.

    :ivar self_upstreams: for each app, the upstreams that point back at ood, each with the app that
        owns the port; empty for a public port, where the unchanged Host header selects the app.
    """

    def __init__(self, apps: Mapping[str, App], public: Set[int], machine: Set[str]) -> None:
        self._apps = apps
        # No route applies on a direct port, so a request ends there unless the app is a proxy.
        ports = {
            app.port: name for name, app in apps.items() if app.upstreams or not app.direct_port
        }
        self.self_upstreams: dict[str, list[tuple[str, str]]] = {}
        for name, app in apps.items():
            for upstream in app.upstreams:
                target = upstream.parsed_address()
                if target.port in public and (_is_loopback(target) or target.host in machine):
                    self.self_upstreams.setdefault(name, []).append((upstream.address, ""))
                elif target.port in ports and _reaches_own_ports(target):
                    self.self_upstreams.setdefault(name, []).append(
                        (upstream.address, ports[target.port])
                    )

    def loops(self, origin: str, path: str) -> Iterator[tuple[str, str]]:
        """Yield the app and upstream that close each loop for a request to ``origin``."""
        return self._follow(origin, origin, path, [], set())

    def _follow(
        self,
        origin: str,
        name: str,
        path: str,
        passed: list[tuple[str, str]],
        known: set[tuple[str, str]],
    ) -> Iterator[tuple[str, str]]:
        if (name, path) in known:
            return
        known.add((name, path))
        passed.append((name, path))
        app, path = self._routed(name, path)
        for address, entered in self.self_upstreams.get(app, ()):
            if (entered or origin, path) in passed:
                yield app, address
            else:
                yield from self._follow(origin, entered or origin, path, passed, known)
        passed.pop()

    def _routed(self, name: str, path: str) -> tuple[str, str]:
        """Return the app that answers, and the path that it sees."""
        routes = self._apps[name].routes
        found = [one for one in routes if f"{path}/".startswith(f"{one.rstrip('/')}/")]
        if not found:
            return name, path
        longest = max(found, key=len)
        route = routes[longest]
        return route.app, (path[len(longest.rstrip("/")) :] or "/") if route.strip else path


def loop_faults(apps: Mapping[str, App], public: Set[int], machine: Set[str]) -> list[Fault]:
    """Return an error for each upstream that leads back to its own app.

    This finds loops through ood's own ports; marks in CDN-Loop stop all others.

    :param public: ood's HTTP and HTTPS ports.
    :param machine: IP addresses of this machine other than loopback.
    """
    forwarding = _Forwarding(apps, public, machine)
    if not forwarding.self_upstreams:
        return []
    found = {
        loop
        for name, app in apps.items()
        if app.serves_http
        for path in ("/", *app.routes)
        for loop in forwarding.loops(name, path)
    }
    return [
        Fault(
            f"apps.{name}.upstreams",
            f"{address} is ood's own address and leads back to {name}, so requests would loop",
            "the address of a server behind ood",
        )
        for name, address in sorted(found)
    ]


@lru_cache(maxsize=ADDRESSES_CACHED_MAX)
def _is_loopback(target: UpstreamAddress) -> bool:
    if not target.literal:
        return target.host == "localhost" or target.host.endswith(".localhost")
    if not target.host:
        return False  # a unix socket
    address = ipaddress.ip_address(target.host)
    mapped = getattr(address, "ipv4_mapped", None) or address
    return bool(mapped.is_loopback or mapped.is_unspecified)


def local_upstream_ports(app: App) -> set[int]:
    """Return the ports of an app's upstreams on this machine's loopback address."""
    targets = (upstream.parsed_address() for upstream in app.upstreams)
    return {target.port for target in targets if target.port and _is_loopback(target)}


def _reaches_own_ports(target: UpstreamAddress) -> bool:
    """Whether an address leads to 127.0.0.1, where apps' own ports are open."""
    return target.host in (_OWN_PORTS_HOST, "0.0.0.0") or (  # noqa: S104
        not target.literal and _is_loopback(target)
    )
