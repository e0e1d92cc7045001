"""The L4 routes of the API, compatible with clients of portal.

Every change is made under one lock (read, change, replace), so that concurrent requests can't
lose one of them.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import Any

import msgspec
from twisted.internet.defer import CancelledError, Deferred, DeferredLock
from twisted.logger import Logger
from twisted.python.failure import Failure
from twisted.web.server import NOT_DONE_YET, Request

from ood.balancer.interfaces import ILayer4Admin
from ood.balancer.requests import (
    NO_SERVICE,
    BadJsonError,
    check_same_as_existing,
    error_text,
    is_authorized,
    json_response,
    query_value,
    read_json_body,
)
from ood.common.leafresource import LeafResource
from ood.errors import ConflictError, Fault, InvalidError, NotFoundError, OodError
from ood.model.schema.services import (
    SOCKET_IN_USE,
    ParseOptions,
    read_server,
    read_servers,
    read_service,
    read_services,
)
from ood.model.secrecy.settings import mask_setting
from ood.model.services import ANY_FORWARDER, Server, Service, is_service_id
from ood.net.interfaces import interface_address

NO_SERVER = "No Server Found"
NO_ROUTE = "No Such Route"
DRAINING = "draining"
"""A reserved path segment that can't be mistaken for an id."""
SUCCESS = {"msg": "Success"}

StatusAndBody = tuple[int, object]
Handler = Callable[..., Coroutine[Deferred[Any], Any, StatusAndBody]]


class Layer4Routes(LeafResource):
    """The HTTP resource for ``/services``: the REST API of the TCP and UDP load balancer.

    :param token: the token that clients need.
    :param listeners: the addresses and ports on which ood itself listens for TCP; a service can't
        have one of them.
    :param may_see_all: returns whether a response may include health checks' payloads and script
        arguments, which can contain passwords.
    """

    log = Logger()

    def __init__(
        self,
        layer4: ILayer4Admin,
        token: str,
        listeners: Callable[[], Sequence[tuple[str, int]]] = tuple,
        may_see_all: Callable[[Any], bool] = lambda _: True,
    ) -> None:
        self._may_see_all = may_see_all
        self._layer4 = layer4
        self._token = token.encode()
        self._listeners = listeners
        self._leeway = ParseOptions(
            address_of=interface_address, forwarder=ANY_FORWARDER, later_wins=True
        )
        self._lock = DeferredLock()

        self._routes: dict[tuple[str, ...], dict[str, Handler]] = {
            ("services",): {"GET": self._list, "POST": self._add, "PUT": self._reset},
            ("services", "*"): {"GET": self._show, "PUT": self._put, "DELETE": self._remove},
            ("services", "*", "servers"): {
                "GET": self._list_servers,
                "POST": self._add_server,
                "PUT": self._reset_servers,
            },
            ("services", "*", "servers", "*"): {
                "GET": self._show_server,
                "PUT": self._put_server,
                "DELETE": self._remove_server,
            },
        }

    def render(self, request: Any) -> int:
        gone: list[Failure] = []
        _ = request.notifyFinish().addErrback(gone.append)
        answer = Deferred.fromCoroutine(self._serve(request))

        def write(body: bytes) -> None:
            if not gone:
                request.write(b"" if request.method == b"HEAD" else body)
                request.finish()

        def failed(failure: Failure) -> None:
            if not isinstance(failure.value, CancelledError):
                self.log.failure("An L4 response failed", failure=failure)

        _ = answer.addCallback(write).addErrback(failed)
        return NOT_DONE_YET

    def _find(self, request: Any) -> tuple[Mapping[str, Handler], list[str]] | None:
        """Return the handlers for the request's path by method, and the ids in the path."""
        segments = [part.decode() for part in (*request.prepath, *request.postpath)]
        if len(segments) > 1 and not segments[-1]:
            segments.pop()  # a trailing slash means the same
        pattern = tuple("*" if index % 2 else part for index, part in enumerate(segments))
        if pattern not in self._routes or not all(segments):
            return None
        return self._routes[pattern], segments[1::2]

    async def _serve(self, request: Request) -> bytes:
        found = self._find(request)
        if found is None:
            return json_response(request, 404, {"error": NO_ROUTE})
        handlers, ids = found
        method = request.method.decode("ascii", "replace").replace("HEAD", "GET")
        if method == "OPTIONS" or method not in handlers:
            request.responseHeaders.setRawHeaders("Allow", [", ".join((*handlers, "OPTIONS"))])
        if method == "OPTIONS":
            request.setResponseCode(204)
            return b""
        if not is_authorized(request, self._token):
            request.setResponseCode(401)
            return b""
        if method not in handlers:
            return json_response(request, 405, {"error": f"{method} is not possible here"})
        status, answer = await self._answer(handlers[method], request, ids)
        return json_response(request, status, answer)

    async def _answer(
        self, handler: Handler, request: Request, ids: Sequence[str]
    ) -> StatusAndBody:
        try:
            if request.method == b"GET":
                return await handler(request, *ids)
            async with self._lock:
                return await handler(request, *ids)
        except BadJsonError as error:
            return error.http_status, {"error": error_text(error), "detail": error.detail}
        except OodError as error:
            return error.http_status, {"error": error_text(error)}
        except Exception:
            self.log.failure("An L4 request failed")
            return 500, {"error": "internal error; see ood's log"}

    async def _list(self, request: Request) -> StatusAndBody:
        services = self._layer4.services()
        return 200, await self._documents(request, services)

    async def _add(self, request: Request) -> StatusAndBody:
        sent = read_json_body(request)
        service = read_service(sent, self._leeway)
        self._check_port_conflicts([service])
        services = self._layer4.services()
        existing = _find(services, service.id)
        if existing is not None:
            check_same_as_existing(
                existing, service, sent, "PUT /services/:id or ood lb set-service"
            )
            return 200, existing.document()
        service = self._layer4.with_default_forwarders(service)
        await self._layer4.replace((*services, service))
        return 200, service.document()

    async def _reset(self, request: Request) -> StatusAndBody:
        read = read_services(read_json_body(request), leniency=self._leeway)
        services = tuple(self._layer4.with_default_forwarders(service) for service in read)
        self._check_port_conflicts(services)
        await self._replace(services)
        return 200, [service.document() for service in services]

    async def _replace(self, services: tuple[Service, ...]) -> None:
        if services != self._layer4.services():
            await self._layer4.replace(services)

    async def _show(self, request: Request, service_id: str) -> StatusAndBody:
        if service_id == DRAINING:
            return 200, [server._asdict() for server in await self._layer4.draining()]
        service = self._service(service_id)
        return 200, (await self._documents(request, (service,)))[0]

    async def _put(self, request: Request, service_id: str) -> StatusAndBody:
        if not is_service_id(service_id):
            raise InvalidError([Fault("id", NO_SERVICE)])
        service = self._layer4.with_default_forwarders(
            read_service(read_json_body(request), self._leeway)
        )
        self._check_port_conflicts([service])
        self._service(service_id)
        others = [existing for existing in self._layer4.services() if existing.id != service_id]
        if _find(others, service.id) is not None:
            raise ConflictError(
                f"{service.id} exists", f"remove it, or PUT it instead of {service_id}"
            )
        await self._replace_service(service_id, service)
        return 200, service.document()

    async def _replace_service(self, service_id: str, service: Service) -> None:
        existing = self._layer4.services()
        await self._replace(tuple(service if s.id == service_id else s for s in existing))

    async def _remove(self, _request: Request, service_id: str) -> StatusAndBody:
        existing = self._layer4.services()
        await self._replace(tuple(service for service in existing if service.id != service_id))
        return 200, SUCCESS

    async def _list_servers(self, request: Request, service_id: str) -> StatusAndBody:
        service = self._service(service_id)
        (document,) = await self._documents(request, (service,))
        return 200, document["servers"]

    async def _add_server(self, request: Request, service_id: str) -> StatusAndBody:
        service = self._service(service_id)
        sent = read_json_body(request)
        server = read_server(sent, service, self._leeway)
        existing = service.server(server.id)
        if existing is not None:
            check_same_as_existing(
                existing, server, sent, "PUT /services/:id/servers/:id or ood lb set-server"
            )
            return 200, existing.document()
        more = self._layer4.with_default_forwarders(
            service.with_servers((*service.servers, server))
        )
        await self._replace_service(service_id, more)
        return 200, more.servers[-1].document()

    async def _put_server(self, request: Request, service_id: str, server_id: str) -> StatusAndBody:
        service = self._service(service_id)
        if service.server(server_id) is None:
            raise NotFoundError(NO_SERVER)
        server = read_server(read_json_body(request), service, self._leeway)
        if server.id != server_id and service.server(server.id) is not None:
            raise ConflictError(
                f"{server.id} exists", f"remove it, or PUT it instead of {server_id}"
            )
        servers = [server if one.id == server_id else one for one in service.servers]
        changed = self._layer4.with_default_forwarders(service.with_servers(tuple(servers)))
        await self._replace_service(service_id, changed)
        return 200, changed.servers[servers.index(server)].document()

    async def _reset_servers(self, request: Request, service_id: str) -> StatusAndBody:
        service = self._service(service_id)
        servers = read_servers(read_json_body(request), service, self._leeway)
        changed = self._layer4.with_default_forwarders(service.with_servers(servers))
        await self._replace_service(service_id, changed)
        return 200, [server.document() for server in changed.servers]

    async def _show_server(
        self, request: Request, service_id: str, server_id: str
    ) -> StatusAndBody:
        service = self._service(service_id)
        if service.server(server_id) is None:
            raise NotFoundError(NO_SERVER)
        (document,) = await self._documents(request, (service,))
        servers: Any = document["servers"]
        return 200, next(server for server in servers if server["id"] == server_id)

    async def _remove_server(
        self, _request: Request, service_id: str, server_id: str
    ) -> StatusAndBody:
        service = _find(self._layer4.services(), service_id)
        if service is not None:
            rest: list[Server] = [server for server in service.servers if server.id != server_id]
            await self._replace_service(service_id, service.with_servers(tuple(rest)))
        return 200, SUCCESS

    def _service(self, service_id: str) -> Service:
        service = _find(self._layer4.services(), service_id)
        if service is None:
            raise NotFoundError(NO_SERVICE)
        return service

    def _check_port_conflicts(self, services: Sequence[Service]) -> None:
        """Refuse services on addresses that ood itself listens on."""
        faults = [
            Fault(f"{service.id}.port", SOCKET_IN_USE.format(service.host, service.port))
            for service in services
            if service.type == "tcp"
            for host, port in self._listeners()
            if port == service.port and host in {"", "0.0.0.0", "::", service.host}  # noqa: S104
        ]
        if faults:
            raise InvalidError(faults)

    async def _documents(
        self, request: Request, services: Sequence[Service]
    ) -> list[dict[str, object]]:
        """Return the services as JSON objects, with their statistics if the query asks for them."""
        if not self._may_see_all(request):
            services = [_without_secrets(service) for service in services]
        documents = [service.document() for service in services]
        if query_value(request, "statistics").lower() not in {"1", "true", "yes"}:
            return documents
        statistics = await self._layer4.statistics()
        for document in documents:
            _attach(document, statistics.get(str(document["id"]), {}))
        return documents


def _without_secrets(service: Service) -> Service:
    if service.check is None:
        return service
    path = mask_setting("services", service.check.path)
    check = msgspec.structs.replace(service.check, path=path, script=(), send="", expect="")
    return msgspec.structs.replace(service, check=check)


def _attach(document: dict[str, object], statistics: dict[str, object]) -> None:
    numbers = dict(statistics)
    of_servers: Any = numbers.pop("servers", {})
    document["statistics"] = numbers
    servers: Any = document["servers"]
    for server in servers:
        server["statistics"] = of_servers.get(server["id"], {})


def _find(services: Sequence[Service], service_id: str) -> Service | None:
    return next((service for service in services if service.id == service_id), None)
