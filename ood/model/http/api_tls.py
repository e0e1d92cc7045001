"""The setting ``apiTls``: the API for other machines."""

from __future__ import annotations

import ipaddress
from typing import Any

import msgspec

from ood.model.values import kinds
from ood.model.values.kinds import ValueType

FILES = ("cert", "key", "clientCa")


class ApiTls(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The address and certificates for remote access to the API over mutual TLS.

    :ivar address: an IP address of this machine with a port.
    :ivar cert: file with the server's certificate and the intermediates.
    :ivar key: file with its private key.
    :ivar client_ca: file with the CAs of accepted clients.
    """

    address: str
    cert: str
    key: str
    client_ca: str

    @property
    def host(self) -> str:
        return self.address.rpartition(":")[0].strip("[]")

    @property
    def port(self) -> int:
        return int(self.address.rpartition(":")[2])


def _address(value: Any) -> str:
    text = str(kinds.TEXT.parse(value))
    host, _, port = text.rpartition(":")
    try:
        version = ipaddress.ip_address(host.strip("[]")).version
        is_valid = port.isascii() and port.isdigit() and 0 < int(port) < 65536
    except ValueError:
        is_valid, version = False, 4
    if not is_valid or (version == 6) != host.startswith("["):
        raise ValueError("address must look like 10.0.0.5:2017 or [2001:db8::5]:2017")
    return text


def _api_tls(value: Any) -> ApiTls:
    if isinstance(value, str):
        value = kinds.from_json(value)
    if not isinstance(value, dict):
        raise ValueError("is not an object")
    keys = {"address", *FILES}
    if set(value) != keys:
        raise ValueError(f"must have exactly these keys: {', '.join(sorted(keys))}")
    cert, key, client_ca = (_path(key, value[key]) for key in FILES)
    return ApiTls(address=_address(value["address"]), cert=cert, key=key, client_ca=client_ca)


def _path(key: str, value: Any) -> str:
    try:
        return str(kinds.ABSOLUTE_PATH.parse(value))
    except ValueError as error:
        raise ValueError(f"{key} {error}") from None


API_TLS = ValueType(
    _api_tls,
    '{"address": "IP:PORT", "cert": FILE, "key": FILE, "clientCa": FILE}',
    {
        "type": "object",
        "properties": dict.fromkeys(("address", *FILES), kinds.STRING),
        "required": ["address", *FILES],
        "additionalProperties": False,
    },
)
