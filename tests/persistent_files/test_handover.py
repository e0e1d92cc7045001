"""Whatever a site writes gets to its next release, or is set aside and named."""

from __future__ import annotations

import json
import os
import shutil
import sqlite3
import subprocess
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from threading import Event, Thread

import msgspec
from msgspec.structs import replace
from twisted.internet import reactor
from twisted.internet.defer import maybeDeferred
from twisted.internet.task import Clock
from twisted.internet.threads import deferToThread

from ood.common.clock import MonotonicClock
from ood.errors import ReleaseError
from ood.model.data.persistent_files import ASIDE, STAGING, DroppedFiles
from ood.model.deployment.release import Commit, Release
from ood.model.document import App
from ood.persistent_files.core.file_changes import SIBLINGS_MAX
from ood.persistent_files.handover.written_files import collect_late_writes
from ood.persistent_files.rebuilt_release import restore_written_files
from ood.persistent_files.release_tree import CACHE_SIGNATURE, AppFiles, ensure_manifest
from ood.persistent_files.service import rescue_written_files
from ood.persistent_files.set_aside import find_set_aside_data
from ood.system.accounts import find_account
from tests.deploy.test_releases import run
from tests.persistent_files.test_service import AppDataCase
from tests.support.app_data import make_app_data
from tests.support.ood import wait_until

STANDALONE = ".next/standalone"
NEXT = (
    ".next/BUILD_ID",
    "public/logo.png",
    f"{STANDALONE}/server.js",
    f"{STANDALONE}/public/logo.png",
    f"{STANDALONE}/.next/server/app/index.html",
)
"""The layout of a standalone build of Next.js."""
MANY = [f"img/{number}.png" for number in range(SIBLINGS_MAX + 2)]
COMMIT = Commit(name="1", author="Ann", message="Begin")
ADD_ROW = """
import os, sqlite3
database = sqlite3.connect("store")
database.executescript(
    "pragma journal_mode=wal; create table if not exists t (i); insert into t values (1)"
)
print(*database.execute("select count(*) from t").fetchone(), flush=True)
os._exit(0)
"""

Workers = Callable[[Path, Path], object]
"""Called with the old and the new release while workers run in both."""


def put(directory: Path, *paths: str, text: str = "written") -> None:
    for path in paths:
        (directory / path).parent.mkdir(parents=True, exist_ok=True)
        (directory / path).write_text(text)


def save(file: Path, text: str) -> None:
    """Replace a file by renaming a new one, which has a time of its own."""
    fresh = file.with_suffix(".new")
    fresh.write_text(text)
    os.utime(fresh, ns=(file.stat().st_mtime_ns + 1,) * 2)
    fresh.replace(file)


class HandoverCase(AppDataCase):
    """Switches releases in the steps that a deployment takes.

    :ivar notes: what the last switch has told.
    :ivar dropped: the files that it has announced as lost.
    :ivar keeps: whether the administrator keeps such files if asked, or has them set aside.
    :cvar year: when builds begin. A directory that has changed since then is in use.
    """

    year = 2020

    def setUp(self) -> None:
        super().setUp()
        self.app = replace(self.app, release=None)
        self.count = 0
        self.notes = ""
        self.dropped: list[str] = []
        self.keeps = False

    def path(self, number: int) -> Path:
        return self.apps / f"shop/releases/{self.year}0102-030405-{number:04}"

    @property
    def current(self) -> Path:
        return self.apps / "shop/releases" / str(self.app.release)

    def build(self, *files: str) -> int:
        self.count += 1
        put(self.path(self.count), "package.json", *files, text=f"version {self.count}")
        for path in ("package.json", *files):  # a build ends before its workers start
            os.utime(self.path(self.count) / path, (self.count, self.count))
        return self.count

    def switch(self, number: int, workers: Workers | None = None, *, fails: bool = False) -> Path:
        before, done = self.app, self.successResultOf
        notes = list(done(self.keeper.gather("shop", before)))
        following = replace(before, release=self.path(number).name)
        dropped = done(self.keeper.dropped("shop", before, following, None, is_built=True))
        self.dropped = [files.names for files in dropped if files.is_certain]
        before = self.decide(before, [files for files in dropped if files.is_certain])
        adopted = done(self.keeper.adopt("shop", before, following, None))
        before = replace(before, shared=(*before.shared, *adopted))
        wrote = done(self.keeper.written("shop", before))
        self.app = replace(before, shared=tuple(dict.fromkeys((*before.shared, *wrote.persistent))))
        candidate = replace(self.app, release=self.path(number).name)
        done(self.keeper.share("shop", candidate, before))
        if workers is not None:
            workers(self.current, self.path(number))
        if not fails:
            self.app = candidate
        self.notes = "\n".join((*notes, *done(self.keeper.gather("shop", self.app, before))))
        return self.current

    def decide(self, app: App, dropped: list[DroppedFiles]) -> App:
        keys = [key for files in dropped for key in files.keys]
        if not keys:
            return app
        self.successResultOf(self.keeper.forget_found("shop", app, keys))
        others = tuple(path for path in app.shared if path not in keys)
        if not self.keeps:
            self.successResultOf(self.keeper.give_up("shop", app, keys))
        return replace(app, shared=(*others, *keys) if self.keeps else others)

    def missed_data(self) -> list[str]:
        return [file.name for file in find_set_aside_data(self.apps / "shop", self.app)]

    def update(self, *files: str, workers: Workers | None = None, fails: bool = False) -> Path:
        return self.switch(self.build(*files), workers, fails=fails)

    def remove(self, number: int) -> None:
        rescue_written_files(self.apps, "shop", self.path(number).name)
        shutil.rmtree(self.path(number))
        self.notes = "\n".join(self.successResultOf(self.keeper.gather("shop", self.app)))

    def assert_has(self, *paths: str, text: str = "written") -> None:
        files = {path: self.current / path for path in paths}
        found = {path: file.is_file() and file.read_text() for path, file in files.items()}
        self.assertEqual(found, dict.fromkeys(paths, text))

    def assert_lacks(self, *paths: str) -> None:
        self.assertEqual([path for path in paths if os.path.lexists(self.current / path)], [])

    def assert_set_aside(self, files: Mapping[str, str]) -> None:
        found = {
            str(path.relative_to(release)): path.read_text()
            for release in (self.data / ASIDE).glob("*")
            for path in release.rglob("*")
            if path.is_file()
        }
        self.assertEqual(found, files)
        for path in files:
            self.assertIn(path, self.notes)


class WhatIsDataTests(HandoverCase):
    def test_logs_that_are_rotated_by_the_path_of_a_release_are_reported(self) -> None:
        self.update()
        for directory, piles_up in ((self.current / "logs", True), (Path("logs"), False)):
            name = f".{self.count}-audit.json"
            put(self.current / "logs", name, text=json.dumps({"auditLog": f"{directory}/{name}"}))
            self.update()
            self.assertEqual("find ./logs/ " in self.notes, piles_up, self.notes)

    def test_no_name_makes_a_file_disposable(self) -> None:
        shipped = ("dist/server.js", "public/a.css", "node_modules/wiki/package.json")
        paths = (
            *(f"{name}/a.png" for name in ("build", "cache", ".cache", "coverage", "out", "tmp")),
            *("dist/uploads/a.js", "dist/a.png", ".output/public/a.png", ".nuxt/a.png"),
            *("files/node_modules/a.js", "repositories/.git/HEAD", "public/node_modules/a.png"),
            *("node_modules/wiki/pages/a.md", "public/a.tmp", "public/a~", "public/my-journal"),
        )
        release = self.update(*shipped)
        put(release, *paths)
        for number in (1, 2):
            self.update(*shipped)
            self.remove(number)
            self.assert_has(*paths)
            self.assert_has(*shipped, text=f"version {number + 1}")
        self.assert_set_aside({})

    def test_only_known_caches_are_left_behind(self) -> None:
        release = self.update("node_modules/nuxt/package.json")
        put(release, "thumbnails/a.png", ".nuxt/a.json", "node_modules/.cache/a", "fake/a.png")
        put(release, "thumbnails/CACHEDIR.TAG", text=CACHE_SIGNATURE.decode())
        put(release, "fake/CACHEDIR.TAG")
        self.update("node_modules/nuxt/package.json")
        self.assert_lacks("thumbnails", ".nuxt", "node_modules/.cache")
        self.assert_has("fake/a.png")
        self.assertEqual(self.notes, "")

    def test_links_and_empty_directories_are_kept(self) -> None:
        release = self.update("public/a.css")
        put(release, "files/a.png")
        (release / "public/inbox").mkdir()
        (release / "public/relative").symlink_to("../files/a.png")
        (release / "public/absolute").symlink_to(release / "files/a.png")
        for number in (1, 2):
            self.update("public/a.css")
            self.remove(number)
            self.assert_has("public/relative", "public/absolute")
            self.assertTrue((self.current / "public/inbox").is_dir())

    def test_locks_do_not_block_the_next_release(self) -> None:
        release = self.update()
        put(release, "app.pid", text="4711\n")
        put(release, "job.lock", text="mine")
        self.update()
        self.assert_lacks("app.pid", "job.lock")
        self.assert_set_aside({"job.lock": "mine"})

    def test_shipped_database_with_writes_only_in_its_log_is_kept(self) -> None:
        for number in (self.build(), self.build()):
            seed = sqlite3.connect(self.path(number) / "shop.data", isolation_level=None)
            seed.executescript("pragma journal_mode = wal; create table orders (id)")
            seed.close()
        old = sqlite3.connect(self.switch(1) / "shop.data", isolation_level=None)
        self.addCleanup(old.close)
        old.execute("insert into orders values (1)")
        new = sqlite3.connect(self.switch(2) / "shop.data")
        self.addCleanup(new.close)
        self.assertEqual(new.execute("select id from orders").fetchall(), [(1,)])

    def test_deleted_files_do_not_come_back(self) -> None:
        put(self.update("img/logo.svg", "docs/a.css"), "docs/contract", *MANY)
        release = self.update("img/logo.svg", "docs/a.css")
        for path in ("docs/contract", MANY[0]):
            (release / path).unlink()
        self.update("img/logo.svg", "docs/a.css")
        self.assert_set_aside({})
        for number in (3, 2, 1):
            if number != 3:
                self.switch(number)
            self.assert_lacks("docs/contract", MANY[0])
            self.assert_has(*MANY[1:])

    def test_renamed_shared_file_keeps_its_content(self) -> None:
        put(self.update("docs/a.css"), "docs/draft.pdf")
        release = self.update("docs/a.css")
        (release / "docs/draft.pdf").rename(release / "docs/final.pdf")
        self.update("docs/a.css")
        self.assert_has("docs/final.pdf")

    def test_rotated_shared_file_is_not_replaced_by_its_successor(self) -> None:
        put(self.update(), "orders.csv", "visits.csv", "sales.csv", "archive/first.csv")
        release = self.update()
        names = {"orders.csv": "orders.1", "visits.csv": "visits.1", "sales.csv": "archive/sales"}
        for name, rotated in names.items():
            (release / name).rename(release / rotated)
        put(release, "orders.csv", "sales.csv", text="next")
        put(self.update(), "visits.csv", text="next")
        for _ in range(2):
            self.assert_has(*names.values())
            self.assert_has(*names, text="next")
            self.update()
        self.assert_set_aside({})

    def test_shared_file_keeps_its_content_at_another_depth(self) -> None:
        names = {"a.csv": "old/2020/a.csv", "docs/b.csv": "b.csv", "c.csv": "uploads/c.csv"}
        put(self.update("docs/a.css"), *names, "uploads/a.png")
        release = self.update("docs/a.css")
        (release / "old/2020").mkdir(parents=True)
        for name, moved in names.items():
            (release / name).rename(release / moved)
        for _ in range(2):
            self.update("docs/a.css")
            self.assert_has(*names.values())
            self.assert_lacks(*names)

    def test_renamed_shared_directory_keeps_its_content(self) -> None:
        put(self.update(), "inbox/a.csv", "outbox/a.csv")
        release = self.update()
        (release / "done").mkdir()
        (release / "inbox").rename(release / "done/monday")
        (release / "outbox").rename(release / "sent")
        put(release, "inbox/a.csv", "outbox/a.csv", text="next")
        for _ in range(2):
            self.update()
            self.assert_has("done/monday/a.csv", "sent/a.csv")
            self.assert_has("inbox/a.csv", "outbox/a.csv", text="next")

    def test_data_stays_when_its_path_is_taken_out_of_shared(self) -> None:
        self.app = replace(self.app, shared=("content",))
        put(self.update("content/a.js"), "uploads/a.png", "db.json", "content/b.md")
        self.update("content/a.js")
        self.app = replace(self.app, shared=("themes",))
        for number in (3, 4):
            self.update("content/a.js")
            self.assert_has("uploads/a.png", "db.json", "content/b.md")
            self.assert_has("content/a.js", text=f"version {number}")


class CodeWinsTests(HandoverCase):
    def test_changed_code_and_prerendered_pages_are_set_aside(self) -> None:
        shipped = ("server.js", "pages/about.html", "dist/a/index.html", "dist/a/_payload.json")
        put(self.update(*shipped), *shipped, text="edited")
        self.update(*shipped)
        self.assert_has(*shipped, text="version 2")
        self.assert_set_aside(dict.fromkeys(shipped, "edited"))
        self.assertEqual(
            (self.dropped, self.missed_data()), (["pages/about.html", "server.js"], [])
        )
        self.switch(1)
        self.assert_has(*shipped, text="edited")
        self.assertEqual(self.missed_data(), [])

    def test_file_that_new_code_displaces_is_a_loss_and_returns_with_a_rollback(self) -> None:
        put(self.update(), "settings.js")
        self.update("settings.js")
        self.assertEqual(self.dropped, ["settings.js"])
        self.switch(1)
        self.assert_has("settings.js")

    def test_rewritten_data_file_stays_in_any_directory(self) -> None:
        data = ("dist/db.json", "build/data/users.csv", ".output/server/a.yml", "out/notes.md")
        put(self.update("dist/main.js", *data), *data)
        self.update("dist/main.js", *data)
        self.assert_has(*data)
        self.assertIn("the committed dist/db.json isn't in use", self.notes)
        save(self.current / data[0], "later")
        self.switch(1)
        self.assert_has(data[0], text="later")
        self.assert_set_aside({})

    def test_file_that_is_parked_between_two_workers_is_no_conflict(self) -> None:
        def stop_first(old: Path, new: Path) -> None:
            put(old, "db.json", text="last")
            following = replace(self.app, release=new.name, env={"HOME": str(self.data)})
            self.successResultOf(self.keeper.share_again("shop", following, self.app))

        put(self.update(), "db.json")
        self.update(workers=stop_first)
        self.assert_has("db.json", text="last")
        self.assert_set_aside({})

    def test_output_that_the_app_has_built_again_follows_the_build(self) -> None:
        shipped = ("dist/main.js", "dist/manifest.json")
        put(self.update(*shipped), *shipped)
        self.update(*shipped)
        self.assert_has(*shipped, text="version 2")
        self.assertEqual(self.missed_data(), [])

    def test_packages_are_those_of_the_new_release(self) -> None:
        shipped = ("node_modules/wiki/package.json", "node_modules/wiki/index.js")
        release = self.update(*shipped)
        put(release, shipped[1], "node_modules/@a/b/package.json", "node_modules/@a/b/logo.png")
        self.update(*shipped)
        self.assert_has(*shipped, text="version 2")
        self.assert_lacks("node_modules/@a")
        self.assert_set_aside({shipped[1]: "written"})
        self.assertIn("node_modules/@a/b", self.notes)

    def test_output_built_at_the_start_is_not_linked(self) -> None:
        put(self.update(), "dist/main.js", "dist/routes/a.js", "dist/uploads/a.png")
        self.update()
        self.assert_lacks("dist/main.js", "dist/routes")
        self.assert_has("dist/uploads/a.png")

    def test_release_can_ship_files_in_a_directory_that_the_site_created(self) -> None:
        put(self.update(), "public/uploads/a.png", "public/app.js")
        self.update()
        for number in (3, 4):
            release = self.update("public/app.js", "public/logo.png")
            self.assert_has("public/app.js", "public/logo.png", text=f"version {number}")
            self.assertRegex(self.notes, "^unused.*: public/app.js$" if number == 3 else "^$")
            put(release, f"public/{number}.png", f"public/uploads/{number}.png")
        self.switch(2)
        self.assertEqual((self.data / "public/app.js").read_text(), "written")
        self.assert_has("public/3.png", "public/4.png", "public/uploads/4.png")

    def test_uploads_arrive_while_a_release_begins_to_ship_files_in_their_directory(self) -> None:
        def upload(old: Path, new: Path) -> None:
            put(old, "pics/b.png", "pics/thumbs/b.png", "pics/c.png")
            put(new, "pics/c.png", text="newer")
            (old / "pics/gone.png").unlink()

        put(self.update(), "pics/a.png", "pics/gone.png")
        self.update()
        self.update("pics/default.png", workers=upload)
        self.assertRegex(self.notes, "^unused.*: pics/c.png$")
        for _ in range(2):
            self.assert_has("pics/a.png", "pics/b.png", "pics/thumbs/b.png")
            self.assert_has("pics/c.png", text="newer")
            self.assert_lacks("pics/gone.png")
            self.update("pics/default.png")

    def test_static_release_does_not_publish_a_programs_data(self) -> None:
        before = replace(self.app, release=self.update().name)
        put(self.current, "customers.json")
        self.app = replace(before, type="static", release=self.path(self.build()).name)
        self.notes = "".join(self.successResultOf(self.keeper.gather("shop", self.app, before)))
        self.assert_lacks("customers.json")
        self.assert_set_aside({"customers.json": "written"})


class StandaloneTests(HandoverCase):
    def test_uploads_are_kept_and_rendered_pages_are_not(self) -> None:
        server = self.update(*NEXT) / STANDALONE
        put(server, "uploads/a.png", "public/a.png", ".next/cache/a", ".next/server/app/index.html")
        self.update(*NEXT)
        self.assertEqual(self.app.shared, ("public/a.png", "uploads"))
        self.assert_has(f"{STANDALONE}/uploads/a.png", f"{STANDALONE}/public/a.png")
        self.assert_has(*NEXT, text="version 2")
        self.assert_lacks(f"{STANDALONE}/.next/cache")
        self.assert_set_aside({})
        self.update(".next/BUILD_ID", "public/logo.png")
        self.assert_has("uploads/a.png", "public/a.png")

    def test_file_written_in_both_working_directories_is_not_overwritten(self) -> None:
        self.app = replace(self.app, shared=("db.json",))
        release = self.update(*NEXT)
        for directory, text in ((release, "of a job"), (release / STANDALONE, "written")):
            put(directory, "new", text=text)
            (directory / "new").rename(directory / "db.json")
        self.update(*NEXT)
        self.assert_has(f"{STANDALONE}/db.json")
        self.assert_set_aside({"db.json": "of a job"})

    def test_shared_is_linked_where_the_server_of_a_workspace_runs(self) -> None:
        self.app = replace(self.app, directory="web", shared=("uploads",))
        release = self.update("web/built/BUILD_ID", "web/built/standalone/web/server.js")
        (release / "web/built/standalone/web/uploads/a.png").write_text("written")
        self.assertEqual(os.listdir(self.data / "uploads"), ["a.png"])

    def test_data_follows_a_directory_that_is_set_ahead_of_the_release(self) -> None:
        put(self.update("server.js"), "db.json")
        self.update("server.js")
        for number, directory in enumerate(("apps/web", "server", "")):
            running = self.current / self.app.directory
            save(running / "db.json", directory)
            put(running, f"uploads{number}/a.png")
            self.app = replace(self.app, directory=directory)
            server = os.path.join(directory, "server.js")
            self.update(server, fails=True)
            self.update(server)
            self.assert_has(os.path.join(directory, "db.json"), text=directory)
            self.assert_has(os.path.join(directory, f"uploads{number}/a.png"))
        self.assert_set_aside({})

    def test_files_outside_a_corrected_directory_are_named(self) -> None:
        put(self.update("web/server.js"), "uploads/a.png", "web/db.json")
        self.app = replace(self.app, directory="web")
        self.update("web/server.js")
        self.assert_has("uploads/a.png", "web/db.json")
        self.assertIn("outside web, the app's new directory: uploads", self.notes)

    def test_release_of_an_earlier_version_gives_up_its_uploads(self) -> None:
        """Its manifest has the earlier format, and ``shared`` wasn't linked for the server."""
        self.app = replace(self.app, directory="web", shared=("uploads",))
        shipped = [f"web/{path}" for path in NEXT]
        release = self.update(*shipped)
        (release / f"web/{STANDALONE}/uploads").rmdir()
        (self.data / "uploads").unlink()
        statuses = {path: (release / "web" / path).stat() for path in NEXT}
        manifest = {path: (status.st_mtime_ns, status.st_size) for path, status in statuses.items()}
        records = self.apps / "shop/manifests"
        (records / f"{release.name}.json").write_text(json.dumps(manifest))
        (records / f"{release.name}.handover").unlink()
        put(release, f"web/{STANDALONE}/uploads/a.png")
        self.update(*shipped)
        self.assert_has(f"web/{STANDALONE}/uploads/a.png")
        self.assert_has(*shipped, "package.json", text="version 2")
        self.assert_set_aside({})


class DuringTheSwitchTests(HandoverCase):
    def test_late_writes_of_old_workers_arrive(self) -> None:
        def workers(old: Path, new: Path) -> None:
            put(old, "uploads/old.png", "img/late.png", "db.tmp", "seed.json", text="late")
            (old / "db.tmp").rename(old / "db.json")
            (old / MANY[0]).unlink()
            put(new, "uploads/new.png", text="late")

        put(self.update("img/logo.svg", "seed.json"), "db.json", *MANY)
        self.update("img/logo.svg", "seed.json", workers=workers)
        for number in (1, 2):
            self.remove(number)
            self.assert_has(
                *("uploads/old.png", "uploads/new.png", "img/late.png", "db.json", "seed.json"),
                text="late",
            )
            self.assert_lacks(MANY[0])
            self.update("img/logo.svg", "seed.json")

    def test_files_that_a_restore_has_staged_are_not_passed_on(self) -> None:
        self.update()
        self.update(workers=lambda old, _: put(old, f"{STAGING}/new/server.js", "late.png"))
        self.assert_has("late.png")
        self.assert_lacks(STAGING)

    def test_file_that_both_releases_wrote_is_set_aside(self) -> None:
        self.update()
        self.update(workers=lambda old, new: (put(old, "a.json", text="old"), put(new, "a.json")))
        self.assert_has("a.json")
        self.assert_set_aside({"a.json": "old"})

    def test_failed_release_hands_back_its_writes_but_not_its_deletions(self) -> None:
        def workers(_old: Path, new: Path) -> None:
            put(new, "uploads/a.png")
            shutil.rmtree(new / "img")
            (new / "db.json").unlink()

        put(self.update("img/logo.svg"), "db.json", *MANY)
        self.update("img/logo.svg", workers=workers, fails=True)
        self.remove(2)
        self.assert_has("uploads/a.png", "db.json", *MANY)
        self.update("img/logo.svg")
        self.assert_has("uploads/a.png", "db.json", *MANY)
        self.assert_set_aside({})

    def test_interrupted_switch_is_completed_by_the_next_one(self) -> None:
        def killed(_old: Path, new: Path) -> None:
            put(new, "uploads/a.png")
            raise InterruptedError

        self.update()
        self.assertRaises(InterruptedError, self.update, workers=killed)
        self.update()
        self.assert_has("uploads/a.png")

    def test_directory_is_never_missing_while_it_is_moved(self) -> None:
        names = [f"uploads{number:03}" for number in range(200)]
        release, stop, missing = self.update(), Event(), set()
        put(release, *(f"{name}/a.png" for name in names))

        def watch() -> None:
            for name in names:  # in the order in which they are moved
                while not stop.is_set() and not (release / name).is_symlink():
                    if not os.path.lexists(release / name):
                        missing.add(name)

        watcher = Thread(target=watch)
        watcher.start()
        try:
            self.update()
        finally:
            stop.set()
            watcher.join()
        self.assertEqual(missing, set())

    def test_rollback_and_update_keep_everything(self) -> None:
        put(self.update("img/logo.svg"), *MANY)
        put(self.update("img/logo.svg"), "img/second.png", "second/a.png")
        put(self.switch(1), "img/third.png", "second/b.png", "third/a.png")
        self.update("img/logo.svg")
        self.remove(1)
        self.remove(2)
        self.assert_has(*MANY, "img/second.png", "img/third.png", "third/a.png")
        self.assert_has("second/a.png", "second/b.png")
        self.assert_set_aside({})


class RestoreTests(HandoverCase):
    def test_rollback_does_not_bring_back_what_a_restore_has_dropped(self) -> None:
        self.update()
        restored = self.app
        put(self.update(), "dropped.png")
        self.app = restored
        self.switch(2)
        self.assert_lacks("dropped.png")
        self.assert_set_aside({"dropped.png": "written"})

    def test_rebuilt_release_has_the_links_and_data_of_the_saved_one(self) -> None:
        shipped = (*NEXT, "db.json")
        self.app = replace(self.app, shared=("files",))
        saved, home = self.update(*shipped), self.apps / "shop"
        written = (f"{STANDALONE}/files/a.png", f"{STANDALONE}/uploads/a.png", "db.json")
        put(saved, *written)
        kept, copy = home / "records", home / "rebuilding" / saved.name
        put(kept, "release.json", text="{}")
        (home / f"manifests/{saved.name}.json").rename(kept / "manifest.json")
        copy.parent.mkdir()
        saved.rename(copy)
        self.app = replace(self.app, release=self.path(self.build(*shipped)).name)
        restore_written_files(home, find_account(None, None), copy, kept, self.current.name)
        shutil.rmtree(copy.parent)
        self.assert_has(*written)
        self.update(*shipped)
        self.assert_has(*written)
        self.assert_has(*NEXT, text="version 3")


class LingeringWorkerTests(HandoverCase):
    """Workers that outlast the restart."""

    def start_upload(self, release: Path) -> subprocess.Popen[bytes]:
        """Start a worker that completes an upload when its input is closed."""
        line = "printf written >a.tmp; echo; cat; mkdir uploads; mv a.tmp uploads/a.png"
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        worker = subprocess.Popen(["sh", "-c", line], cwd=release, **pipes)
        self.addCleanup(self.keeper.stopService)
        self.addCleanup(worker.__exit__, None, None, None)
        worker.stdout.readline()
        return worker

    async def until_uploaded(self) -> None:
        await deferToThread(wait_until, (self.current / "uploads/a.png").exists, "it is uploaded")
        self.assert_has("uploads/a.png")
        self.assert_lacks("a.tmp")

    @run
    async def test_upload_that_ends_after_the_update_arrives(self) -> None:
        worker = self.start_upload(self.update())
        self.update()
        worker.communicate()
        await self.until_uploaded()

    @run
    async def test_run_that_outlasts_the_kill_timeout_arrives(self) -> None:
        clock = Clock()
        self.keeper = make_app_data(reactor, clock, self.apps, maybeDeferred)
        job = self.start_upload(self.update())
        self.update()
        clock.pump([3600] * 2)
        job.communicate()
        clock.advance(3600)
        self.assert_has("uploads/a.png")

    def outlast_an_update(self) -> Path:
        """Return ``state.json`` in a replaced release, in which a job still runs."""
        self.keeper = make_app_data(reactor, Clock(), self.apps, maybeDeferred)
        old = self.update()
        put(old, "state.json")
        self.start_upload(old)
        self.update()
        return old / "state.json"

    def catch_up(self) -> None:
        self.notes = "\n".join(self.successResultOf(self.keeper.gather("shop", self.app)))

    def test_file_that_a_job_saves_unchanged_keeps_arriving(self) -> None:
        state = self.outlast_an_update()
        for text in ("first", "first", "second", "second", "third"):
            save(state, text)
            self.catch_up()
            self.assert_has("state.json", text=text)
        self.assert_set_aside({})

    def test_file_that_a_job_saves_during_a_pass_keeps_arriving(self) -> None:
        state = self.outlast_an_update()
        save(state, "first")
        with AppFiles.opened(self.apps / "shop", find_account(None, None)) as site:
            source, target = site.release(state.parent.name), site.release(self.current.name)
            self.assertIn("state.json", source.files)
            save(state, "second")
            collect_late_writes(source, target, replaced=True, static=False, ended=False)
        save(state, "third")
        self.catch_up()
        self.assert_has("state.json", text="third")
        self.assert_set_aside({})

    def test_job_does_not_replace_what_the_current_release_has_saved(self) -> None:
        state = self.outlast_an_update()
        save(state, "first")
        self.catch_up()
        save(self.current / "state.json", "current")
        save(state, "second")
        self.catch_up()
        self.assert_has("state.json", text="current")
        self.assert_set_aside({"state.json": "second"})

    @run
    async def test_upload_that_outlasts_the_service_arrives(self) -> None:
        worker = self.start_upload(self.update())
        self.update()
        await self.keeper.stopService()
        worker.communicate()
        restarted = make_app_data(reactor, MonotonicClock(reactor), self.apps, maybeDeferred)
        self.addCleanup(restarted.stopService)
        await restarted.gather("shop", self.app)
        await self.until_uploaded()

    @run
    async def test_failed_release_is_not_given_up_while_a_worker_runs_in_it(self) -> None:
        self.update()
        candidate = replace(self.app, release=self.path(self.build()).name)
        await self.keeper.share("shop", candidate, self.app)
        worker = self.start_upload(self.path(2))
        gathered = self.keeper.gather("shop", self.app, self.app)
        self.assertNoResult(gathered)
        worker.communicate()
        await gathered
        self.assert_has("uploads/a.png")


class RemovalTests(HandoverCase):
    def test_only_copy_is_set_aside_before_its_release_is_removed(self) -> None:
        first = self.update()
        self.update()
        put(first, "dist/uploads/a.png")
        self.remove(1)
        self.assert_set_aside({"dist/uploads/a.png": "written"})

    def test_failed_rescue_is_an_error(self) -> None:
        first = self.update()
        self.update()
        put(first, "a.png")
        (self.data / ASIDE).symlink_to(self.apps)
        self.assertRaises(ReleaseError, self.remove, 1)
        (note,) = self.successResultOf(self.keeper.gather("shop", self.app))
        self.assertRegex(note, f"^not removed.*{first.name}$")


class OwnDirectoryTests(HandoverCase):
    def setUp(self) -> None:
        super().setUp()
        self.cwd = self.apps.with_name("site")
        self.app = replace(self.app, cwd=str(self.cwd))

    def test_first_release_gets_old_and_late_files(self) -> None:
        put(self.cwd, "server.js", "uploads/a.png", "reports/a.pdf")
        os.utime(self.cwd / "reports/a.pdf", (0, 0))
        self.app = replace(self.app, shared=("uploads",))
        self.update("server.js", workers=lambda *_: put(self.cwd, "uploads/b.png", "late.json"))
        self.assert_has("uploads/a.png", "uploads/b.png", "late.json")
        self.assert_has("server.js", text="version 1")
        self.assert_has("reports/a.pdf")
        self.assertEqual((self.notes, self.dropped), ("", []))

    def test_files_that_are_rewritten_during_the_build_have_to_be_shared(self) -> None:
        release = self.path(self.build("server.js", "db.json", "same.json", "kept/a.json")).name
        put(self.cwd, "server.js", "db.json", "kept/a.json", "uploads/a.png", "a.db", "b", "b-wal")
        put(self.cwd, "same.json", text="version 1")
        app = replace(self.app, shared=("kept/",))
        found = self.keeper.adopt("shop", app, replace(app, release=release), None)
        self.assertEqual(sorted(self.successResultOf(found)), ["a.db", "b", "db.json", "uploads"])

    def test_shared_copy_that_new_workers_have_changed_is_not_named(self) -> None:
        def write(_old: Path, new: Path) -> None:
            (new / "db.json").write_text("newer")
            os.utime(new / "db.json", (2**32, 2**32))

        put(self.cwd, "db.json")
        self.app = replace(self.app, shared=("db.json",))
        self.update("db.json", workers=write)
        self.assertEqual(self.notes, "")

    def test_files_that_change_under_the_new_workers_are_named(self) -> None:
        self.update("db.json", "a.db", workers=lambda *_: put(self.cwd, "db.json", "a.db"))
        self.assert_has("db.json")
        self.assert_has("a.db", text="version 1")
        self.assertRegex(self.notes, f"may have read them.* {self.cwd}: db.json")
        self.assert_set_aside({"a.db": "written"})

    def test_copy_from_a_failed_deployment_is_renewed_also_after_a_restore(self) -> None:
        put(self.cwd, "uploads/a.png")
        self.app = replace(self.app, shared=("uploads",))
        self.update("server.js", fails=True)
        put(self.cwd, "uploads/b.png")
        os.utime(self.cwd / "uploads/b.png", (0, 0))
        (self.apps / "shop/pending.json").unlink()  # no backup has it
        self.update("server.js")
        self.assert_has("uploads/a.png", "uploads/b.png")
        self.assertEqual(os.listdir(self.data), ["uploads"])

    @run
    async def test_files_of_cwd_that_a_migration_has_not_had_are_a_loss(self) -> None:
        self.app = replace(self.app, shared=("uploads",))
        put(self.data, "uploads/earlier.png")
        put(self.cwd, "uploads/a.png")
        os.utime(self.cwd / "uploads/a.png", (0, 0))
        number = self.build("server.js")
        async with self.keeper.attached("shop", self.app, self.app, self.path(number).name, ""):
            pass
        self.switch(number)
        self.assertEqual(self.dropped, ["uploads"])

    def test_release_after_a_return_to_cwd_has_the_last_releases_files(self) -> None:
        put(self.update(), "uploads/a.png")
        before, self.app = self.app, replace(self.app, release=None)
        self.successResultOf(self.keeper.gather("shop", self.app, before))
        self.update()
        self.assert_has("uploads/a.png")

    def test_return_to_cwd_keeps_what_the_release_wrote(self) -> None:
        put(self.update("img/logo.png"), "uploads/a.png", *MANY)
        before, self.app = self.app, replace(self.app, release=None)
        self.successResultOf(self.keeper.gather("shop", self.app, before))
        for path in ("uploads/a.png", f"{ASIDE}/{before.release}/{MANY[0]}"):
            self.assertEqual((self.data / path).read_text(), "written")
        self.assertEqual(self.successResultOf(self.keeper.gather("shop", self.app)), [])
        for number in (1, self.build("img/logo.png")):
            self.switch(number)
            self.assert_has("uploads/a.png", *MANY)

    def test_shared_code_that_was_edited_after_a_return_to_cwd_is_carried(self) -> None:
        put(self.cwd, "pages/a.md", "pages/same.md")
        self.app = replace(self.app, shared=("pages",))
        self.update("pages/a.md")
        before, self.app = self.app, replace(self.app, release=None)
        self.successResultOf(self.keeper.gather("shop", self.app, before))
        put(self.cwd, "pages/a.md", "pages/b.md", text="edited")
        for name in ("a.md", "b.md"):
            os.utime(self.cwd / "pages" / name, (0, 0))
        self.update("pages/a.md")
        self.assert_has("pages/a.md", "pages/b.md", text="edited")

    @run
    async def test_rows_in_the_log_of_a_killed_database_follow_the_app_both_ways(self) -> None:
        def add_row(directory: Path) -> int:
            return int(subprocess.check_output([sys.executable, "-c", ADD_ROW], cwd=directory))

        put(self.cwd, "server.js")
        for rows in (1, 3):
            self.assertEqual(add_row(self.cwd), rows)
            self.assertEqual(add_row(self.update("server.js")), rows + 1)
            self.assertEqual(self.dropped, [])
            await self.keeper.copy_to_own_directory("shop", self.app)
            before, self.app = self.app, replace(self.app, release=None)
            await self.keeper.gather("shop", self.app, before)

    def deploy_from(self, source: Path, *files: str, commit: Commit | None = None) -> None:
        number = self.build(*files)
        for file in self.path(number).rglob("built.*"):  # the others came with the source
            os.utime(file)
        record = Release(name=self.path(number).name, time="", source=str(source), digest="0")
        record = replace(record, commit=commit, build=True, time="2100-01-01T00:00:00Z")
        Path(f"{self.path(number)}.json").write_bytes(msgspec.json.encode(record))
        with AppFiles.opened(self.apps / "shop", find_account(None, None)) as site:
            release = site.release(record.name)
            release.write_manifest(release.files)
        self.switch(number)

    def test_files_from_a_lost_cwd_are_kept_when_the_source_changes(self) -> None:
        data = ("uploads/a.png", "uploads/a.html", "db.json")
        self.deploy_from(self.cwd, "server.js", "removed.js", "dist/built.png", *data)
        self.deploy_from(self.apps.with_name("other"), "server.js", "db.json")
        self.assert_has("uploads/a.png", "uploads/a.html", text="version 1")
        self.assert_lacks("removed.js", "dist")
        self.assertEqual(self.dropped, ["db.json"])

    def test_files_that_a_fresh_checkout_in_cwd_lacks_are_kept(self) -> None:
        self.deploy_from(self.cwd, "page.json", "app.db", "uploads/a.png")
        self.deploy_from(self.cwd, "page.json", "app.db")
        self.assert_has("uploads/a.png", text="version 1")
        self.assert_set_aside({"app.db": "version 1"})

    def test_next_archive_keeps_uploads_and_quietly_drops_other_files(self) -> None:
        self.app = replace(self.app, cwd="")
        self.deploy_from(Path("/old.tgz"), "server.js", "old.png", "db.json", "uploads/a.png")
        self.deploy_from(Path("/v2.tgz"), "server.js", "db.json")
        self.assert_has("uploads/a.png", text="version 1")
        self.assert_lacks("old.png")
        self.assertEqual((self.notes, self.dropped), ("", []))
        self.assertEqual(next(self.data.glob(f"{ASIDE}/*/db.json")).read_text(), "version 1")

    def test_file_that_another_kind_of_source_replaces_is_reported_only_if_it_shrinks(self) -> None:
        self.app = replace(self.app, cwd="")
        files = ("server.js", "en.json", "db.json")
        self.deploy_from(Path("/old.tgz"), *files)
        put(self.current, "db.json", text="years of orders" * 10)
        shutil.copystat(self.current / "server.js", self.current / "db.json")
        with AppFiles.opened(self.apps / "shop", find_account(None, None)) as site:
            release = site.current(self.app)
            release.write_manifest(release.files)
        self.deploy_from(Path("/git"), *files, commit=COMMIT)
        self.assertIn("previous source: db.json", self.notes)
        self.assertNotIn("en.json", self.notes)

    def test_upload_among_the_build_output_of_an_archive_is_kept(self) -> None:
        self.app = replace(self.app, cwd="")
        output = ("dist/app.js", "dist/built.png", "dist/logo.png")
        self.deploy_from(Path("/old.tgz"), "dist/uploads/a.jpg", *output)
        self.deploy_from(Path("/git"), "dist/logo.png", commit=COMMIT)
        self.assert_has("dist/uploads/a.jpg", text="version 1")
        self.assert_lacks("dist/app.js", "dist/built.png")

    def test_files_that_a_repository_drops_are_not_set_aside(self) -> None:
        self.deploy_from(Path("/git"), "server.js", "logo.png", "en.json", commit=COMMIT)
        self.deploy_from(Path("/v2.tgz"), "server.js", "en.json")
        self.assert_set_aside({})

    def test_file_added_by_hand_is_still_known_after_a_restore_rewrites_the_record(self) -> None:
        release = self.path(self.build("index.html"))
        record, home = Path(f"{release}.json"), self.apps / "shop"
        made = Release(name=release.name, time="", source="/git", digest="0")
        record.write_bytes(msgspec.json.encode(made))
        os.utime(release / "index.html", (1, 1))
        os.utime(record, (2, 2))
        put(release, "added.pdf")
        ensure_manifest(home, release.name)
        os.utime(record, (2**32, 2**32))
        with AppFiles.opened(home, find_account(None, None)) as site:
            self.assertEqual(set(site.release(release.name).changes.files), {"added.pdf"})

    def test_file_that_was_taken_for_data_returns_to_a_source_that_has_it(self) -> None:
        self.deploy_from(Path("/old.tgz"), "server.js", "locales/en.json", "src/a.ts", "src/a.png")
        self.deploy_from(Path("/git"), "server.js", commit=COMMIT)
        self.assert_has("locales/en.json", text="version 1")
        self.assert_lacks("src")
        self.deploy_from(Path("/git"), "server.js", "locales/en.json", commit=COMMIT)
        self.assert_has("locales/en.json", text="version 3")

    def test_directory_restored_as_a_release_keeps_what_the_next_one_lacks(self) -> None:
        release = self.path(self.build("server.js", "removed.js", "db.json"))
        put(release, "uploads/a.png", "uploads/a.html")
        record = Release(name=release.name, time="", source=str(self.cwd))
        Path(f"{release}.json").write_bytes(msgspec.json.encode(record))
        self.app = replace(self.app, release=release.name)
        self.update("server.js", "db.json")
        self.assert_has("uploads/a.png", "uploads/a.html")
        self.assert_has("server.js", text="version 2")
        self.assert_lacks("removed.js")
        self.assert_has("db.json", text="version 1")
        self.assertIn("db.json", self.notes)
