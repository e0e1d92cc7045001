"""Session affinity: keeps each client with the same worker."""

from __future__ import annotations

import secrets
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING

from ood.interfaces import Backend, IBackends
from ood.model.document import App
from ood.net.listen import RawSocket
from ood.proxy.core import cookie
from ood.proxy.core.balance import pick_by_hash
from ood.proxy.core.forward import client_key
from ood.proxy.core.heads import Response
from ood.proxy.core.routed import RoutedRequest

if TYPE_CHECKING:
    from ood.proxy.machines.registry import RemoteMachines

SECRET_BYTES = 32
"""Length of the key for the cookies' hashes: that of the hash itself."""


class AddressAffinity:
    """Keeps a client with the same worker by hashing its IP address.

    :param machines: other machines whose workers are included; None without a cluster.
    """

    __slots__ = ("_address", "_key", "_machines")

    def __init__(self, address: str, machines: RemoteMachines | None) -> None:
        self._address = address
        self._machines = machines
        self._key = client_key(address)

    def worker(self, backends: IBackends, tried: Collection[Backend]) -> Backend | None:
        if self._machines is not None:
            machine = self._machines.by_address(backends.name, self._address, tried)
            if machine is not None:
                return machine
        ready = [
            worker for worker in backends.workers() if worker.accepting and worker not in tried
        ]
        return pick_by_hash(ready, self._key) if ready else None


class CookieAffinity:
    """Keeps a client with the same worker by a cookie, even while that worker drains.

    :param secret: key for the cookies' values; ``naming`` is the key for their names.
    :param machines: other machines whose workers are included; None without a cluster.
    """

    __slots__ = ("_machines", "_name", "_routed", "_secret", "_sent")

    def __init__(
        self, secret: bytes, naming: bytes, routed: RoutedRequest, machines: RemoteMachines | None
    ) -> None:
        self._secret = secret
        self._machines = machines
        self._routed = routed
        is_routed = routed.host_app not in ("", routed.app)
        self._name = cookie.routed_name(naming, routed.app) if is_routed else cookie.NAME
        self._sent = cookie.read_value(routed.request.fields, self._name)

    def worker(self, backends: IBackends, tried: Collection[Backend]) -> Backend | None:
        """Return the worker that the cookie names, if there is one."""
        if not self._sent:
            return None
        untried = [worker for worker in backends.workers() if worker not in tried]
        found = cookie.find_worker(self._secret, untried, self._sent)
        if found is None and self._machines is not None:
            return self._machines.by_cookie(backends.name, self._sent, tried)
        return found

    def with_cookie(self, response: Response, worker: Backend, now: float) -> Response:
        """Set the cookie, unless the client has it already, or another machine has set its own."""
        if worker.elsewhere:
            return response
        worker.visited = now
        value = cookie.make_value(self._secret, worker)
        if value == self._sent:
            return response
        request, peer = self._routed.request, self._routed.peer
        field = cookie.set_cookie_field(
            value,
            secure=peer.scheme == b"https",
            cross_site=cookie.is_cross_site(request.fields, peer.host or request.host or b""),
            name=self._name,
        )
        return response.changed(response.fields + field)


class SessionAffinity:
    """Tracks which apps use session affinity.

    :param secret: the key of the cookies' hashes; should survive a restart.
    """

    def __init__(self, secret: bytes | None = None) -> None:
        self._secret = self._naming = secret or secrets.token_bytes(SECRET_BYTES)
        self._modes: dict[str, str] = {}
        self._machines: RemoteMachines | None = None

    def extend(self, machines: RemoteMachines, naming: bytes) -> None:
        """Include workers of other machines.

        :param naming: key for the cookies' names, shared by all machines.
        """
        self._machines, self._naming = machines, naming

    def converge(self, apps: Mapping[str, App]) -> None:
        modes = {name: app.stickiness() for name, app in apps.items()}
        self._modes = {name: mode for name, mode in modes.items() if mode != "off"}

    def key(self, app: str, sock: RawSocket) -> bytes | None:
        """Return the key that selects the worker for a whole connection; None for any worker."""
        if self._modes.get(app) != "ip":
            return None
        try:
            address: str = sock.getpeername()[0]
        except OSError:  # the client has disconnected, which its next owner detects
            return None
        return client_key(address)

    def is_elsewhere(self, app: str, address: str) -> bool:
        """Whether a client belongs to another machine, by its address."""
        if self._machines is None or self._modes.get(app) != "ip":
            return False
        return self._machines.by_address(app, address) is not None

    def affinity(self, routed: RoutedRequest) -> AddressAffinity | CookieAffinity | None:
        """Return the affinity for a request; None if its app has none."""
        mode = self._modes.get(routed.app)
        if mode is None:
            return None
        machines = None if routed.passed_on else self._machines
        if mode == "ip":
            return AddressAffinity(routed.peer.address, machines)
        return CookieAffinity(self._secret, self._naming, routed, machines)
