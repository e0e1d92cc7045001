"""Whether a database has room for the overlap of a restart."""

from types import SimpleNamespace

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase
from zope.interface import implementer

from ood.databases.clients import DatabaseError
from ood.databases.connection_room import connection_shortage
from ood.interfaces.data import IConnectionCountingEngine


@implementer(IConnectionCountingEngine)
class RefusingEngine(SimpleNamespace):
    title = "The server"

    async def count_connections(self, _login):
        raise DatabaseError(self.error)


class ShortageTests(SynchronousTestCase):
    def shortage(self, error):
        databases = SimpleNamespace(
            of=lambda _: [None],
            remote=lambda _: (),
            engine_of=lambda _: RefusingEngine(error=error),
        )
        return self.successResultOf(connection_shortage(databases, Clock(), "shop"))

    def test_server_that_is_too_full_to_be_asked_has_no_room(self):
        self.assertTrue(self.shortage("User 'a' has exceeded the 'max_user_connections' resource"))
        self.assertTrue(self.shortage('FATAL:  too many connections for role "a"'))
        self.assertFalse(self.shortage("Connection refused"))
