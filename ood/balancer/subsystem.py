"""The load balancer subsystem of the service.

Most installations have no L4 services, so the rest of the package is imported, and an engine
opened, only when there is a service or a request to the L4 routes.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec
from twisted.application.service import MultiService
from twisted.internet.defer import CancelledError
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure
from twisted.web.resource import IResource

from ood.common.handshake import Handshake
from ood.common.leafresource import LeafResource
from ood.errors import OodError
from ood.events.bus import EventBus
from ood.interfaces import IStore, Metric, RunCommand
from ood.model.document import Document
from ood.model.services import Service

if TYPE_CHECKING:
    from ood.balancer.engines import Serves, SplitBalancer

Listeners = Callable[[], Sequence[tuple[str, int]]]
"""Returns the addresses and ports on which ood itself listens."""


class LazyResource(LeafResource):
    """A web resource that creates the real one on the first request.

    :param make: creates it; an exception becomes the response to this request.
    """

    def __init__(self, make: Callable[[], IResource]) -> None:
        self._make = make
        self._made: Any = None

    def render(self, request: Any) -> Any:
        try:
            if self._made is None:
                self._made = self._make()
        except OodError as error:
            request.setResponseCode(error.http_status)
            request.setHeader(b"Content-Type", b"application/json")
            return json.dumps({"error": str(error)}).encode() + b"\n"
        return self._made.render(request)


class BalancerSubsystem(MultiService):
    """Connects the load balancer to the configuration and the API, loading it on demand.

    :param setting: the setting ``balancerEngine``.
    :param record: the file that records which of the kernel's services are ood's.
    :param events: receives servers' changes of health.
    :param handshakes: returns the TLS handshake for checks over HTTPS, by server name.
    :param run: runs checks' scripts.
    :ivar fault: why the requested engine can't run, if there are services.
    """

    log = Logger()

    def __init__(
        self,
        store: IStore,
        setting: str,
        reactor: object,
        clock: IReactorTime,
        record: Path,
        *,
        events: EventBus,
        handshakes: Callable[[str], Handshake],
        run: RunCommand,
    ) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._store = store
        self._setting = setting
        self._reactor = reactor
        self._clock = clock
        self._record = record
        self._events = events
        self._handshakes = handshakes
        self._run = run
        self._balancer: SplitBalancer | None = None
        self._serves: Serves = lambda _: True
        self._wanted: object = None
        self._committing = False
        self.fault = ""

    def converge(self, document: Document) -> None:
        """Apply the services of ``document``; returns at once."""
        self.fault = ""
        if self._balancer is None and not document.services:
            return
        try:
            balancer = self._load()
        except OodError as error:
            self.fault = str(error)
            return
        ports = tuple(
            self._port_of(server.app)
            for service in document.services
            for server in service.servers
            if server.app
        )
        wanted = (document.services, ports)
        if wanted == self._wanted:
            return
        self._wanted = wanted
        # The API applies its own changes, because its response contains the result.
        if not self._committing:
            _ = balancer.configure(document.services).addErrback(self._failed)

    def serve(self, serves: Serves) -> None:
        """Serve only the services that the predicate ``serves`` accepts."""
        self._serves = serves
        if self._balancer is not None:
            self._balancer.serves = serves
            _ = self._balancer.refilter().addErrback(self._failed)

    def _failed(self, failure: Failure) -> None:
        # The balancer logs errors and retries by itself; being stopped is not a failure.
        if not isinstance(failure.value, CancelledError):
            self.log.warn("L4 services are not applied yet: {why}", why=failure.value)

    def _publish_health(self, service: str, server: str, up: bool, reason: str) -> None:
        state = "is up again" if up else f"is down: {reason}"
        text = f"{server} of {service} {state}"
        self._events.publish("health", text, service=service, server=server, up=up, reason=reason)

    def _port_of(self, name: str) -> int | None:
        app = self._store.document.apps.get(name)
        return app.port if app is not None and app.serves_http and app.running else None

    def _load(self) -> SplitBalancer:
        if self._balancer is None:
            from ood.balancer.checks import probe_server  # noqa: PLC0415
            from ood.balancer.engines import make_balancer  # noqa: PLC0415 - see the module's docstring

            prober = partial(
                probe_server, self._reactor, self._clock, handshakes=self._handshakes, run=self._run
            )
            balancer = make_balancer(
                self._setting,
                self._reactor,
                self._clock,
                self._record,
                self._port_of,
                prober=prober,
                on_health=self._publish_health,
            )
            balancer.serves = self._serves
            balancer.setServiceParent(self)  # type: ignore[no-untyped-call]
            self._balancer = balancer
            self.log.info("L4 balancer: {engines}", engines=" and ".join(balancer.engines))
            self.converge(self._store.document)
        return self._balancer

    def resource(
        self, token: str, listeners: Listeners, may_see_all: Callable[[Any], bool]
    ) -> IResource:
        """Return the L4 routes."""

        def make() -> IResource:
            from ood.balancer.admin import Layer4Admin  # noqa: PLC0415 - see the module's docstring
            from ood.balancer.routes import Layer4Routes  # noqa: PLC0415

            layer4 = Layer4Admin(self._load(), lambda: self._store.document.services, self._commit)
            return Layer4Routes(layer4, token, listeners, may_see_all)

        return LazyResource(make)

    def down(self) -> list[tuple[str, str, str]]:
        """Return service, server and reason for each server that fails its checks."""
        return [] if self._balancer is None else self._balancer.down()

    async def metrics(self) -> list[Metric]:
        """Return the services' metrics, without loading the balancer for them."""
        if self._balancer is None:
            return []
        from ood.balancer.report import service_metrics  # noqa: PLC0415

        return service_metrics(await self._balancer.statistics())

    async def _commit(self, services: tuple[Service, ...]) -> None:
        def change(document: Document) -> Document:
            # This runs under the store's lock, so the next notification is for this change.
            self._committing = True
            return msgspec.structs.replace(document, services=services)

        try:
            await self._store.update(change)
        finally:
            self._committing = False
