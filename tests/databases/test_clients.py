"""Database clients whose server doesn't answer."""

from pathlib import Path

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.process import reapProcessHandlers
from twisted.internet.task import Clock, deferLater
from twisted.trial.unittest import TestCase

from ood.databases.clients import QUERY_SECONDS, STALLED_SECONDS, ClientRunner, DatabaseError
from ood.model.logins import ClientProgram


class TimeoutTests(TestCase):
    timeout = 20

    def setUp(self):
        self.clock = Clock()
        self.clients = ClientRunner(reactor, self.clock)
        self.others = {*reapProcessHandlers}

    async def tearDown(self):
        """Wait until the client has been terminated."""
        while {*reapProcessHandlers} - self.others:
            await deferLater(reactor, 0.01)

    async def started(self, path):
        """Wait for the client's first output: a signal before its exec would be lost."""
        while not (path.exists() and path.read_text()):
            await deferLater(reactor, 0.01)

    async def test_query_without_an_answer_times_out(self):
        path = Path(self.mktemp()).absolute()
        client = ClientProgram(arguments=("/bin/sh", "-c", 'echo >"$0"; exec sleep 60', str(path)))
        asking = Deferred.fromCoroutine(self.clients.query(client, "", None))
        await self.started(path)
        self.clock.advance(QUERY_SECONDS)
        self.assertIn("no answer", self.failureResultOf(asking, DatabaseError).value.message)

    async def test_dump_may_take_any_time_as_long_as_it_grows(self):
        path = Path(self.mktemp())
        client = ClientProgram(arguments=("/bin/sh", "-c", "echo a table; exec sleep 60"))
        dumping = Deferred.fromCoroutine(self.clients.dump_to(client, path))
        await self.started(path)
        self.clock.advance(STALLED_SECONDS)
        self.assertNoResult(dumping)
        self.clock.advance(STALLED_SECONDS)
        self.failureResultOf(dumping, DatabaseError)
