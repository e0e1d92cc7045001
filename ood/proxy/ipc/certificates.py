"""A proxy process's copy of the certificates that the service sends."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Mapping
from datetime import datetime

from twisted.internet.defer import Deferred
from zope.interface import implementer

from ood.common.clock import wall_time
from ood.common.waiting import Waiters
from ood.interfaces import Certificate, ICertificates, select_certificate
from ood.proxy.ipc import messages as m
from ood.proxy.ipc.state import SIGNED, ProxyState

SIGNED_MAX = 512
"""Maximum number of cached certificates for local names; local users request few."""


@implementer(ICertificates)
class ProxyCertificates:
    """A proxy process's view of the service's TLS certificates, looked up by host name.

    :param state: holds the service's certificates; call :meth:`changed` after an update.
    :param send: asks the service to sign a certificate for a local name.
    :param now: returns the time of day.
    """

    def __init__(
        self,
        state: ProxyState,
        send: Callable[[m.Sign], None],
        now: Callable[[], datetime] = wall_time,
    ) -> None:
        self._state = state
        self._send = send
        self._now = now
        self._names: Mapping[str, Certificate] = {}
        self._wildcards = False
        self._signed: OrderedDict[str, Certificate | None] = OrderedDict()
        self._waiting: dict[str, Waiters] = {}
        self._subscribers: dict[object, Callable[[], None]] = {}

    # -- messages from the service

    def changed(self) -> None:
        served = self._state.certificates
        self._names = {
            name: served[fingerprint]
            for name, fingerprint in self._state.names.items()
            if fingerprint
        }
        self._wildcards = any(name.startswith("*.") for name in self._names)
        self._signed.clear()
        for callback in tuple(self._subscribers.values()):
            callback()

    def on_signed(self, message: m.Signed) -> None:
        """Wake requests that wait for a certificate of a local name."""
        self._signed[message.name] = message.certificate
        if len(self._signed) > SIGNED_MAX:
            self._signed.popitem(last=False)
        waiters = self._waiting.pop(message.name, None)
        if waiters is not None:
            waiters.release()

    # -- for the proxy

    def find(self, server_name: str) -> Certificate | None:
        """Return the certificate for a host, preferring an exact name to a wildcard."""
        names = self._names
        found = (
            select_certificate(names, server_name, self._now())
            if self._wildcards
            else names.get(server_name)
        )
        return found or self._signed.get(server_name)

    def when_ready(self, server_name: str) -> Deferred[None] | None:
        """Return a Deferred that fires when :meth:`find` has an answer; None if it has one now."""
        if (
            self._state.names.get(server_name) != SIGNED
            or server_name in self._signed
            or self.find(server_name) is not None
        ):
            return None
        waiters = self._waiting.get(server_name)
        if waiters is None:
            waiters = self._waiting[server_name] = Waiters()
            self._send(m.Sign(server_name))
        return waiters.wait()

    def challenge(self, server_name: str) -> Certificate | None:
        """Return the certificate for a tls-alpn-01 validation of that host, if one is under way."""
        return self._state.challenges.get(server_name)

    def token(self, host: str, path_token: str) -> bytes | None:  # noqa: ARG002
        """Return the key authorization of an http-01 validation, if one is under way."""
        return self._state.tokens.get(path_token)

    def subscribe(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Call ``callback`` whenever certificates change; return a function that unsubscribes."""
        key = object()
        self._subscribers[key] = callback

        def end() -> None:
            self._subscribers.pop(key, None)

        return end
