"""The destinations to which ``allowOutgoing`` limits an app's connections."""

from __future__ import annotations

import re
from collections.abc import Iterable
from ipaddress import ip_network
from typing import Any, NamedTuple

from ood.model.values import kinds
from ood.model.values.networks import Network

NONE = "none"
"""Stands for no destination, since an empty list sets no limit."""
PORT_MAX = 65535
_WITH_PORT = re.compile(r"(?:(?:\[(.+)\]|([^:]+)):)?([0-9]{1,5})")


class Destination(NamedTuple):
    """A network and port to which a sandboxed app may connect.

    :ivar network: None for any.
    :ivar port: None for any.
    """

    network: Network | None = None
    port: int | None = None


def parse_destination(text: str) -> Destination:
    """Parse ``PORT``, ``ADDRESS``, ``NETWORK``, or one of the latter with ``:PORT``.

    :raises ValueError: it is none of these.
    """
    found = _WITH_PORT.fullmatch(text)
    host, port = (found[1] or found[2], int(found[3])) if found else (text.strip("[]"), None)
    if port is not None and not 0 < port <= PORT_MAX:
        raise ValueError(f"{port} is not a port")
    try:
        return Destination(None if host is None else ip_network(host), port)
    except ValueError:
        reason = "is not a port, an IP address or a network; host names aren't supported"
        raise ValueError(f"{text} {reason}") from None


def is_port(text: str) -> bool:
    return re.fullmatch("[0-9]{1,5}", text) is not None and 0 < int(text) <= PORT_MAX


def parse_destinations(values: Iterable[str]) -> frozenset[Destination]:
    """Parse the entries of the setting ``allowOutgoing``, skipping ``none``."""
    return frozenset(parse_destination(value) for value in values if value != NONE)


def _checked(value: Any) -> str:
    text = kinds.as_text(str(value) if isinstance(value, int) else value).lower()
    parse_destinations((text,))
    return text


DESTINATIONS = kinds.list_of(
    _checked, "none, or destinations such as 443, 10.0.0.0/24, 127.0.0.1:1025 and [::1]:1025"
)
