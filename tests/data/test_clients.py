"""Database clients whose server doesn't answer."""

from pathlib import Path

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.process import reapProcessHandlers
from twisted.internet.task import Clock, deferLater
from twisted.trial.unittest import TestCase

from ood.data.clients import QUERY_SECONDS, STALLED_SECONDS, Clients, DatabaseError
from ood.model.logins import ClientProgram

SILENT = ClientProgram(arguments=("/bin/sleep", "60"))


class TimeoutTests(TestCase):
    timeout = 20

    def setUp(self):
        self.clock = Clock()
        self.clients = Clients(reactor, self.clock)
        self.others = {*reapProcessHandlers}

    async def tearDown(self):
        """Wait until the client has been terminated."""
        while {*reapProcessHandlers} - self.others:
            await deferLater(reactor, 0.01)

    def test_query(self):
        asking = Deferred.fromCoroutine(self.clients.query(SILENT, "", None))
        self.clock.advance(QUERY_SECONDS)
        self.assertIn("no answer", self.failureResultOf(asking, DatabaseError).value.message)

    def test_dump(self):
        """A dump may take any time, as long as it grows."""
        path = Path(self.mktemp())
        dumping = Deferred.fromCoroutine(self.clients.dump_to(SILENT, path))
        path.write_text("a table")
        self.clock.advance(STALLED_SECONDS)
        self.assertNoResult(dumping)
        self.clock.advance(STALLED_SECONDS)
        self.failureResultOf(dumping, DatabaseError)
