"""What a release command puts in place of an app's files is applied, or the update fails."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

from twisted.internet.defer import Deferred

from ood.errors import ReleaseError
from tests.persistent_files.test_handover import MANY, HandoverCase, put, save
from tests.support.ood import wait_until


class ReplacementTests(HandoverCase):
    def setUp(self) -> None:
        super().setUp()
        put(self.update("img/logo.png"), "db.json", "uploads/a", *MANY)

    def migrating(self, command: Callable[[Path], object]) -> Deferred[None]:
        new = self.path(self.build("img/logo.png"))

        async def migrate() -> None:
            async with self.keeper.attached("shop", self.app, self.app, new.name, ""):
                command(new)

        return Deferred.fromCoroutine(migrate())

    def migrate(self, command: Callable[[Path], object]) -> None:
        self.successResultOf(self.migrating(command))
        self.switch(self.count)

    def assert_refused(self, meanwhile: Callable[[], object]) -> None:
        def command(new: Path) -> None:
            save(new / MANY[0], "migrated")
            save(new / "db.json", "migrated")
            meanwhile()

        error = self.failureResultOf(self.migrating(command), ReleaseError).value
        self.assertIn("replaced db.json while in use", error.message)
        self.remove(self.count)
        self.assert_has("db.json", MANY[0])
        self.assert_set_aside({"db.json": "migrated", MANY[0]: "migrated"})

    def test_renamed_files_take_the_place_of_the_apps(self) -> None:
        self.migrate(lambda new: [save(new / path, "migrated") for path in ("db.json", MANY[0])])
        self.assert_has("db.json", MANY[0], text="migrated")
        self.assert_set_aside({"db.json": "written", MANY[0]: "written"})
        self.assertNotIn("deleted", self.notes)

    def test_directory_takes_the_place_of_the_apps(self) -> None:
        self.migrate(lambda new: ((new / "uploads").unlink(), put(new, "uploads/b")))
        self.assertEqual(os.listdir(self.current / "uploads"), ["b"])
        self.assertEqual([path.name for path in self.data.glob(".set-aside/*/uploads/*")], ["a"])

    def test_command_can_rename_the_previous_version_first(self) -> None:
        def command(new: Path) -> None:
            (new / "db.json").rename(new / "db.bak")
            put(new, "db.json", text="migrated")

        self.migrate(command)
        self.assert_has("db.json", text="migrated")
        self.assert_has("db.bak")

    def test_equal_content_sets_nothing_aside(self) -> None:
        self.migrate(lambda new: save(new / "db.json", "written"))
        self.assert_has("db.json")
        self.assertEqual(self.notes, "")

    def test_steps_before_a_failure_stay_applied(self) -> None:
        def command(new: Path) -> None:
            save(new / "db.json", "migrated")
            raise ReleaseError("the second step failed")

        self.failureResultOf(self.migrating(command), ReleaseError)
        self.assert_has("db.json", text="migrated")

    def test_nothing_is_applied_while_the_app_has_a_file_open(self) -> None:
        with (self.current / "db.json").open("a"):
            self.assert_refused(lambda: None)

    def test_nothing_is_applied_beside_the_log_of_a_database(self) -> None:
        self.assert_refused(lambda: put(self.data, "db.json-wal"))

    def test_nothing_is_applied_if_the_app_has_saved_a_file_over_its_link(self) -> None:
        self.assert_refused(lambda: save(self.current / "db.json", "written"))

    def test_nothing_is_applied_over_a_later_write_of_the_app(self) -> None:
        def writes_later() -> bool:
            put(self.current, "db.json")
            replaced = (self.path(self.count) / "db.json").stat()
            return (self.current / "db.json").stat().st_mtime_ns > replaced.st_ctime_ns

        self.assert_refused(lambda: wait_until(writes_later, "the file system's clock advances"))


class CreatedFileTests(HandoverCase):
    def deploy(self, *files: str) -> None:
        """Deploy with a release command that creates those of ``files`` that are missing."""
        new = self.path(self.build())

        async def migrate() -> None:
            async with self.keeper.attached("shop", self.app, self.app, new.name, ""):
                missing = (path for path in files if not (new / path).exists())
                put(new, *missing, text=f"created {self.count}")

        self.successResultOf(Deferred.fromCoroutine(migrate()))
        self.switch(self.count)

    def test_key_of_the_first_deployment_lasts_with_and_without_the_command(self) -> None:
        self.deploy("keys/app.key")
        self.deploy("keys/app.key")
        self.update()
        self.deploy("keys/app.key")
        self.assert_has("keys/app.key", text="created 1")
        self.assert_set_aside({})

    def test_apps_changes_and_deletions_last(self) -> None:
        self.deploy("changed.json", "deleted.json")
        put(self.current, "changed.json")
        (self.current / "deleted.json").unlink()
        self.deploy("changed.json")
        self.assert_has("changed.json")
        self.assert_lacks("deleted.json")

    def test_generated_code_is_made_anew_with_the_files_beside_it(self) -> None:
        client = ("client/index.js", "client/schema.prisma")
        self.deploy(*client)
        self.deploy(*client)
        self.assert_has(*client, text="created 2")

    def test_committed_file_takes_the_place_of_a_created_one(self) -> None:
        self.deploy("rates.json")
        self.update("rates.json")
        self.assert_has("rates.json", text="version 2")

    def test_key_that_a_build_has_replaced_is_set_aside(self) -> None:
        self.update("app.key", "version.json")
        self.update("app.key", "version.json")
        self.assert_set_aside({"app.key": "version 1"})
