"""The history of actions, in a real file."""

from __future__ import annotations

import tempfile
from datetime import datetime, timedelta, timezone
from pathlib import Path
from shutil import rmtree
from typing import Any

from twisted.internet.defer import Deferred, fail, succeed
from twisted.trial.unittest import SynchronousTestCase

from ood.errors import OodError
from ood.events import action_log
from ood.events.action_log import ActionLog
from ood.events.bus import EventBus
from ood.model.monitoring.actions import COMMAND, DONE, Actor

ANN = Actor(COMMAND, "ann")


class ActionLogTests(SynchronousTestCase):
    def setUp(self) -> None:
        directory = Path(tempfile.mkdtemp(prefix="ood-actions-"))
        self.addCleanup(rmtree, directory)
        self.path = directory / "actions.sqlite"
        self.now = datetime(2027, 1, 1, tzinfo=timezone.utc)
        self.start()

    def start(self) -> None:
        self.now += timedelta(seconds=1)
        self.log = log = ActionLog(self.path, now=lambda: self.now)
        self.events = EventBus()
        self.events.subscribe(log.follow)
        log.startService()
        self.addCleanup(lambda: self.successResultOf(log.stopService()))

    def lines(self, **query: Any) -> list[tuple[str, str, int]]:
        actions = self.successResultOf(self.log.newest(100, **query))
        return [(line.text, line.outcome, line.times) for line in actions if line.kind != "start"]

    def do(self, text: str, *apps: str) -> None:
        self.log.end(self.log.begin("test", text, apps, ANN), DONE)

    def test_action_that_a_crash_cut_short_shows_as_interrupted(self) -> None:
        self.do("Stop blog")
        self.log.begin("deploy_app", "Deploy shop", ["shop"], ANN)
        self.assertEqual(self.lines()[0], ("Deploy shop", "running", 1))
        self.start()
        self.assertEqual(self.lines(), [("Deploy shop", "interrupted", 1), ("Stop blog", DONE, 1)])

    def test_own_work_is_recorded_with_its_outcome(self) -> None:
        made = self.log.record("make_backup", "Make a backup", lambda: succeed(""))
        self.successResultOf(Deferred.fromCoroutine(made))
        tested = self.log.record("check_backup", "Test it", lambda: fail(OodError("it is damaged")))
        self.failureResultOf(Deferred.fromCoroutine(tested), OodError)
        self.assertEqual(self.lines(), [("Test it", "failed", 1), ("Make a backup", DONE, 1)])
        self.assertEqual(len(self.lines(search="Damaged")), 1)

    def test_lines_are_found_by_kind_behind_newer_ones(self) -> None:
        self.log.end(self.log.begin("rollback_app", "Go back", ["shop"], ANN), DONE)
        self.do("Run rollback_app", "shop")
        found = self.successResultOf(self.log.newest(1, kind="rollback_app"))
        self.assertEqual([line.text for line in found], ["Go back"])

    def test_crash_loop_takes_one_line(self) -> None:
        for _ in range(8):
            self.events.publish("worker", "worker 0 of shop is launching", "shop")
            self.events.publish("death", "it exited", "shop")
        self.assertEqual(self.lines(), [("it exited", "failed", 8)])
        self.now += timedelta(hours=1)
        self.events.publish("death", "it exited", "shop")
        self.assertEqual([times for _, _, times in self.lines()], [1, 8])

    def test_restart_is_oods_own_only_if_a_setting_asked_for_it(self) -> None:
        self.events.publish("restart", "by a command", "shop", phase="ended")
        self.events.publish("restart", "by cronRestart", "shop", phase="ended", cause="cronRestart")
        self.assertEqual(self.lines(), [("by cronRestart", DONE, 1)])

    def test_oods_lines_do_not_displace_those_of_people(self) -> None:
        self.patch(action_log, "ACTIONS_KEPT", 3)
        self.do("Delete blog")
        for number in range(10):
            self.events.publish("death", f"crash {number}", "shop")
        texts = [text for text, _, _ in self.lines()]
        self.assertEqual(texts, ["crash 9", "crash 8", "crash 7", "Delete blog"])

    def test_lines_are_found_by_whole_name_of_app_and_by_user(self) -> None:
        self.do("Restore both", "shop", "blog")
        self.do("Stop shop2", "shop2")
        self.assertEqual(self.lines(app="shop"), [("Restore both", DONE, 1)])
        self.assertEqual((len(self.lines(search="ANN")), self.lines(search="%")), (2, []))

    def test_lines_wait_until_the_file_can_be_written(self) -> None:
        self.successResultOf(self.log.stopService())
        self.path.unlink()
        self.path.mkdir()
        self.start()
        self.do("Stop shop")
        self.path.rmdir()
        self.successResultOf(self.log.stopService())
        self.start()
        self.assertEqual(self.lines(), [("Stop shop", DONE, 1)])

    def test_line_is_short_and_has_no_password(self) -> None:
        self.do("Fetch https://ann:secret@git.example/shop\n\ud800" + "x" * 1000)
        [(text, _, _)] = self.lines()
        self.assertEqual(len(text), action_log.TEXT_LENGTH_MAX)
        self.assertNotIn("secret", text)
        self.assertTrue(text.isprintable())
