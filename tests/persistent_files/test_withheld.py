"""What an app has written leaves it only by a decision, and what it generates needs none."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from msgspec.structs import replace

from ood.common.clock import wall_time
from ood.common.worker_starts import WorkerStarts
from ood.persistent_files import records
from ood.persistent_files.release_tree import NAMED_MAX, AppFiles
from ood.persistent_files.switch_steps import note_unasked_files
from tests.persistent_files import test_handover
from tests.persistent_files.test_handover import HandoverCase
from tests.persistent_files.test_planted_code import put
from tests.persistent_files.test_read_only_releases import SealingCase

DEFAULTS = "config/defaults.js"
SETTINGS = [".env", "config/local.js", "dist/config.js"]
SHIPPED = (DEFAULTS, "dist/main.js")
STARTED = 1_000_000
"""The time of a start, in seconds since the epoch."""


class DecisionTests(SealingCase):
    def test_kept_settings_follow_updates_and_rollbacks_after_one_question(self) -> None:
        self.keeps = True
        put(self.update(*SHIPPED), *SETTINGS)
        for number, asked in ((self.build(*SHIPPED), SETTINGS), (1, []), (self.build(), [])):
            self.switch(number)
            self.assertEqual(self.dropped, asked)
            self.assert_has(*SETTINGS)
        self.assert_set_aside({})

    def test_unwanted_file_is_neither_a_problem_nor_asked_about_again(self) -> None:
        self.update()
        for asked in (["lib.js"], [], []):
            put(self.current, "lib.js")
            self.update()
            self.assertEqual((self.dropped, self.missed_data()), (asked, []))
            self.assert_lacks("lib.js")

    def test_rollback_asks_although_the_earlier_release_had_the_file_once(self) -> None:
        put(self.update(), ".env")
        self.update(workers=lambda _, new: put(new, ".env"))
        with AppFiles.of(self.apps / "shop", self.app) as app_files:
            release = app_files.current(self.app)
            release.handover.unwanted = []
            release.save()
        self.switch(1)
        self.assertEqual(self.dropped, [".env"])

    def test_output_of_tools_needs_no_decision(self) -> None:
        written = (
            "uploads/a.js", "dist/chunk.js", ".next/server/app/new.js", "package-lock.json",
            "node_modules/.cache/a.js", ".env.tmp", "cache.js", "app.pid", "build/main.js",
            ".next/server/app/index.html",
        )  # fmt: skip
        put(self.update(*SHIPPED), *written)
        self.update(*SHIPPED)
        self.assertEqual((self.dropped, self.missed_data()), ([], []))

    def test_settings_in_a_directory_that_a_commit_adds_code_to_can_be_kept(self) -> None:
        self.keeps = True
        put(self.update(), "config/local.js")
        self.update()
        for asked in (["config/local.js"], []):
            self.update(DEFAULTS)
            self.assertEqual(self.dropped, asked)
            self.assert_has("config/local.js")
            self.assert_has(DEFAULTS, text=f"version {self.count}")

    def test_settings_that_are_taken_out_of_shared_are_asked_about(self) -> None:
        self.app = replace(self.app, shared=(".env",))
        put(self.update(), ".env")
        self.update()
        self.app = replace(self.app, shared=())
        self.update()
        self.assertEqual(self.dropped, [".env"])

    def test_many_files_are_one_loss_that_hides_no_settings(self) -> None:
        put(self.update(DEFAULTS), "config/local.js", *(f"a{n:02}.js" for n in range(30)))
        self.update(DEFAULTS)
        self.assertEqual((self.dropped[0], len(self.dropped)), ("config/local.js", NAMED_MAX + 1))
        self.assertEqual(self.missed_data(), [])

    def test_settings_that_an_old_worker_writes_after_the_switch_are_a_problem(self) -> None:
        self.update()
        self.update(workers=lambda old, _: put(old, ".env"))
        self.assertEqual(self.missed_data(), [".env"])

    def test_settings_that_an_earlier_ood_has_set_aside_are_a_problem(self) -> None:
        home = self.apps / "shop"
        put(self.update(), ".env", "unwanted.js")
        self.update()
        with AppFiles.of(home, self.app) as app_files:
            release = app_files.release(self.path(1).name)
            release.handover.unwanted = ["unwanted.js"]
            release.save()
        note_unasked_files(home, self.app)
        self.assertEqual(self.missed_data(), [".env"])


class StartTests(SealingCase):
    """The app writes a file while it starts."""

    def setUp(self) -> None:
        super().setUp()
        self.app = replace(self.app, running=True)

    def start(self, release: Path, files: dict[str, str]) -> None:
        WorkerStarts(self.apps / "shop" / records.STARTS).add(
            STARTED, STARTED, wall_time().timestamp()
        )
        for path, text in files.items():
            put(release, path, text=text)
            os.utime(release / path, (STARTED, STARTED))

    def lost_by(self, first: dict[str, str], second: dict[str, str]) -> list[str]:
        lost: list[str] = []

        def check(_: Path, new: Path) -> None:
            self.start(new, second)
            following = replace(self.app, release=new.name)
            found = self.keeper.dropped_after_start("shop", self.app, following)
            lost.extend(files.names for files in self.successResultOf(found))

        self.start(self.update(DEFAULTS), first)
        self.update(DEFAULTS, workers=check)
        self.assertEqual(self.dropped, [])
        return lost

    def test_files_that_the_next_start_writes_again_are_no_loss(self) -> None:
        first = {".env": "API_KEY=a\nPID=1", "routes.js": "home: 'a'", "config/run.js": "at: 1"}
        second = {".env": "API_KEY=a\nPID=2", "routes.js": "home: 'b'", "config/run.js": "at: 2"}
        self.assertEqual(self.lost_by(first, second), [])
        self.assertEqual((self.notes, self.missed_data()), ("", []))

    def test_file_that_the_next_start_lacks_is_a_loss(self) -> None:
        self.assertEqual(self.lost_by({"owner.js": "ann"}, {}), ["owner.js"])

    def test_new_secrets_and_reset_settings_are_a_loss(self) -> None:
        first = {".env": "SECRET=1f", "config/local.js": 'owner: "ann"', "secret.js": "'1f'"}
        second = {".env": "SECRET=2e", "config/local.js": "owner: null", "secret.js": "'2e'"}
        self.assertEqual(self.lost_by(first, second), [*first])

    def test_stopped_app_is_asked_about_settings_only(self) -> None:
        self.app = replace(self.app, running=False)
        self.start(self.update(), {".env": "SECRET=1f", "routes.js": ""})
        self.update()
        self.assertEqual(self.dropped, [".env"])


class OtherDataTests(HandoverCase):
    def test_edited_style_sheet_is_a_loss_unless_it_is_compiled(self) -> None:
        styles = ("public/theme.css", "public/site.css")
        test_handover.put(self.update(*styles, "public/site.scss"), *styles)
        self.update(*styles, "public/site.scss")
        self.assertEqual(self.dropped, ["public/theme.css"])

    def test_redirected_link_is_a_loss(self) -> None:
        for number in (self.build(), self.build()):
            (self.path(number) / "theme").symlink_to("light")
        (self.switch(1) / "theme").unlink()
        (self.current / "theme").symlink_to("dark")
        self.switch(2)
        self.assertEqual(self.dropped, ["theme"])

    def test_directory_that_a_file_displaces_is_a_loss(self) -> None:
        test_handover.put(self.update(), "docs/a.pdf")
        self.update("docs")
        self.assertEqual((self.dropped, self.missed_data()), (["docs/a.pdf"], []))

    def test_parked_file_that_new_code_hides_is_a_loss(self) -> None:
        test_handover.put(self.update(), "pages/a.html")
        self.update()
        (self.data / "pages").unlink()
        shutil.move(self.current / "pages", self.data)
        (self.current / "pages").symlink_to("../../data/pages")
        self.update("pages/a.html")
        self.assertEqual(self.dropped, ["pages/a.html"])

    def test_lock_of_an_installer_stays(self) -> None:
        test_handover.put(self.update(), "install.lock", text="")
        self.update()
        self.assert_has("install.lock", text="")
