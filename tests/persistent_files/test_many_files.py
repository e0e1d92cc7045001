"""Switches of releases for an app with many uploads."""

from __future__ import annotations

import os
from functools import partial

from ood.model.data.persistent_files import WorkerFiles
from ood.persistent_files import parking
from ood.persistent_files.handover import file_handover
from ood.persistent_files.storage import find_storage
from ood.system import listing
from ood.system.programs import offloading
from ood.system.usertree import UserTree
from tests.persistent_files.test_handover import MANY, HandoverCase, put, save

UPLOADS = [f"uploads/{number % 4}/{number}" for number in range(200)]


class ManyFilesTests(HandoverCase):
    def setUp(self) -> None:
        super().setUp()
        self.patch(offloading, "ENTRIES_MAX", 100)

    def test_uploads_move_untouched_and_are_never_listed_in_the_service(self) -> None:
        self.update()
        put(self.update(), "db.json", *UPLOADS)
        before = (self.current / UPLOADS[0]).stat()
        listed, files = set[str](), UserTree.files

        def recording(*arguments, **options):
            listed.update(found := files(*arguments, **options))
            return found

        self.patch(UserTree, "files", recording)
        save(self.update() / "db.json", "saved over its link")
        self.update()
        self.assertEqual(listed & {"db.json", *UPLOADS}, {"db.json"})
        after = (self.current / UPLOADS[0]).stat()
        self.assertEqual((after.st_ino, after.st_ctime_ns), (before.st_ino, before.st_ctime_ns))
        self.assert_has("db.json", text="saved over its link")

    def test_uploads_that_move_as_a_whole_need_no_child_process(self) -> None:
        self.patch(parking, "LINKED_ENTRIES_MAX", 50)
        put(self.update(), UPLOADS[0])
        put(self.update(), *UPLOADS)
        self.patch(offloading, "run_in", lambda *_: self.fail("a child was started"))
        self.update()
        self.assert_has(*UPLOADS)

    def test_uploads_are_not_examined_to_find_storage_or_to_remove_a_release(self) -> None:
        self.patch(parking, "LINKED_ENTRIES_MAX", 50)
        self.patch(offloading, "ENTRIES_MAX", 10 * len(UPLOADS))
        put(self.update(), *UPLOADS)
        self.update()
        put(self.path(1), "late.txt")
        examined, file_version = set[str](), listing.file_version

        def recording(directory, name, status):
            examined.add(name)
            return file_version(directory, name, status)

        self.patch(listing, "file_version", recording)
        storage = find_storage(self.apps / "shop", self.app, WorkerFiles(), has_server=False)
        self.remove(1)
        self.assertEqual(storage.file, UPLOADS[0])
        self.assertEqual(examined & {"0", "late.txt"}, {"late.txt"})

    def test_errors_and_death_of_the_child_are_raised(self) -> None:
        put(self.update(), *UPLOADS)
        missing, dying = partial(os.stat, self.current / "missing"), partial(os._exit, 9)
        self.assertRaises(
            FileNotFoundError, offloading.run_in_child_if_large, missing, [self.current]
        )
        error = self.assertRaises(OSError, offloading.run_in_child_if_large, dying, [self.current])
        self.assertIn("exited unexpectedly", str(error))

    def test_directory_that_cannot_move_as_a_whole_is_named(self) -> None:
        self.patch(file_handover, "SLOW_FILES", len(MANY) - 1)
        put(self.update("img/logo.png"), *MANY)
        self.update("img/logo.png")
        self.assertIn("add them to the setting shared: img", self.notes)
