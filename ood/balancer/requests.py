"""Parses requests to the L4 routes, writes responses, and checks for conflicting entries."""

from __future__ import annotations

import hmac
import json
from collections.abc import Collection, Iterator, Mapping

import msgspec
from twisted.web.server import Request

from ood.errors import ConflictError, Fault, InvalidError, OodError
from ood.model.schema.services import KNOWN_PROBLEMS
from ood.model.services import FORWARDERS, Server, Service
from ood.text.encoding import TextError
from ood.text.jsontext import parse_json

TOKEN_NAMES = ("X-AUTH-TOKEN", "X-NANOBOX-TOKEN")
"""Headers that carry the token."""

BODY_BYTES = 16 * 1024 * 1024
"""Maximum body size: enough for a few hundred thousand servers."""

BAD_JSON = "Bad JSON syntax received in body"
NO_SERVICE = "No Service Found"


class BadJsonError(InvalidError):
    """The body is not JSON.

    :ivar detail: the position and cause, kept separate because clients match on the message.
    """

    def __init__(self, detail: str) -> None:
        super().__init__([Fault("body", BAD_JSON)])
        self.detail = detail


def json_response(request: Request, status: int, answer: object) -> bytes:
    """Set the status and headers of a JSON response; return its body."""
    content = json.dumps(answer, separators=(",", ":")).encode() + b"\n"
    request.setResponseCode(status)
    request.responseHeaders.setRawHeaders("Content-Type", ["application/json"])
    request.responseHeaders.setRawHeaders("Content-Length", [str(len(content))])
    return content


def query_value(request: Request, name: str) -> str:
    """Return the first value of a query key, or an empty string."""
    values = request.args.get(name.encode(), [b""]) if request.args else [b""]
    return values[0].decode("utf-8", "replace")


def is_authorized(request: Request, token: bytes) -> bool:
    """Whether the request has the token in a header. A URL would leave it in logs and histories.

    Clients of ood's other routes may use their header here, too.
    """
    scheme, _, bearer = (request.getHeader("authorization") or "").partition(" ")
    shown = [bearer.strip()] if scheme.lower() == "bearer" else []
    shown += [request.getHeader(name) or "" for name in TOKEN_NAMES]
    matches = [hmac.compare_digest(text.encode("utf-8", "replace"), token) for text in shown]
    return bool(token) and any(matches)


def read_json_body(request: Request) -> object:
    """Return the request's body, decoded from JSON."""
    raw = request.content.read(BODY_BYTES + 1) if request.content else b""
    if len(raw) > BODY_BYTES:
        raise InvalidError([Fault("body", f"is larger than {BODY_BYTES} bytes")])
    try:
        value: object = parse_json(raw)
    except TextError as error:
        raise BadJsonError(str(error)) from None
    return value


def error_text(error: OodError) -> str:
    """Return an error's text for the load balancer API, as clients of portal expect it.

    A single fault that they recognize is returned without its location.
    """
    if isinstance(error, InvalidError) and len(error.faults) == 1:
        problem = error.faults[0].problem
        if problem.startswith((*KNOWN_PROBLEMS, BAD_JSON, NO_SERVICE)):
            return problem
    return str(error)


def check_same_as_existing(
    existing: Service | Server, wanted: Service | Server, sent: object, instead: str
) -> None:
    """Check that a load balancer service or server to be added equals the existing one.

    Fields that the client left out don't differ, and neither does an empty list of servers: clients
    add them one by one.

    :param sent: the JSON object that ``wanted`` was read from.
    :param instead: how to make the change.
    :raises ConflictError: with each field that differs.
    """
    named = sent if isinstance(sent, Mapping) else {}
    found = "; ".join(_differences(existing, wanted, named))
    if found:
        raise ConflictError(
            f"{existing.id} exists and is different: {found}", f"change it with {instead}"
        )


def _differences(
    existing: Service | Server, wanted: Service | Server, named: Collection[str], at: str = ""
) -> Iterator[str]:
    for field in msgspec.structs.fields(type(existing)):
        current, requested = getattr(existing, field.name), getattr(wanted, field.name)
        if current == requested or (requested == field.default and field.name not in named):
            continue
        if field.name == "servers":
            yield from _server_differences(current, requested)
        elif field.name != "forwarder" or requested in FORWARDERS:  # else ood chooses it
            yield f"{at}{field.name} is {_shown(current)}, not {_shown(requested)}"


def _server_differences(existing: tuple[Server, ...], wanted: tuple[Server, ...]) -> Iterator[str]:
    if {server.id for server in existing} != {server.id for server in wanted}:
        if wanted:
            yield f"servers are {_ids(existing)}, not {_ids(wanted)}"
        return
    by_id = {server.id: server for server in existing}
    for server in wanted:
        everything = server.__struct_fields__
        yield from _differences(by_id[server.id], server, everything, f"{server.id}: ")


def _ids(servers: tuple[Server, ...]) -> str:
    return ", ".join(server.id for server in servers) or "none"


def _shown(value: object) -> str:
    return value if isinstance(value, str) and value else msgspec.json.encode(value).decode()
