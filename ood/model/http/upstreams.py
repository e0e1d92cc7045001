"""Upstream servers of an app: notation and validation."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

import msgspec

from ood.model.values import kinds
from ood.model.values.hostnames import parse_host
from ood.model.values.kinds import BOOLEAN, TEXT, ValueType

UPSTREAMS_MAX = 64
"""Maximum number of upstreams of an app: each is checked every second."""
WEIGHT_MAX = 1000
"""Largest weight; differences below one in a thousand have no effect."""
UNIX_PATH_BYTES_MAX = 107
"""Longest path of a unix socket in the kernel."""
PORTS = {"http://": 80, "https://": 443, "h2c://": 80}
"""Default ports by scheme."""

TLS_FILES = ("caFile", "certFile", "keyFile")
TLS_KEYS = ("serverName", *TLS_FILES, "verify")
"""Keys of an upstream that require ``https://``."""

_TLS_WORDS = "serverName=NAME, caFile=PATH, certFile=PATH, keyFile=PATH or verify=false"
_BRACKETS = re.compile(r"\[([0-9A-Fa-f:.]+)\](?::(.*))?")
_PORT = re.compile(r"[0-9]{1,5}")


@dataclass(frozen=True)
class UpstreamAddress:
    """A host and a port, or the path of a unix socket.

    :ivar literal: whether ``host`` is an address and not a name.
    :ivar secure: whether it uses TLS.
    :ivar http2: whether it uses HTTP/2 without TLS.
    """

    host: str = ""
    port: int = 0
    path: str = ""
    literal: bool = True
    secure: bool = False
    http2: bool = False

    def __str__(self) -> str:
        """Return the normalized notation."""
        if self.path:
            return f"unix:{self.path}"
        host = f"[{self.host}]" if ":" in self.host else self.host
        begin = "https://" if self.secure else "h2c://" if self.http2 else ""
        return f"{begin}{host}:{self.port}"


class UpstreamTlsOptions(msgspec.Struct, frozen=True):
    """The TLS options for connections to an upstream server.

    :ivar server_name: the name to verify, and to send as SNI.
    :ivar ca_file: trusted CAs instead of the system's.
    :ivar cert_file: client certificate.
    :ivar key_file: its key.
    :ivar verify: whether to verify the server's certificate.
    """

    server_name: str
    ca_file: str = ""
    cert_file: str = ""
    key_file: str = ""
    verify: bool = True

    def named_files(self) -> dict[str, str]:
        """Return the files that it needs, by key."""
        paths = dict(zip(TLS_FILES, (self.ca_file, self.cert_file, self.key_file), strict=True))
        return {key: path for key, path in paths.items() if path}


class Upstream(msgspec.Struct, frozen=True, omit_defaults=True, rename="camel"):
    """An upstream server: another HTTP server to which ood forwards an app's requests.

    :ivar address: ``HOST:PORT``, ``https://HOST:PORT``, ``h2c://HOST:PORT`` or ``unix:PATH``.
    :ivar weight: its share of the requests, relative to the others'.
    :ivar backup: whether it gets requests only while no other upstream is available.
    :ivar host: the ``Host`` header to send; empty to pass on the client's.
    :ivar server_name: the name in its certificate, if it isn't the address's host.
    :ivar ca_file: see :class:`UpstreamTlsOptions`, also for the other fields.
    """

    address: str
    weight: int = 1
    backup: bool = False
    host: str = ""
    server_name: str = ""
    ca_file: str = ""
    cert_file: str = ""
    key_file: str = ""
    verify: bool = True

    def parsed_address(self) -> UpstreamAddress:
        return parse_address(self.address)

    def tls(self) -> UpstreamTlsOptions | None:
        """Return its TLS options; None without TLS."""
        parsed = self.parsed_address()
        if not parsed.secure:
            return None
        name = self.server_name or parsed.host
        return UpstreamTlsOptions(name, self.ca_file, self.cert_file, self.key_file, self.verify)


@lru_cache(maxsize=4096)  # every document change parses all addresses repeatedly
def parse_address(text: str) -> UpstreamAddress:
    """Parse an upstream's address.

    :raises ValueError: the address is invalid.
    """
    if text.startswith("unix:"):
        return _unix(text.removeprefix("unix:"), text)
    begin = next((one for one in PORTS if text.startswith(one)), "")
    plain = text.removeprefix(begin)
    if "://" in plain:
        raise ValueError(f"{text} must begin with http://, https:// or h2c://")
    plain = plain.removesuffix("/") if begin else plain
    if "/" in plain or "@" in plain:
        raise ValueError(
            f"{text} contains more than a host and a port: the path of requests is not changed"
        )
    host, port = _split(plain)
    if not port and not begin:
        raise ValueError(f"{text} has no port")
    if port and (not _PORT.fullmatch(port) or not 1 <= int(port) <= 65535):
        raise ValueError(f"{text}: the port is not a number from 1 to 65535")
    number = int(port) if port else PORTS[begin]
    try:
        found, literal = str(ipaddress.ip_address(host)), True
    except ValueError:
        found, literal = _name(host, text), False
    secure, http2 = begin == "https://", begin == "h2c://"
    return UpstreamAddress(found, number, literal=literal, secure=secure, http2=http2)


def _unix(path: str, text: str) -> UpstreamAddress:
    path = "/" + path.lstrip("/") if path.startswith("//") else path
    if not path.startswith("/") or "\0" in path or len(path.encode()) > UNIX_PATH_BYTES_MAX:
        raise ValueError(f"{text} is not an absolute path of at most {UNIX_PATH_BYTES_MAX} bytes")
    return UpstreamAddress(path=path)


def _split(text: str) -> tuple[str, str]:
    match = _BRACKETS.fullmatch(text)
    if match is not None:
        return match[1], match[2] or ""
    host, _, port = text.partition(":")
    return host, port


def _name(host: str, text: str) -> str:
    try:
        return parse_host(host)
    except ValueError:
        raise ValueError(f"{text}: {host or 'nothing'} is not a host name or address") from None


def _from_words(value: Any) -> dict[str, Any]:
    """Convert ``ADDRESS [weight=N] [backup] ...`` to an object."""
    if not isinstance(value, str):
        if not isinstance(value, dict):
            raise ValueError("an upstream is neither a string nor an object")
        return value
    address, *words = value.split() or [""]
    plain: dict[str, Any] = {"address": address}
    for word in words:
        key, equals, text = word.partition("=")
        if word == "backup":
            plain["backup"] = True
        elif key == "weight" and equals:
            plain["weight"] = int(text) if text.isdecimal() else text
        elif key in ("host", *TLS_KEYS) and text:
            plain[key] = text
        else:
            raise ValueError(
                f"{word} is unknown; allowed: weight=N, backup, host=NAME, {_TLS_WORDS}"
            )
    return plain


def _upstream(value: Any) -> Upstream:
    plain = _from_words(value)
    unknown = sorted(set(plain) - {"address", "weight", "backup", "host", *TLS_KEYS})
    if unknown:
        raise ValueError(f"an upstream has the unknown key {unknown[0]}")
    address, weight = plain.get("address"), plain.get("weight", 1)
    backup = plain.get("backup", False)
    if not isinstance(address, str) or not address:
        raise ValueError("an upstream has no address")
    if not isinstance(weight, int) or isinstance(weight, bool) or not 1 <= weight <= WEIGHT_MAX:
        raise ValueError(f"{address}: weight is not a whole number from 1 to {WEIGHT_MAX}")
    if not isinstance(backup, bool):
        raise ValueError(f"{address}: backup is neither true nor false")
    parsed = parse_address(address)
    options = _tls_options(plain, address, secure=parsed.secure)
    host = _host(plain.get("host", ""), address)
    return Upstream(str(parsed), weight, backup, host, **options)


def _tls_options(plain: Mapping[str, Any], address: str, *, secure: bool) -> dict[str, Any]:
    """Return an upstream's TLS options as fields.

    :param secure: whether it uses TLS.
    :raises ValueError: the options conflict.
    """
    given = {key: plain[key] for key in TLS_KEYS if plain.get(key, "") not in ("", None)}
    verify = _verify(given.pop("verify", True), address)
    if not secure and (given or not verify):
        key = next(iter(given), "verify=false")
        raise ValueError(f"{address}: {key} requires an https:// address")
    if not verify and "caFile" in given:
        raise ValueError(f"{address}: caFile has no effect with verify=false")
    if ("certFile" in given) != ("keyFile" in given):
        raise ValueError(f"{address}: certFile and keyFile must be used together")
    return {
        "server_name": _server_name(given.get("serverName", ""), address),
        **{
            field: _path(given.get(key, ""), key, address)
            for key, field in zip(TLS_FILES, ("ca_file", "cert_file", "key_file"), strict=True)
        },
        "verify": verify,
    }


def _verify(value: Any, address: str) -> bool:
    try:
        found: bool = BOOLEAN.parse(value)
    except ValueError:
        raise ValueError(f"{address}: verify is neither true nor false") from None
    return found


def _path(value: Any, key: str, address: str) -> str:
    if value == "":
        return ""
    try:
        text: str = TEXT.parse(value)
    except ValueError as error:
        raise ValueError(f"{address}: {key} {error}") from None
    if not text.startswith("/"):
        raise ValueError(f"{address}: {key} {text} is not an absolute path")
    return text


def _server_name(value: Any, address: str) -> str:
    if value == "":
        return ""
    problem = f"{address}: serverName {value} is not a host name or address"
    if not isinstance(value, str):
        raise ValueError(problem)
    with suppress(ValueError):
        return str(ipaddress.ip_address(value))
    try:
        return parse_host(value)
    except ValueError:
        raise ValueError(problem) from None


def _host(value: Any, address: str) -> str:
    if value == "":
        return ""
    problem = f"{address}: host {value} is not a host name"
    if not isinstance(value, str):
        raise ValueError(problem)
    name, colon, port = value.partition(":")
    if colon and not _PORT.fullmatch(port):
        raise ValueError(problem)
    try:
        return parse_host(name) + colon + port
    except ValueError:
        raise ValueError(problem) from None


def unverified_upstreams(upstreams: Iterable[Upstream]) -> tuple[str, ...]:
    """Return the servers whose certificates aren't verified."""
    return tuple(one.address for one in upstreams if not one.verify)


def _upstreams(value: Any) -> tuple[Upstream, ...]:
    value = kinds.as_list(value, lambda text: [one for one in text.split(",") if one.strip()])
    if len(value) > UPSTREAMS_MAX:
        raise ValueError(f"has {len(value)} items, more than {UPSTREAMS_MAX}")
    found = tuple(one if isinstance(one, Upstream) else _upstream(one) for one in value)
    if len({one.address for one in found}) != len(found):
        raise ValueError("contains the same server twice")
    if found and all(one.backup for one in found):
        raise ValueError("contains only backup servers")
    return found


_OBJECT = {
    "type": "object",
    "properties": {
        "address": {"type": "string"},
        "weight": {"type": "integer", "minimum": 1, "maximum": WEIGHT_MAX},
        "backup": {"type": "boolean"},
        "host": {"type": "string"},
        "serverName": {"type": "string"},
        **{key: {"type": "string", "pattern": "^/"} for key in TLS_FILES},
        "verify": {"type": "boolean"},
    },
    "required": ["address"],
    "additionalProperties": False,
}

UPSTREAMS = ValueType(
    _upstreams,
    "addresses such as http://10.0.0.5:8080, https://api.example, h2c://10.0.0.5:50051, name:8080 "
    "or unix:/run/app.sock, optionally followed by weight=N, backup or host=NAME, and for "
    "https:// by "
    f"{_TLS_WORDS}",
    {"type": "array", "items": {"anyOf": [{"type": "string"}, _OBJECT]}},
)
