"""Forwards visitors' requests to a machine with workers of the app.

======================  =======================================================================
``visitors/keys``       the shared certificate of the machines' proxies
``visitors/at/NAME``    the apps that a machine can serve, and its port for forwarded requests
======================  =======================================================================

Each machine publishes its own state changes, so no request has to wait for a lookup.
"""

from __future__ import annotations

import secrets
import socket
from collections.abc import Mapping, Set
from datetime import datetime, timedelta
from pathlib import Path

import msgspec
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.common.background import BackgroundService
from ood.common.clock import wall_time
from ood.common.signing import certificate_builder, key_pem
from ood.errors import StartupError, UnavailableError
from ood.model.apps.types import PROXY, STATIC
from ood.model.cluster.members import VISITORS_PORT, runs_on
from ood.model.document import App
from ood.net.listen import bind
from ood.proxy.ipc.state import ClusterState, MachinesCertificate, MachineState

PREFIX = "visitors/"
KEYS = f"{PREFIX}keys"
MACHINE_STATES = f"{PREFIX}at/"
PAUSE_SECONDS = 0.2
"""Debounce delay for successive changes, as when workers are replaced."""
RETRY_SECONDS = 2.0
"""Pause before retrying to listen, publish, or find files."""
HOLD_SECONDS = 3.0
"""Longest time for which visitors wait until a starting member knows where apps run. Without a
quorum it never finds out, but must serve its own apps.
"""
LIFETIME = timedelta(days=36_500)
"""Effectively unlimited: the certificate is replaced when a machine leaves, so there is no renewal
date to miss.
"""
NAMING_BYTES = 32
NAME = "ood: machines of a cluster"


class ProxyCertificateRecord(msgspec.Struct, frozen=True):
    """The TLS certificate that the cluster's proxies share, and the machines that have had it."""

    certificate: MachinesCertificate
    machines: frozenset[str]

    def is_valid_for(self, machines: Set[str], gone: Set[str]) -> bool:
        """Whether all ``machines`` hold the certificate, and no removed machine does."""
        return machines <= self.machines and not self.machines & gone


def certificate_for_machines(
    known: ProxyCertificateRecord | None,
    machines: Set[str],
    gone: Set[str],
    naming: bytes,
    now: datetime,
) -> ProxyCertificateRecord:
    """Return the proxies' shared certificate, replacing it if a removed machine has had it.

    :param gone: machines that have left the cluster, whose copy must be invalidated.
    :param naming: determines the names of cookies in a new cluster.
    """
    if known is None:
        return ProxyCertificateRecord(new_certificate(now, naming), frozenset(machines))
    if known.machines & gone:
        certificate = new_certificate(now, known.certificate.naming)
        return ProxyCertificateRecord(certificate, frozenset(known.machines - gone | machines))
    return ProxyCertificateRecord(known.certificate, known.machines | machines)


def new_certificate(now: datetime, naming: bytes = b"") -> MachinesCertificate:
    """Create the self-signed certificate with which the cluster's proxies trust each other.

    :param naming: determines the names of cookies; random if absent.
    """
    key = ec.generate_private_key(ec.SECP256R1())
    constraints = x509.BasicConstraints(ca=False, path_length=None)
    builder = certificate_builder(NAME, NAME, key, now, LIFETIME).add_extension(
        constraints, critical=True
    )
    made = builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
    return MachinesCertificate(made, key_pem(key), naming or secrets.token_bytes(NAMING_BYTES))


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    """Set up the forwarding of visitors' requests between machines."""
    forwarder = VisitorForwarder(cluster, deps)
    forwarder.setServiceParent(deps.service)  # type: ignore[no-untyped-call]
    cluster.app_syncs.append(forwarder.exchange)


class VisitorForwarder(BackgroundService):
    """Tells proxy processes which machines serve each app, so that they can forward requests.

    :param port: the port for forwarded requests.
    """

    name = "visitors"
    log = Logger()

    def __init__(
        self, cluster: ClusterContext, deps: FeatureDependencies, port: int = VISITORS_PORT
    ) -> None:
        super().__init__()
        self._members = cluster.members
        self._shared = cluster.shared
        self._deps = deps
        self._port = port
        self._sock: socket.socket | None = None
        self._timer: IDelayedCall | None = None
        self._is_due = False
        self._announcing = DeferredLock()
        self._keys: ProxyCertificateRecord | None = None
        self._states: dict[str, MachineState] = {}
        self._known = False
        self._gone: set[str] = set()
        self._names = frozenset(self._members.machines)
        self._admission: IDelayedCall | None = None
        apps = deps.store.document.apps.values()
        forwards = any(app.running and not self._runs_here(app) for app in apps)
        self._admit = deps.proxies.hold_visitors() if forwards else None

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._deps.proxies.on_available(self._update_soon)
        if self._admit is not None:
            self._admission = self._deps.clock.callLater(HOLD_SECONDS, self._admit)
        self.on_stop(
            self._shared.watch(PREFIX, self._shared_changed),
            self._shared.subscribe(self._update_soon),
            self._members.subscribe(self._members_changed),
            self._deps.store.subscribe(lambda _: self._update_soon()),
        )

    def stopService(self) -> Deferred[None]:
        """Stop publishing; the proxy processes close this port along with their other ports."""
        self._deps.proxies.on_available(lambda: None)
        if self._timer is not None:
            self._timer.cancel()
        if self._admission is not None and self._admission.active():
            self._admission.cancel()
        return super().stopService()

    async def exchange(self) -> None:
        """Publish this machine's state without the usual delay, and apply that of the others.

        :raises UnavailableError: there is no quorum.
        """
        if self.running:
            await self._announce()
            await self._shared.catch_up(MACHINE_STATES)

    # -- known state

    def _shared_changed(self, values: Mapping[str, bytes | None]) -> None:
        self._known = True
        for key, value in values.items():
            if key == KEYS:
                self._keys = (
                    None
                    if value is None
                    else msgspec.msgpack.decode(value, type=ProxyCertificateRecord)
                )
            elif value is None:
                self._states.pop(key.removeprefix(MACHINE_STATES), None)
            else:
                found = msgspec.msgpack.decode(value, type=MachineState)
                self._states[key.removeprefix(MACHINE_STATES)] = found
        self._update_proxies()
        self._update_soon()

    def _members_changed(self) -> None:
        names = frozenset(self._members.machines)
        self._gone = (self._gone | self._names) - names
        self._names = names
        self._update_proxies()
        self._update_soon()

    def _answering(self) -> dict[str, MachineState]:
        """Return the responsive machines; without a quorum, assume that all of them are."""
        responsive = self._members.answering if self._shared.quorum else self._names
        return {name: one for name, one in self._states.items() if name in responsive & self._names}

    def _update_proxies(self) -> None:
        """Send the state of the others to the proxy processes."""
        if self._keys is None or self._members.me not in self._names:
            return
        machines = self._with_sleepers(self._answering())
        state = ClusterState(self._members.me, self._keys.certificate, machines)
        self._deps.proxies.join(state, self._absent(), self._sock)

    def _with_sleepers(self, states: Mapping[str, MachineState]) -> dict[str, MachineState]:
        """Add the apps that have no worker anywhere, and that only another machine can wake.

        One machine gets their requests, and holds them until its worker is up.
        """
        awake = {name for state in states.values() for name in state.apps}
        sleepers: dict[str, dict[str, int]] = {machine: {} for machine in states}
        for name, app in self._deps.store.document.apps.items():
            may_sleep = app.running and app.has_workers and app.may_sleep
            if may_sleep and app.machines and name not in awake:
                machine = min(states.keys() & app.machines, default=None)
                if machine is not None and not self._runs_here(app):
                    sleepers[machine][name] = 1
        return {
            machine: msgspec.structs.replace(state, apps={**state.apps, **sleepers[machine]})
            for machine, state in states.items()
        }

    # -- this machine

    def _update_soon(self) -> None:
        if self._is_due or not self.running:
            return
        if self._timer is not None:
            self._timer.cancel()
        self._is_due = True
        self._timer = self._deps.clock.callLater(PAUSE_SECONDS, self._begin_update)

    def _retry_later(self) -> None:
        if self._timer is None and self.running:
            self._timer = self._deps.clock.callLater(RETRY_SECONDS, self._begin_update)

    def _begin_update(self) -> None:
        self._timer, self._is_due = None, False
        if len(self._background):
            self._update_soon()
        elif self._members.me in self._names:  # else it was removed
            self._background.run("announcing this server's apps", self._update())

    async def _update(self) -> None:
        """Publish this machine's state and the certificate; schedule a retry after a failure."""
        self._listen()
        self._update_proxies()
        if self._known and self._admit is not None:
            self._admit()
        try:
            await self._agree_on_keys()
            await self._announce()
        except UnavailableError:  # no quorum
            self._retry_later()
        apps = self._deps.store.document.apps
        if self._sock is None or any(self._runs_here(apps[name]) for name in self._absent()):
            self._retry_later()

    def _listen(self) -> None:
        if self._sock is None:
            what = "visitors of other servers"
            try:
                self._sock = bind(self._address, self._port, what=what, early=True)
            except StartupError as error:
                self.log.warn("{error}", error=error)

    @property
    def _address(self) -> str:
        return self._members.machines[self._members.me].address

    async def _agree_on_keys(self) -> None:
        """Ensure that all machines have the same certificate, and no removed one has it."""
        if not self._known or (self._keys and self._keys.is_valid_for(self._names, self._gone)):
            return
        lease = await self._shared.acquire_lease(KEYS)
        try:
            found = (await self._shared.read(KEYS)).get(KEYS)
            known = (
                None
                if found is None
                else msgspec.msgpack.decode(found, type=ProxyCertificateRecord)
            )
            secret = self._deps.proxies.cookie_secret
            keys = certificate_for_machines(known, self._names, self._gone, secret, wall_time())
            left = {f"{MACHINE_STATES}{name}": None for name in self._gone}
            if keys != known:
                await self._shared.put({KEYS: msgspec.msgpack.encode(keys), **left})
        finally:
            lease.release()

    async def _announce(self) -> None:
        """Publish the apps that this machine can serve."""
        me, secret = self._members.me, self._deps.proxies.cookie_secret
        async with self._announcing:  # or the comparison would miss a write that is under way
            if self._sock is None or me not in self._names or not self.running:
                return
            port = self._sock.getsockname()[1]
            state = MachineState(self._address, port, secret, self._apps())
            if state != self._states.get(me):
                await self._shared.put({f"{MACHINE_STATES}{me}": msgspec.msgpack.encode(state)})

    def _apps(self) -> dict[str, int]:
        """Return the apps that this machine can serve, with the number of their workers."""
        absent = self._absent()
        others = {
            name: 1
            for name, app in self._deps.store.document.apps.items()
            if app.running and app.type in (STATIC, PROXY) and name not in absent
        }
        return self._deps.proxies.available() | others

    def _absent(self) -> frozenset[str]:
        """Return the apps whose files this machine doesn't have.

        Programs are tracked by their workers instead, and upstreams are reachable from everywhere.
        """
        apps = self._deps.store.document.apps.items()
        files = {name: app for name, app in apps if app.type == STATIC}
        return frozenset(
            name
            for name, app in files.items()
            if not (self._runs_here(app) and self._has(name, app))
        )

    def _runs_here(self, app: App) -> bool:
        machine = self._members.machines.get(self._members.me)
        return machine is not None and runs_on(app, machine)

    def _has(self, name: str, app: App) -> bool:
        return Path(self._deps.releases.placed(name, app).cwd).is_dir()
