"""Binds ood's listening sockets before anything else is done."""

from __future__ import annotations

import errno
import os
import socket
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial

from twisted.logger import Logger

from ood.api.tls import MutualTlsOptions
from ood.api.types import LOOPBACK
from ood.errors import StartupError
from ood.model.document import Settings
from ood.net.listen import bind, bind_public, unbind_public
from ood.net.socketowners import listening_user, owners_supported
from ood.net.systemd import SystemdNotifier

API = "the API (apiPort)"
"""Description of the API's port in error messages."""

log = Logger()


@dataclass(frozen=True)
class ListeningSockets:
    """The service's bound sockets for HTTP, HTTPS and the API.

    :ivar http: the sockets for HTTP, or none if the port is 0; likewise ``https``.
    :ivar api: the API's loopback socket.
    :ivar api_tls: the API's socket for other machines, with its TLS options; None if disabled.
    :ivar api_tls_fault: why that socket is missing although it is configured.
    :ivar listen: the value of that setting when the sockets were bound.
    """

    http: list[socket.socket]
    https: list[socket.socket]
    api: socket.socket
    api_tls: tuple[socket.socket, MutualTlsOptions] | None
    api_tls_fault: str
    listen: str


def bind_ports(settings: Settings, systemd: SystemdNotifier) -> ListeningSockets:
    """Bind the service's listening sockets for HTTP, HTTPS and the API.

    If another user holds the API's port, a free port is used instead. A failure to bind ``apiTls``
    is only recorded in the result.

    :param systemd: keeps the public sockets during a restart.
    :raises StartupError: a port can't be used; all sockets are closed.
    """
    http, https = settings.ports(root=os.geteuid() == 0)
    public = partial(bind_public, systemd=systemd, loopback=settings.listen == "loopback")
    with ExitStack() as bound:
        try:
            api_tls, fault = _bind_api_tls(settings), ""
        except StartupError as error:  # no app depends on it
            api_tls, fault = None, str(error)
        if api_tls:
            bound.callback(api_tls[0].close)
        api = _bind_api(settings.api_port)
        bound.callback(api.close)
        sockets = public(http, what="HTTP (httpPort)") if http else []
        bound.callback(unbind_public, sockets, systemd)
        secure = public(https, what="HTTPS (httpsPort)") if https else []
        bound.pop_all()
    listening = ListeningSockets(
        http=sockets,
        https=secure,
        api=api,
        api_tls=api_tls,
        api_tls_fault=fault,
        listen=settings.listen,
    )
    systemd.release_unused()
    return listening


def _bind_api(port: int) -> socket.socket:
    """Bind the API's port, or a different port if another user has taken it.

    Otherwise any user could prevent all apps from starting. Clients find the port in the state
    directory.
    """
    try:
        return bind(LOOPBACK, port, what=API)
    except StartupError as error:
        taken = isinstance(error.__cause__, OSError) and error.__cause__.errno == errno.EADDRINUSE
        trusted = {0, os.geteuid()}
        if (
            not taken
            or not owners_supported()
            or listening_user(socket.AF_INET, LOOPBACK, port) in trusted
        ):
            raise
        sock = bind(LOOPBACK, 0, what=API)
        log.warn("{error}; using port {port}", error=error, port=sock.getsockname()[1])
        return sock


def _bind_api_tls(settings: Settings) -> tuple[socket.socket, MutualTlsOptions] | None:
    wanted = settings.api_tls
    if wanted is None:
        return None
    context = MutualTlsOptions(wanted)
    return bind(wanted.host, wanted.port, what="the API (apiTls)"), context
