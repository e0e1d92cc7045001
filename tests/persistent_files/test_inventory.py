"""The steps of one update share their listings, and still see every write."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase

from ood.system import listing
from ood.system.accounts import find_account
from ood.system.programs import child, offloading
from ood.system.usertree import UserTree
from tests.persistent_files.test_handover import put
from tests.persistent_files.test_read_only_releases import USER, SealingCase

PACKAGE = "node_modules/dep/index.js"


class InventoryTests(SealingCase):
    def setUp(self) -> None:
        super().setUp()
        self.patch(listing, "TICK_NS", 0)  # starting a command takes longer than a tick
        self.old = self.update()
        self.number = self.build()
        self.following = replace(self.app, release=self.path(self.number).name)
        self.done(self.keeper.seal("shop", self.following))
        stack = ExitStack()
        self.addCleanup(stack.close)
        stack.enter_context(self.keeper.sharing_inventory("shop"))

    def look(self) -> None:
        self.successResultOf(self.keeper.written("shop", self.app))

    def record_calls(self, name: str, path_of: Callable[..., Path]) -> Counter[Path]:
        calls, function = Counter[Path](), getattr(os, name)

        def recording(*arguments: Any, **options: Any) -> Any:
            calls[path_of(*arguments, **options)] += 1
            return function(*arguments, **options)

        self.patch(os, name, recording)
        return calls

    def test_each_directory_is_listed_once(self) -> None:
        counters = [self.record_calls(name, _resolved) for name in ("scandir", "listdir")]
        new = self.switch(self.number)
        listed = sum(counters, Counter[Path]())
        places = [top / inner for top in (self.old, new) for inner in ("lib", "node_modules/dep")]
        self.assertEqual([listed[place] for place in places], [1, 1, 1, 1])

    def test_packages_are_examined_only_by_the_steps_that_look_for_edits(self) -> None:
        examined = self.record_calls("lstat", lambda path, dir_fd=".": _resolved(dir_fd) / path)
        new = self.switch(self.number)
        self.assertEqual((examined[self.old / PACKAGE], examined[new / PACKAGE]), (2, 1))

    def test_writes_after_any_listing_reach_the_next_release(self) -> None:
        self.look()
        self.assertTrue(self.can("printf early >db.json; printf early >lib/early.txt"))
        late = "printf late >lib/notes.md; mkdir lib/new; printf late >lib/new/late.txt"
        self.switch(self.number, lambda *_: self.assertTrue(self.can(late)))
        self.assert_has("db.json", "lib/early.txt", text="early")
        self.assert_has("lib/notes.md", "lib/new/late.txt", text="late")

    def test_edit_of_a_package_during_the_build_is_seen(self) -> None:
        self.look()
        (self.old / PACKAGE).write_text("edited in place")
        self.switch(self.number)
        self.assertIn(PACKAGE, f"{self.dropped} {self.notes}")

    def test_late_edit_of_a_file_that_both_releases_share_is_known_to_the_next_update(self) -> None:
        (shared := self.path(self.number) / "server.js").unlink()
        shared.hardlink_to(self.old / "server.js")
        (self.old / "server.js").write_text("edited in place")
        self.switch(self.number)
        self.update()
        self.assertIn("server.js", str(self.dropped))

    def test_large_release_gets_one_child_process_for_all_steps(self) -> None:
        self.patch(offloading, "ENTRIES_MAX", 5)
        started, argv = list[str](), child.module_argv
        self.patch(child, "module_argv", lambda module: started.append(module) or argv(module))
        self.switch(self.number, lambda old, _: put(old, "lib/late.txt"))
        self.assert_has("lib/late.txt")
        self.assertEqual(len(started), 1)


class DirectoryCacheTests(SynchronousTestCase):
    if os.geteuid() != 0:
        skip = "only root has read-only files"

    def setUp(self) -> None:
        self.top, self.cache = Path(self.mktemp()).absolute(), listing.DirectoryCache()
        put(self.top, "own", "open", "roots", text="")
        os.chown(self.top / "own", find_account(USER, None).uid, -1)
        (self.top / "open").chmod(0o664)

    def sizes(self, user: str) -> dict[str, int]:
        with UserTree(self.top, find_account(user, None)) as tree:
            return {path: size for path, (_, size) in tree.files(cache=self.cache).items()}

    def sizes_after_writes(self, user: str) -> dict[str, int]:
        self.patch(listing, "TICK_NS", 0)
        self.sizes(user)
        put(self.top, "own", "open", "roots", text="x")
        return self.sizes(user)

    def test_files_that_the_app_can_write_among_roots_are_examined_each_time(self) -> None:
        self.assertEqual(self.sizes_after_writes(USER), {"own": 1, "open": 1, "roots": 0})

    def test_nothing_is_read_only_for_an_app_that_runs_as_root(self) -> None:
        self.assertEqual(self.sizes_after_writes("root"), {"own": 1, "open": 1, "roots": 1})

    def test_directory_that_has_just_changed_is_not_remembered(self) -> None:
        self.patch(listing, "time_ns", lambda: self.top.stat().st_ctime_ns + 1)
        self.sizes(USER)
        put(self.top, "roots", text="x")
        self.assertEqual(self.sizes(USER)["roots"], 1)

    def test_names_that_a_count_has_left_unread_are_listed(self) -> None:
        self.patch(listing, "TICK_NS", 0)
        self.patch(offloading, "ENTRIES_MAX", 1)
        self.assertTrue(offloading.is_large(self.top, (), self.cache))
        self.assertEqual(self.sizes(USER).keys(), {"own", "open", "roots"})


def _resolved(directory: int | str | Path = ".") -> Path:
    if isinstance(directory, int):
        return Path(f"/proc/self/fd/{directory}").readlink()
    return Path(directory)
