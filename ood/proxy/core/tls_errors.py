"""Explains failures of certificate verification."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

NAMES_LISTED = 4
"""Number of a certificate's names to show: some have a hundred."""
OPENSSL = "TLS: "
"""Prefix of OpenSSL's messages."""
ENDED = "it closed the connection without TLS's close_notify: the response may be incomplete"

_NOT_YET, _EXPIRED, _PURPOSE = 9, 10, 26
_UNKNOWN_ISSUER = frozenset((2, 18, 19, 20, 21, 27))
_REASONS = (
    ("wrong version number", "it does not speak TLS on that port"),
    ("packet length too long", "it does not speak TLS on that port"),
    ("http request", "it does not speak TLS on that port"),
    ("unexpected eof", ENDED),
    ("certificate required", "it asks for a certificate (certFile and keyFile)"),
    ("alert unknown ca", "it does not know the CA of the certificate in certFile"),
    ("alert bad certificate", "it refuses the certificate in certFile"),
    ("alert certificate", "it refuses the certificate in certFile"),
    ("unrecognized name", "it has no certificate for that name (serverName)"),
    ("no application protocol", "it does not speak the version of HTTP that is needed"),
    ("unsupported protocol", "it only supports TLS versions older than 1.2"),
    ("alert protocol version", "it only supports TLS versions older than 1.2"),
)
"""Explanations of OpenSSL's messages, by substring."""


def explain_name_mismatch(names: Sequence[str], wanted: str) -> str:
    """Return the error message for a host name mismatch."""
    if not names:
        return f"its certificate has no host name, so it is not for {wanted}"
    listed = ", ".join(names[:NAMES_LISTED])
    more = f" and {len(names) - NAMES_LISTED} more" if len(names) > NAMES_LISTED else ""
    return f"its certificate is for {listed}{more}, not for {wanted}"


def explain_verify_error(
    number: int, text: str, depth: int, lifetime: tuple[datetime, datetime], ca_file: str
) -> str:
    """Explain why a certificate isn't trusted.

    :param number: OpenSSL's error number.
    :param text: OpenSSL's message.
    :param depth: distance from the server's own certificate, 0.
    :param lifetime: period of validity.
    """
    whose = "its certificate" if not depth else "the certificate of its CA"
    if number == _EXPIRED:
        return f"{whose} expired on {lifetime[1]:%Y-%m-%d}"
    if number == _NOT_YET:
        return f"{whose} is not valid before {lifetime[0]:%Y-%m-%d %H:%M} UTC"
    if number in _UNKNOWN_ISSUER:
        where = f"a CA in {ca_file}" if ca_file else "a CA that this server trusts (caFile)"
        return f"its certificate is not signed by {where}"
    if number == _PURPOSE:
        return f"{whose} is not meant for servers"
    return f"{whose} is not trusted: {text}"


def explain_reason(reason: str) -> str:
    """Explain an OpenSSL message."""
    low = reason.lower()
    for part, explanation in _REASONS:
        if part in low:
            return explanation
    return f"TLS failed: {reason}"


def explain_error(text: str) -> str:
    """Explain an error of a TLS connection, which may be OpenSSL's message."""
    reason = text.removeprefix(OPENSSL)
    return text if reason == text else explain_reason(reason)
