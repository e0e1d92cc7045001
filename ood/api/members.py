"""The API for other machines of a cluster: without a token, and with additional routes."""

from __future__ import annotations

from collections.abc import Callable

from twisted.web.resource import IResource

from ood.api.authentication import (
    AuthenticatingRoot,
    BranchResource,
    check_body_size,
    check_encoding,
    set_default_headers,
)
from ood.api.responses import ErrorResource, NoRouteError, WebRequest
from ood.errors import OodError


class MemberRoutes(BranchResource):
    """The routes below ``/cluster/`` that only cluster members use, one resource per feature.

    On the server::

        async def checksum(request: WebRequest, app: str) -> object:
            return {"sha256": ...}

        cluster.routes.mount("releases", Router([(Route("GET", "/{app}"), checksum)]))

    On the client::

        await cluster.members.ask("server2", "GET", "/cluster/releases/shop.example")

    A handler can read its body with :func:`~ood.api.requests.json_body`. Long or endless responses
    are written with a :class:`~ood.api.streams.ResponseStream`, after which the handler returns
    ``b""``; the other machine receives them with ``cluster.members.receive``.
    """

    def __init__(self) -> None:
        self._mounted: dict[str, IResource] = {}

    def mount(self, topic: str, resource: IResource) -> None:
        """Mount ``resource`` at ``/cluster/TOPIC``."""
        if topic in self._mounted:
            raise ValueError(f"/cluster/{topic} is mounted already")
        self._mounted[topic] = resource

    def unmount(self, topic: str) -> None:
        self._mounted.pop(topic, None)

    def getChildWithDefault(self, path: bytes, request: WebRequest) -> IResource:
        found = self._mounted.get(path.decode("utf-8", "replace"))
        return found or ErrorResource(
            NoRouteError(
                f"there is no {request.path.decode('utf-8', 'replace')} here",
                "check that all cluster members run the same version of ood",
            )
        )


class MembersRoot(BranchResource):
    """The root resource of the port on which cluster members call each other's API.

    Certificates identify both sides, so there is no token, and Host is irrelevant.

    :param api_root: the API's root for other clients.
    :param routes: additional routes for members.
    :param entrance: returns the resource for a client that isn't a member yet, None for members.
    """

    def __init__(
        self,
        api_root: AuthenticatingRoot,
        routes: MemberRoutes,
        entrance: Callable[[WebRequest], IResource | None],
    ) -> None:
        self._api_root = api_root
        self._routes = routes
        self._entrance = entrance

    def getChildWithDefault(self, path: bytes, request: WebRequest) -> IResource:
        set_default_headers(request)
        try:
            check_encoding(request)
            check_body_size(request)
        except OodError as error:
            return ErrorResource(error)
        entrance = self._entrance(request)
        if entrance is not None:
            # The routes match the whole path, so put the consumed segment back.
            request.postpath.insert(0, request.prepath.pop())
            return entrance
        return (
            self._routes if path == b"cluster" else self._api_root.trusted_resource(path, request)
        )
