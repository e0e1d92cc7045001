"""TLS for clients that don't verify certificates."""

from __future__ import annotations

import ssl


def unverified(*protocols: str) -> ssl.SSLContext:
    """Return a client context that accepts any certificate.

    :param protocols: protocols to offer by ALPN.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if protocols:
        context.set_alpn_protocols(list(protocols))
    return context
