"""Reaches a service by its URL and a named token, without a login on its machine."""

from __future__ import annotations

import os
import re
from collections.abc import Awaitable
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from treq.client import HTTPClient
from twisted.internet.error import ConnectError, ConnectionClosed, DNSLookupError
from twisted.web.client import Agent, RequestTransmissionFailed, ResponseFailed

from ood.api.types import LOOPBACK, TOKEN_VARIABLE, URL_VARIABLE
from ood.cli.connection.access import ApiAccess, NoAccessError
from ood.cli.connection.client import ApiClient
from ood.common.clock import MonotonicClock
from ood.errors import OodError, Remedy, UnavailableError
from ood.net.httpsclient import tls_problem
from ood.net.responses import unwrap_errors

CONNECT_SECONDS = 30.0
"""Timeout for connecting over the internet."""
_ORIGIN = re.compile(r"https?://(?:[A-Za-z0-9.-]+|\[[0-9a-f:]+\])(?::[0-9]{1,5})?")
_BROKEN = (ConnectionClosed, RequestTransmissionFailed, ResponseFailed)


class UrlClient(ApiClient):
    """An API client for a remote service's URL, with a token from the environment.

    :raises NoAccessError: URL or token can't be used.
    """

    def __init__(self, reactor: Any, url: str) -> None:
        url, token = url.rstrip("/"), os.environ.get(TOKEN_VARIABLE, "").strip()
        if not _ORIGIN.fullmatch(url):
            raise NoAccessError(
                f"{URL_VARIABLE} is not valid", "write it as https://ood.example.com"
            )
        if url.startswith("http:") and urlsplit(url).hostname not in {LOOPBACK, "localhost", "::1"}:
            raise NoAccessError(f"{url} would get the token unencrypted", "use https://")
        if not token:
            hint = Remedy("create a token on the server", "ood token add NAME --app APP")
            raise NoAccessError(f"{URL_VARIABLE} is set, but {TOKEN_VARIABLE} is empty", hint)
        untyped: Any = Agent
        http = HTTPClient(untyped(reactor, connectTimeout=CONNECT_SECONDS))
        super().__init__(http, ApiAccess(Path(os.devnull), 0, token), MonotonicClock(reactor))
        self._url = url

    def _origin(self) -> str:
        return self._url

    async def _translating_errors(self, sent: Awaitable[Any]) -> Any:
        try:
            return await sent
        except (ConnectError, DNSLookupError, *_BROKEN) as error:
            reason = tls_problem(error) or str(unwrap_errors(error)[0]).rstrip(".")
            raise UnavailableError(
                f"the connection to {self._url} failed: {reason}", f"check {URL_VARIABLE}"
            ) from error

    def _not_ood(self, status: int) -> OodError:
        reason = f"{self._url} responds with status {status}, but not as ood's API"
        return NoAccessError(reason, f"check {URL_VARIABLE}, and that this address is allowed")

    def _wrong_token(self) -> OodError:
        reason = f"{TOKEN_VARIABLE} is wrong, has expired or was revoked"
        return NoAccessError(reason, Remedy("on the server, see", "ood token list"))
