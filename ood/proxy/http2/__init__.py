"""HTTP/2."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ood.proxy.context import ProxyContext
    from ood.proxy.http2.connection import Http2Connection
    from ood.proxy.listener import UnreadConnection


def serve(context: ProxyContext, incoming: UnreadConnection) -> Http2Connection:
    """Serve an HTTP/2 client; the first one imports the implementation, which takes some MB."""
    from ood.proxy.http2.connection import Http2Connection  # noqa: PLC0415
    from ood.proxy.http2.fast import FastSession  # noqa: PLC0415

    connection = Http2Connection(context, incoming, FastSession())
    connection.start()
    return connection
