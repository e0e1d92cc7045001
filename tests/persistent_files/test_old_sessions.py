"""A deletion or rename in a shell session reaches the app, however old its release is."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from twisted.internet import reactor
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import Clock

from ood.persistent_files.finish_switch import PASS_SECONDS
from tests.persistent_files.test_handover import HandoverCase, put, save
from tests.support.app_data import make_app_data

SHIPPED = ("docs/manual.pdf",)
CODE = ("install.js", "admin/debug.js", "dist/main.js")


class OldSessionTests(HandoverCase):
    year = 2200

    def setUp(self) -> None:
        super().setUp()
        self.clock, self.sessions = Clock(), list[str]()
        self.keeper = make_app_data(
            reactor, self.clock, self.apps, maybeDeferred, commanded=lambda _: self.sessions
        )
        self.addCleanup(self.keeper.stopService)

    def begin(self, *files: str) -> Path:
        """Return the release of a session, which has written files."""
        release = self.update(*SHIPPED)
        put(release, *files)
        self.sessions.append(release.name)
        return release

    def migrate(self) -> None:
        """Update with a release command, which parks the app's files."""

        async def run_command() -> None:
            async with self.keeper.attached("shop", self.app, self.app, name, ""):
                pass

        number = self.build(*SHIPPED)
        name = self.path(number).name
        self.successResultOf(Deferred.fromCoroutine(run_command()))
        self.switch(number)

    def wait(self) -> None:
        self.clock.pump([PASS_SECONDS] * 2)

    def test_deletions_and_renames_take_effect_after_any_updates(self) -> None:
        plain = lambda: self.update(*SHIPPED)  # noqa: E731
        for updates in ((plain, plain), (plain, self.migrate), (self.migrate, plain, plain)):
            session = self.begin("top.jpg", "a.txt", "uploads/a.png", "uploads/b.png")
            for update in updates:
                update()
            (session / "top.jpg").unlink()
            (session / "uploads/a.png").unlink()
            (session / "a.txt").rename(session / "b.txt")
            self.wait()
            for _ in range(2):
                self.assert_lacks("top.jpg", "a.txt", "uploads/a.png")
                self.assert_has("b.txt", "uploads/b.png")
                self.sessions.clear()
                plain()
            (self.current / "b.txt").unlink()

    def test_renamed_directory_leaves_no_link(self) -> None:
        session = self.begin("uploads/a.png")
        self.update(*SHIPPED)
        self.switch(1)
        self.migrate()
        self.update(*SHIPPED)
        (session / "uploads").rename(session / "media")
        self.wait()
        self.assert_lacks("uploads")
        self.assert_has("media/a.png")

    def test_file_that_the_app_has_saved_since_is_deleted_or_renamed_too(self) -> None:
        session = self.begin("a.json", "b.json")
        self.update(*SHIPPED)
        for name in ("a.json", "b.json"):
            save(self.current / name, "newer")
        self.update(*SHIPPED)
        (session / "a.json").unlink()
        (session / "b.json").rename(session / "c.json")
        self.sessions.clear()
        self.wait()
        self.assert_lacks("a.json", "b.json")
        self.assert_has("c.json", text="newer")

    def test_file_that_the_app_saves_after_the_deletion_stays(self) -> None:
        session = self.begin("a.json")
        self.update(*SHIPPED)
        self.update(*SHIPPED)
        (session / "a.json").unlink()
        save(self.current / "a.json", "newer")
        os.utime(self.current / "a.json", ns=(session.stat().st_mtime_ns + 1,) * 2)
        self.wait()
        self.assert_has("a.json", text="newer")

    def test_committed_file_and_empty_directory_are_deleted(self) -> None:
        session = self.begin()
        (session / "inbox").mkdir()
        self.update(*SHIPPED)
        self.update(*SHIPPED)
        (session / SHIPPED[0]).unlink()
        (session / "inbox").rmdir()
        self.wait()
        self.assert_lacks(*SHIPPED, "inbox")

    def begin_with_code(self) -> Path:
        """Return the release of a session that is two updates old."""
        session = self.update(*CODE)
        self.sessions.append(session.name)
        (session / "install.js").unlink()
        self.update(*CODE)
        self.update(*CODE)
        return session

    def test_code_is_deleted_unless_an_update_has_restored_it_or_a_tool_makes_it(self) -> None:
        session = self.begin_with_code()
        shutil.rmtree(session / "admin")
        shutil.rmtree(session / "dist")
        self.wait()
        self.assert_lacks("admin")
        self.assert_has("install.js", "dist/main.js", text="version 3")

    def test_code_that_a_session_moves_away_and_back_returns(self) -> None:
        session = self.begin_with_code()
        away = session.parent / "away"
        (session / "admin/debug.js").rename(away)
        self.wait()
        self.assert_lacks("admin/debug.js")
        away.rename(session / "admin/debug.js")
        self.wait()
        self.assert_has("admin/debug.js", text="version 3")

    def test_deletion_in_a_session_that_was_idle_for_hours_is_prompt(self) -> None:
        session = self.begin("uploads/a.png", "uploads/b.png")
        self.update(*SHIPPED)
        self.clock.pump([3600] * 3)
        (session / "uploads/a.png").unlink()
        os.utime(session / "uploads", (1, 1))  # the clock that stamps files is coarse
        self.wait()
        self.assert_lacks("uploads/a.png")
