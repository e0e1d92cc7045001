"""Copies of a site's data around updates and rollbacks, with a fake copy store."""

from __future__ import annotations

from twisted.internet.defer import Deferred, succeed
from zope.interface import implementer
from zope.interface.verify import verifyObject

from ood.errors import ConflictError, NotFoundError, UnavailableError, WorkerError
from ood.interfaces.data import ISiteCopies
from ood.model.document import App
from ood.model.release import KeptCopy, Order, Step
from tests.control.test_controller import ControllerCase


@implementer(ISiteCopies)
class MemoryCopies:
    """A fake copy store that records only names.

    :ivar full: whether there is no room for more copies.
    :ivar kept: the copies, newest first.
    :ivar taken_back: the names of the copies that were restored.
    """

    def __init__(self, case: ControllerCase) -> None:
        self._case = case
        self.full = False
        self.kept: list[KeptCopy] = []
        self.taken_back: list[str] = []

    def keep(self, app: str) -> Deferred[KeptCopy]:
        if self.full:
            raise UnavailableError("there is no room")
        release = self._case.app(app).release or ""
        copy = KeptCopy(name=str(len(self.kept)), time="", release=release, size=1)
        self.kept.insert(0, copy)
        return succeed(copy)

    def copies(self, app: str) -> list[KeptCopy]:
        return list(self.kept)

    def forget(self, app: str, copy: str) -> Deferred[None]:
        self.kept = [one for one in self.kept if one.name != copy]
        return succeed(None)

    def take_back(self, app: str, copy: str) -> Deferred[None]:
        self.taken_back.append(copy)
        return succeed(None)

    hold = keep

    def release(self, app: str, after: App | None) -> Deferred[None]:
        return succeed(None)

    def purge(self, app: str) -> Deferred[None]:
        self.kept.clear()
        return succeed(None)


class CopiesTests(ControllerCase):
    """A running site that is updated."""

    def setUp(self) -> None:
        self.copies = MemoryCopies(self)
        super().setUp()
        self.successResultOf(self.init())
        self.successResultOf(self.controller.start("example.com"))
        self.notes: list[str] = []

    def make_controller(self, **options):
        return super().make_controller(sites=self.copies, **options)

    def deploy(self) -> Deferred[object]:
        def told(step: Step) -> None:
            self.notes += filter(None, [step.note])

        return self.controller.deploy("example.com", Order(), told)

    def previous(self) -> list[str]:
        copies = self.successResultOf(self.controller.copies("example.com"))
        return [copy.release for copy in copies if copy.previous]

    def test_interface(self) -> None:
        verifyObject(ISiteCopies, self.copies)

    def test_update(self) -> None:
        """Each update keeps a copy of the data, which a rollback can restore."""
        self.successResultOf(self.deploy())
        self.assertEqual(self.previous(), [""])
        first = self.app().release
        self.successResultOf(self.deploy())
        self.assertEqual(self.previous(), [first])
        self.successResultOf(self.controller.rollback("example.com", None))
        self.assertEqual(self.previous(), [first])
        self.successResultOf(
            self.controller.rollback("example.com", None, self.copies.kept[0].name)
        )
        self.assertEqual(self.copies.taken_back, ["1"])

    def test_failed_update(self) -> None:
        """A failed update has changed no data, so its copy is dropped to save space."""
        self.monitor.broken.add("example.com")
        self.failureResultOf(self.deploy(), WorkerError)
        self.assertEqual(self.copies.kept, [])

    def test_migration(self) -> None:
        """The copy is taken before a migration, and kept if the update then fails."""
        self.releases.migrates = True
        self.successResultOf(self.deploy())
        self.assertEqual(len(self.copies.kept), 1)
        self.monitor.broken.add("example.com")
        self.failureResultOf(self.deploy(), WorkerError)
        self.assertEqual(len(self.copies.kept), 2)
        self.assertIn("ood rollback example.com --data", self.notes[-1])

    def test_no_room(self) -> None:
        """A full disk stops the copy, not the update."""
        self.copies.full = True
        self.successResultOf(self.deploy())
        self.assertIn(
            "no copy of its data from before the update is kept: there is no room", self.notes
        )

    def test_shared_directory(self) -> None:
        """A data rollback is refused if another site shares the directory."""
        self.successResultOf(self.init("other.example"))
        self.copies.keep("example.com")
        self.failureResultOf(self.controller.rollback("example.com", None, "0"), ConflictError)
        self.assertEqual(self.copies.taken_back, [])

    def test_without_copies(self) -> None:
        """A data rollback fails with NotFoundError if the service keeps no copies."""
        self.controller = super().make_controller()
        self.failureResultOf(self.controller.rollback("example.com", None, "0"), NotFoundError)

    def test_purge(self) -> None:
        """Purging a site removes its copies."""
        self.copies.keep("example.com")
        self.successResultOf(self.controller.delete("example.com", purge=True))
        self.assertEqual(self.copies.kept, [])
