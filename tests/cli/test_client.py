"""The API client on a real socket."""

from __future__ import annotations

import socket
from pathlib import Path

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.trial.unittest import TestCase

from ood.cli.connection import routes
from ood.cli.connection.access import ApiAccess
from ood.cli.connection.client import connect
from ood.errors import UnavailableError


class SilentTests(TestCase):
    """A service that accepts connections but never responds."""

    async def ask(self) -> str:
        with socket.create_server(("127.0.0.1", 0)) as sock:
            access = ApiAccess(Path("/home/of/ood"), sock.getsockname()[1], "token")
            try:
                await connect(reactor, access).ask(routes.get_version(), timeout=0.05)
            except UnavailableError as error:
                return error.message
        return ""

    async def check(self) -> None:
        self.assertEqual(await self.ask(), "ood didn't respond in time")

    def test_silence_is_reported_as_a_timeout(self) -> Deferred[None]:
        """The error reports a timeout, not a lost connection."""
        return Deferred.fromCoroutine(self.check())
