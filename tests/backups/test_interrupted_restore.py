"""What is listed after a restore whose command, or ood itself, was interrupted."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.model.document import App, to_plain
from ood.snapshots.restore_journal import COMMITTED, PREPARING, RestoreJournal
from ood.snapshots.restoring.unreported import UnreportedRestores

AGAIN = "ood restore --at 20270108-010000"
UNDO = "ood rollback shop --snapshot 0007"


def journal(state: str, **values: object) -> RestoreJournal:
    app = to_plain(App(port=3001, cwd="/srv/shop", script="app.js"))
    values = {"directories": ("/srv/shop",), "copy": "/copies/shop/0007", **values}
    return RestoreJournal(state=state, before=app, after=app, **values)


class OutcomeTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.path = Path(self.mktemp())
        self.now = datetime(2027, 1, 8, tzinfo=timezone.utc)
        self.pending: set[str] = set()
        self.restart()

    def restart(self, **journals: RestoreJournal) -> None:
        self.restores = UnreportedRestores(
            self.path, lambda: {"shop", "blog"}, self.pending.__contains__, lambda: self.now
        )
        self.restores.resume(journals)

    def begin(self, *apps: str, is_followed: bool = True) -> None:
        self.restores.begin(apps, AGAIN, lambda: is_followed, is_atomic=True)

    def listed(self) -> list[tuple[str, tuple[str, ...], str]]:
        found = (trouble for trouble in self.restores.troubles() if not trouble.has_expired)
        return [(trouble.severity, trouble.apps, trouble.command) for trouble in found]

    def test_reported_restore_leaves_nothing(self) -> None:
        self.begin("shop", "blog")
        self.assertEqual(self.listed(), [])
        self.restores.end(is_reported=True)
        self.restart()
        self.assertEqual(self.listed(), [])

    def test_restore_without_its_command_lists_its_progress_and_then_the_undo(self) -> None:
        self.begin("shop", is_followed=False)
        self.assertEqual(self.listed(), [("advice", (), "")])
        self.restores.note_restored("shop", "/copies/shop/0007")
        self.restores.end(is_reported=False)
        self.assertEqual(self.listed(), [("advice", ("shop",), UNDO)])

    def test_killed_service_says_which_apps_have_which_data(self) -> None:
        self.begin("shop", "blog", "wiki")
        self.pending.add("shop")
        self.restart(shop=journal(COMMITTED))
        self.assertEqual(self.listed(), [])
        self.pending.clear()
        self.restart()
        self.assertEqual(
            self.listed(), [("advice", ("shop",), UNDO), ("problem", ("blog",), AGAIN)]
        )
        self.assertRegex([*self.restores.troubles()][1].cause, "live in blog.*server: wiki")

    def test_killed_rollback_is_listed_but_no_move_or_pause(self) -> None:
        self.restart(shop=journal(COMMITTED, is_move=True), blog=journal(PREPARING, directories=()))
        self.assertEqual(self.listed(), [])
        self.restart(shop=journal(PREPARING))
        self.assertEqual(self.listed(), [("problem", ("shop",), "")])

    def test_outcome_ends_with_the_next_replacement_or_with_time(self) -> None:
        self.begin("shop", "blog")
        self.restart()
        self.restores.note_restored("shop")
        self.assertEqual(self.listed(), [("problem", ("blog",), AGAIN)])
        self.now += timedelta(days=4)
        self.assertEqual(self.listed(), [])
