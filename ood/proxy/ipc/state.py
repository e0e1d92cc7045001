"""The proxy processes' state: keyed sections, whose changes the service sends."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property
from operator import eq
from typing import Any

import msgspec

from ood.interfaces import Certificate
from ood.model.document import App, Settings
from ood.model.http.rules import Redirect
from ood.model.monitoring.health import HealthState
from ood.proxy.core.assets.releases import AppAssets
from ood.proxy.core.rules.paths import FileRedirects

Key = int | str | tuple[str, str]
COMMON = ""
"""Key of the files that belong to no app."""
SIGNED = ""
"""Placeholder fingerprint: the service signs a certificate on demand."""
MACHINES = "machines"
"""Pseudo-scheme of the port on which other machines forward requests."""


class ListeningPort(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A port on which the service tells proxy processes to accept connections.

    :ivar app: the app that gets all of this port's requests; empty to route by Host header.
    :ivar scheme: ``http``, ``https``, or ``machines`` for requests from other cluster members.
    """

    port: int
    app: str = ""
    scheme: str = "http"


class WorkerState(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The details that a proxy process needs to send connections to one worker of an app.

    :ivar instance: the worker's number within the app.
    :ivar accepting: whether the worker takes new connections.
    :ivar lingers: whether the worker now serves only its existing sticky-session clients.
    :ivar port: the local port to connect to; 0 if sockets are passed to the worker instead.
    :ivar server: the ID of the server object, inside the Node.js process, that receives passed
        sockets; None if there is none.
    :ivar http2: whether the worker speaks only cleartext HTTP/2; None if unknown.
    :ivar head_bytes: the largest request head that the worker accepts.
    :ivar owner: the user ID that must own the listener on ``port``; None for any.
    :ivar own_ports: the ports on which the app believes that visitors reach it.
    """

    app: str
    instance: int
    accepting: bool
    lingers: bool = False
    port: int = 0
    server: int | None = None
    http2: bool | None = None
    head_bytes: int = 16_384
    owner: int | None = None
    own_ports: tuple[int, ...] = ()


class Availability(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Tells a proxy process whether requests should wait while an app has no worker ready.

    :ivar obstacle: the reason to refuse requests at once; empty if they should wait.
    :ivar seconds: how long a request may wait.
    :ivar retry_seconds: the time until ood next tries to start the app; 0 if no try is planned.
    :ivar asleep: whether the app is scaled to zero, so that a request has to wake it.
    """

    obstacle: str
    seconds: float
    retry_seconds: int = 0
    asleep: bool = False


class RuleFiles(msgspec.Struct, frozen=True, dict=True):
    """The contents of the files that an app's rules name: error pages, redirects, client CAs.

    :ivar error_pages: each page's content, by HTTP status or name.
    :ivar redirects: the entries of the app's redirects file; None without a usable one.
    :ivar client_ca: the CAs that must have issued clients' certificates.
    """

    error_pages: Mapping[str, bytes] = {}
    redirects: Mapping[str, Redirect] | None = None
    client_ca: bytes = b""

    @cached_property
    def listed(self) -> FileRedirects | None:
        return None if self.redirects is None else FileRedirects(self.redirects)


NO_FILES = RuleFiles()


class MachineState(msgspec.Struct, frozen=True):
    """A cluster member's address and apps, for forwarding requests to it.

    :ivar address: its IP address.
    :ivar port: the port on which the member accepts forwarded requests.
    :ivar secret: the key for the sticky-session cookies of the member's workers.
    :ivar apps: the apps that it serves, each with the number of its workers.
    """

    address: str
    port: int
    secret: bytes
    apps: Mapping[str, int]


class MachinesCertificate(msgspec.Struct, frozen=True):
    """The shared certificate that authenticates the proxies of a cluster.

    :ivar naming: a shared value from which all members derive the same cookie names.
    """

    certificate_pem: bytes
    key_pem: bytes
    naming: bytes


class ClusterState(msgspec.Struct, frozen=True):
    """The members and shared certificate of a cluster, as sent to proxy processes.

    :ivar me: the name of the proxy's own machine.
    :ivar machines: all answering machines by name, including this one.
    """

    me: str
    certificate: MachinesCertificate
    machines: Mapping[str, MachineState]


class ProxyState(msgspec.Struct, kw_only=True, omit_defaults=True):
    """The configuration and state that the service replicates to each proxy process.

    In an :class:`Update`, it holds only the changed entries.

    :ivar settings: the global settings that the proxy needs.
    :ivar sites: apps by name, without the secrets of their programs and sources.
    :ivar files: error pages, redirects and client CAs by app; the key "" applies to all apps.
    :ivar pushes: the URL paths of git push webhooks, by app.
    :ivar certificates: by fingerprint.
    :ivar names: each host name's certificate fingerprint; empty if it is signed on demand.
    :ivar signer: changes when certificates signed by the service must be requested again.
    :ivar tokens: the responses to pending ACME http-01 challenges, by token.
    :ivar challenges: the certificates for pending ACME tls-alpn-01 challenges, by host.
    :ivar cluster: the other machines.
    :ivar health: the health of upstream servers, by app and address.
    :ivar availability: whether requests should wait for a worker, by app.
    :ivar workers: all apps' workers, by an ID that is never reused.
    :ivar loads: the number of open connections, by worker ID.
    :ivar peers: the other proxy processes' numbers; each comes with a socket to share connections.
    :ivar caches: the same numbers; each comes with a socket to share cached responses.
    :ivar ports: the listening ports, by their descriptor in the service; each comes with its
        socket.
    :ivar assets: the public hashed files of the apps that have any.
    """

    settings: Settings | None = None
    sites: dict[str, App] = {}
    files: dict[str, RuleFiles] = {}
    pushes: dict[str, tuple[bytes, ...]] = {}
    certificates: dict[str, Certificate] = {}
    names: dict[str, str] = {}
    signer: int | None = None
    tokens: dict[str, bytes] = {}
    challenges: dict[str, Certificate] = {}
    cluster: ClusterState | None = None
    health: dict[tuple[str, str], HealthState] = {}
    availability: dict[str, Availability] = {}
    workers: dict[int, WorkerState] = {}
    loads: dict[int, int] = {}
    peers: dict[int, None] = {}
    caches: dict[int, None] = {}
    ports: dict[int, ListeningPort] = {}
    assets: dict[str, AppAssets] = {}

    def apply(self, update: Update) -> None:
        """Apply an update: this state then equals the sender's."""
        for section, keys in update.removed.items():
            for key in keys:
                getattr(self, section).pop(key, None)
        for section in update.sections():
            value = getattr(update.changed, section)
            if isinstance(value, dict):
                getattr(self, section).update(value)
            else:
                setattr(self, section, value)


class Update(msgspec.Struct, frozen=True, tag=True, array_like=True):
    """A message from the service with changes to a proxy process's state.

    If a socket is attached, the update has a single key, to which the socket belongs.

    :ivar changed: the new and changed entries.
    :ivar removed: the keys to delete, by field of :class:`ProxyState`. A key that is also in
        ``changed`` moves to the end.
    """

    changed: ProxyState = msgspec.field(default_factory=ProxyState)
    removed: Mapping[str, tuple[Key, ...]] = {}

    def sections(self) -> set[str]:
        """Return the names of the sections that it changes."""
        changed = {
            section for section in SECTIONS if getattr(self.changed, section) not in (None, {})
        }
        return changed | {section for section, keys in self.removed.items() if keys}


SECTIONS = ProxyState.__struct_fields__


def diff_states(old: ProxyState, new: ProxyState) -> Update:
    """Return the update that turns ``old`` into ``new``."""
    changed: dict[str, Any] = {}
    removed: dict[str, tuple[Key, ...]] = {}
    for section in SECTIONS:
        before, now = getattr(old, section), getattr(new, section)
        if now is before:
            continue
        if not isinstance(now, dict):
            changed[section] = None if now == before else now
            continue
        moved = _moved(before, now) if section == "sites" else frozenset()
        changed[section] = {
            key: value
            for key, value in now.items()
            if key in moved
            or key not in before
            or (before[key] is not value and before[key] != value)
        }
        gone = tuple(key for key in before if key not in now or key in moved)
        if gone:
            removed[section] = gone
    return Update(ProxyState(**changed), removed)


def _moved(old: dict[Any, Any], new: dict[Any, Any]) -> frozenset[Any]:
    """Return the keys that must be reinserted to match the order of ``new``.

    Of two apps with the same host, the first gets its requests.
    """
    kept = [key for key in old if key in new]
    settled = [*map(eq, kept, new), False].index(False)
    return frozenset(kept[settled:])
