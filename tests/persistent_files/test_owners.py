"""The search for an app's data that belongs to another user, which runs every few seconds."""

from __future__ import annotations

import os
from unittest import skipUnless

from msgspec.structs import replace

from ood.persistent_files.owners import ForeignFile, find_foreign_files
from ood.system.usertree import UserTree
from tests.persistent_files.test_handover import NEXT, STANDALONE, HandoverCase, put


@skipUnless(os.geteuid() == 0, "acting as another user needs root")
class SearchTests(HandoverCase):
    def test_persistent_path_is_found_without_listing_the_release(self) -> None:
        put(self.update(*NEXT), f"{STANDALONE}/uploads/a.png")
        app = replace(self.app, user="nobody", shared=("uploads/",))
        self.patch(UserTree, "files", lambda *_: self.fail("it has listed the whole release"))
        found = find_foreign_files(self.apps / "shop", app)
        self.assertIn(ForeignFile("uploads", 0, is_needed=True), found)

    def test_read_only_file_of_the_release_is_no_wrong_copy(self) -> None:
        themes = self.update("themes/shipped.html") / "themes"
        themes.chmod(0o1777)
        put(themes, "copied.html")
        app = replace(self.app, user="nobody", shared=("themes/",))
        found = {file.path for file in find_foreign_files(self.apps / "shop", app)}
        self.assertEqual(found, {"themes/copied.html"})
