"""E-mail addresses and SMTP servers."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import ip_address
from typing import Any

import msgspec

from ood.errors import Fault, InvalidError
from ood.model.values import kinds
from ood.model.values.hostnames import parse_host
from ood.model.values.kinds import ValueType
from ood.model.values.names import EMAIL

STARTTLS, TLS, NO_TLS = "starttls", "tls", "none"
TLS_MODES = (STARTTLS, TLS, NO_TLS)
SUBMISSION_PORT, TLS_PORTS = 587, (465, 2465)
"""The usual port for STARTTLS, and those on which TLS begins at once."""
HIDDEN = "***"
"""Shown in place of a password. It has no fingerprint, which would help to guess a weak one."""
ADDRESS_CHARACTERS_MAX = 254
"""RFC 5321's limit."""
CA_CHARACTERS_MAX = 32_768
"""A dozen certificates."""
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[\w\s+/=]+-----END CERTIFICATE-----", re.A)
_MAILBOX = re.compile(r"(?!-)[\w+'=#$&*?^{}~-]+(\.[\w+'=#$&*?^{}~-]+)*@[\w-]+(\.[\w-]+)*", re.ASCII)
"""One address that needs no quoting, and that no sendmail takes for an option, file or pipe."""


class SmtpServer(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The address and credentials of an SMTP server.

    :ivar tls: one of :data:`TLS_MODES`; the certificate is always verified.
    :ivar user: the login; empty if the server needs none.
    :ivar ca: the certificates to trust instead of the system's, as PEM text.
    """

    host: str
    port: int
    tls: str
    user: str = ""
    password: str = ""
    ca: str = ""

    @property
    def shown(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def login(self) -> tuple[str, int, str, str]:
        """The host, port, user and CA to which the password belongs."""
        return self.host, self.port, self.user, self.ca

    @property
    def masked(self) -> SmtpServer:
        return msgspec.structs.replace(self, password=HIDDEN) if self.password else self

    def unmasked(self, stored: Iterable[SmtpServer | None], key: str) -> SmtpServer:
        """Put the password of the same server and user in place of a mask.

        :raises InvalidError: there is none; any other must not be sent to this server.
        """
        if self.password != HIDDEN:
            return self
        for other in stored:
            if other and other.login == self.login:
                return msgspec.structs.replace(self, password=other.password)
        problem = f"no password is stored for this user of {self.shown}"
        raise InvalidError([Fault(key, problem, "the password itself")])

    def __repr__(self) -> str:
        return f"SmtpServer({self.shown})"


def _address(value: Any) -> str:
    address = str(EMAIL.parse(value))
    if not _MAILBOX.fullmatch(address) or len(address) > ADDRESS_CHARACTERS_MAX:
        raise ValueError(
            f"{json.dumps(value)} is not a single email address such as ann@example.org"
        )
    return address


def _host(value: Any) -> str:
    text = str(kinds.TEXT.parse(value))
    with suppress(ValueError):
        return str(ip_address(text))
    try:
        return parse_host(text)
    except ValueError:
        raise ValueError("the mail server is not a host name such as smtp.example.org") from None


def is_loopback(host: str) -> bool:
    with suppress(ValueError):
        return ip_address(host).is_loopback
    return host == "localhost"


def _credential(server: dict[str, Any], key: str) -> str:
    text = server.get(key, "")
    if not isinstance(text, str) or not text.isprintable():
        raise ValueError(f"the mail server's {key} is not one line of text")
    return text


def _server(value: Any) -> SmtpServer:
    keys = SmtpServer.__struct_fields__
    if not isinstance(value, dict) or "host" not in value or not value.keys() <= set(keys):
        raise ValueError(f"smtp must be an object with host, and optionally {', '.join(keys[1:])}")
    host = _host(value["host"])
    port = value.get("port", TLS_PORTS[0] if value.get("tls") == TLS else SUBMISSION_PORT)
    if type(port) is not int or not 0 < port < 1 << 16:
        raise ValueError("the mail server's port is not a number from 1 to 65535")
    tls = value.get("tls", TLS if port in TLS_PORTS else STARTTLS)
    if tls not in TLS_MODES:
        raise ValueError(f"the mail server's tls is not one of {', '.join(TLS_MODES)}")
    user, password = _credential(value, "user"), _credential(value, "password")
    if bool(user) != bool(password):
        raise ValueError("authentication with the mail server needs both a user and a password")
    if tls == NO_TLS and user and not is_loopback(host):
        raise ValueError("a password requires TLS, except on localhost")
    ca = _certificates(value["ca"]) if value.get("ca") else ""
    return SmtpServer(host=host, port=port, tls=tls, user=user, password=password, ca=ca)


def _certificates(value: Any) -> str:
    """Keep only the certificates of a PEM text, which may have a key too."""
    if not isinstance(value, str) or len(value) > CA_CHARACTERS_MAX:
        raise ValueError(
            f"the mail server's ca is not text of up to {CA_CHARACTERS_MAX} characters"
        )
    if not (found := _CERTIFICATE.findall(value)):
        raise ValueError("the mail server's ca has no certificate in PEM format")
    return "\n".join(found)


def _app_server(value: Any) -> SmtpServer:
    server = _server(kinds.from_json(value) if isinstance(value, str) else value)
    if server.ca:
        raise ValueError("apps can't use a mail server with a private CA")
    return server


ADDRESS = ValueType(_address, "an email address", kinds.STRING)
SMTP = ValueType(
    _server,
    "an SMTP server",
    {
        "type": "object",
        "properties": {
            **dict.fromkeys(("host", "user", "password", "ca"), kinds.STRING),
            "port": {"type": "integer"},
            "tls": {"enum": list(TLS_MODES)},
        },
        "required": ["host"],
        "additionalProperties": False,
    },
)
APP_SMTP = ValueType(
    _app_server,
    "an object with host, and optionally port, tls, user and password",
    SMTP.json_schema,
)
