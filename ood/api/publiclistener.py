"""Serves the web interface's public domain on a Unix socket behind the proxy processes."""

from __future__ import annotations

import socket
from pathlib import Path
from typing import Any

from msgspec.structs import replace
from twisted.application.service import MultiService
from twisted.internet.interfaces import IReactorSocket, IReactorTime
from twisted.internet.task import LoopingCall
from twisted.logger import Logger

from ood.api.authentication import BODY_BYTES_MAX, LimitedRequest
from ood.api.browser import CREDENTIALS_PATH
from ood.api.public.page import LOGIN_PATH
from ood.api.service import ApiService
from ood.api.site import Api, ApiSite
from ood.api.streams import abort_response
from ood.api.types import LINES_TYPE, TEXT_TYPE
from ood.model.apps.types import PROXY
from ood.model.document import App, Document
from ood.model.http.rules import PathRule
from ood.model.http.upstreams import Upstream

ANONYMOUS_BYTES_MAX = 8 << 10
"""Longest body without credentials: a form with the longest password, percent-encoded."""
REQUEST_RATE, REQUEST_BURST = "100/s", 400
"""Requests of one client, which may be an office; loading the page takes about 30."""
LOGIN_RATE = "10/m"
"""Logins of one client: enough for typing errors, too few for guessing."""
HSTS_SECONDS = 180 * 86_400
"""How long browsers refuse plain HTTP for the domain: longer than between two visits."""
HEARTBEAT_SECONDS = 15
"""Interval of checks for silent streams; by default, nginx closes them after 60 seconds."""
HEARTBEATS = {LINES_TYPE: b" ", TEXT_TYPE: b"\n"}
"""Bytes that don't change a stream's meaning, by media type. The event stream has its own."""

WEB_INTERFACE_APP = App(
    type=PROXY,
    running=True,
    https="only",
    hsts=HSTS_SECONDS,
    access_log="off",  # some URLs contain secrets
    health_interval=0,
    fail_timeout=0,
    rate_limit=REQUEST_RATE,
    rate_limit_burst=REQUEST_BURST,
    body_limit=BODY_BYTES_MAX,
    request_buffering=True,  # slow senders hold no connection of the service
    rules=dict.fromkeys(
        (LOGIN_PATH, CREDENTIALS_PATH),
        PathRule(rate_limit=LOGIN_RATE, body_limit=ANONYMOUS_BYTES_MAX),
    ),
    headers={"X-Accel-Buffering": "no", "X-Robots-Tag": "noindex"},
)


class PublicRequest(LimitedRequest):
    """A request to the web interface's public domain, forwarded by a proxy process.

    Without credentials it gets a smaller body limit. Idle response streams get heartbeats.
    """

    is_public = True
    _sent_at_last_tick = -1

    def isSecure(self) -> bool:
        """Return True: PublicRoot refuses requests that didn't reach the proxy over HTTPS."""
        return True

    def gotLength(self, length: int | None) -> None:
        channel: Any = self.channel
        if not channel.site.resource.has_credentials(self):
            self.body_bytes_max = ANONYMOUS_BYTES_MAX
        super().gotLength(length)

    def requestReceived(self, command: bytes, path: bytes, version: bytes) -> None:
        channel: Any = self.channel
        ticks = LoopingCall(self._tick, channel.site.resource.domain)
        ticks.clock = channel.site.reactor
        _ = ticks.start(HEARTBEAT_SECONDS, now=False)
        _ = self.notifyFinish().addBoth(lambda _: ticks.stop())
        super().requestReceived(command, path, version)

    def _tick(self, domain: str | None) -> None:
        """Keep a silent stream open through other proxies, as long as its domain is served."""
        untyped: Any = self
        if untyped.site.resource.domain != domain:
            abort_response(self)
        elif self.chunked and self.sentLength == self._sent_at_last_tick:
            media_type = self.responseHeaders.getRawHeaders("content-type", [""])[0]
            untyped.write(HEARTBEATS.get(media_type.partition(";")[0], b""))
        self._sent_at_last_tick = self.sentLength


def public_site(api: Api, clock: IReactorTime) -> ApiSite:
    """Return the twisted.web site that serves the API on the public domain."""
    site = ApiSite(api, clock, root=api.public_root)
    site.requestFactory = PublicRequest  # type: ignore[assignment]
    return site


class PublicListener(MultiService):
    """Serves the API to the proxy processes on a Unix socket, once ``webDomain`` is set.

    :param path: the socket. Its directory is private, so proxy processes connect through the
        opener.
    """

    log = Logger(namespace="ood.api")

    def __init__(self, api: Api, path: Path, reactor: IReactorSocket, clock: IReactorTime) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._api = api
        self._path = path
        self._reactor = reactor
        self._clock = clock
        self._upstreams: tuple[Upstream, ...] = ()

    def converge(self, document: Document) -> None:
        self._api.public_root.domain = document.settings.web_domain
        if document.settings.web_domain and not self._upstreams:
            self._listen()

    def with_web_interface(self, document: Document) -> Document:
        """Return the document for proxy processes and certificates, with an app named after the
        domain.
        """
        domain = document.settings.web_domain
        if domain is None:
            return document
        app = replace(
            WEB_INTERFACE_APP, upstreams=self._upstreams, allow=document.settings.web_allow
        )
        # Of two apps with the same host, the first gets its requests.
        return replace(document, apps={domain: app, **document.without_app(domain).apps})

    def _listen(self) -> None:
        sock = socket.socket(socket.AF_UNIX)
        try:
            self._path.parent.mkdir(mode=0o700, exist_ok=True)
            self._path.parent.chmod(0o700)
            self._path.unlink(missing_ok=True)
            sock.bind(str(self._path))
        except OSError as error:  # apps must start on a full disk, too
            sock.close()
            self.log.error("can't serve webDomain: {path}: {error}", path=self._path, error=error)
            return
        service = ApiService(public_site(self._api, self._clock), sock, self._reactor, self._clock)
        service.setServiceParent(self)  # type: ignore[no-untyped-call]
        self._upstreams = (Upstream(f"unix:{self._path}"),)
