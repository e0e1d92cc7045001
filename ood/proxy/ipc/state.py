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

    :ivar app: the app whose own port it is; empty where Host decides.
    :ivar scheme: ``http``, ``https`` or :data:`MACHINES`.
    """

    port: int
    app: str = ""
    scheme: str = "http"


class WorkerState(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The service's description of a worker for proxy processes: how to reach it, and when.

    :ivar instance: the worker's slot within the app.
    :ivar port: where it listens; 0 if connections are handed over on a socket into it.
    :ivar server: which of its servers takes them; None: none.
    :ivar owner: the user whose program listens on the port; None: any.
    :ivar own_ports: see :class:`~ood.interfaces.Backend`.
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
    """Whether requests should wait for an app without workers.

    :ivar obstacle: why not; empty if they should.
    :ivar seconds: how long they may wait.
    :ivar retry_seconds: time until ood starts the app again; 0 if it doesn't.
    :ivar asleep: the service starts the app when it hears of a request.
    """

    obstacle: str
    seconds: float
    retry_seconds: int = 0
    asleep: bool = False


class RuleFiles(msgspec.Struct, frozen=True, dict=True):
    """The contents of the files that an app's rules name: error pages, redirects, client CAs.

    :ivar error_pages: by their status or name.
    :ivar redirects: None if it has no list.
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
    :ivar port: for forwarded requests.
    :ivar secret: for the cookies of sticky sessions with its workers.
    :ivar apps: the apps that it serves, each with the number of its workers.
    """

    address: str
    port: int
    secret: bytes
    apps: Mapping[str, int]


class MachinesCertificate(msgspec.Struct, frozen=True):
    """The shared certificate that authenticates the proxies of a cluster.

    :ivar naming: determines the names of cookies, which have to be the same everywhere.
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

    :ivar settings: those that the proxy needs.
    :ivar sites: apps by name, without the secrets of their programs and sources.
    :ivar files: those that apps' rules name, by app; without a name, those for all apps.
    :ivar pushes: the targets at which forges announce pushes, by app.
    :ivar certificates: by fingerprint.
    :ivar names: fingerprints, or :data:`SIGNED`, by the names that are served.
    :ivar signer: changes when certificates signed by the service must be requested again.
    :ivar tokens: answers to a CA.
    :ivar challenges: certificates for a CA, by host.
    :ivar cluster: the other machines.
    :ivar health: of external servers, by app and address.
    :ivar availability: by app.
    :ivar workers: by a number that is never reused.
    :ivar loads: how many connections workers have open.
    :ivar peers: the other proxy processes, each with a socket to it.
    :ivar caches: those of the other proxy processes, each with a socket to it.
    :ivar ports: each with its socket, by a number that no other open one has.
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

    :ivar removed: keys by section; a key that is also in ``changed`` has moved in the order.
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
