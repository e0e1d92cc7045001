"""Where an app keeps its data, judging by real files and descriptors."""

from __future__ import annotations

import os
import sqlite3
import subprocess
from contextlib import closing

from msgspec.structs import replace

from ood.model.data.persistent_files import Storage, WorkerFiles
from ood.persistent_files.release_tree import CACHE_SIGNATURE
from ood.persistent_files.storage import find_storage
from tests.persistent_files.test_handover import HandoverCase, put

DATABASE = Storage(has_database=True)
IDLE = WorkerFiles()


class StorageTests(HandoverCase):
    def setUp(self) -> None:
        super().setUp()
        self.update("server.js", "seed.json")

    def storage(self, workers: WorkerFiles = IDLE, *, has_server: bool = False) -> Storage:
        return find_storage(self.apps / "shop", self.app, workers, has_server=has_server)

    def while_holding(self, name: str, flags: int, *, since_start: bool = True) -> Storage:
        path = os.path.realpath(self.current / name)
        file = os.open(path, flags | os.O_CREAT)
        self.addCleanup(os.close, file)
        with subprocess.Popen("cat", stdin=subprocess.PIPE, pass_fds=[file]) as worker:
            held = frozenset([path] if since_start else [])
            workers = WorkerFiles(frozenset([worker.pid]), held_at_start=held)
            return self.storage(workers, has_server=True)

    def create_database(self, name: str) -> None:
        with closing(sqlite3.connect(self.current / name)) as database:
            database.execute("create table notes (text)")

    def test_logs_caches_and_deleted_files_are_no_data(self) -> None:
        put(self.current, "app.log.1", "logs/monday", "image-cache/a", "app.pid", "thumbs/a")
        put(self.current, "thumbs/CACHEDIR.TAG", text=CACHE_SIGNATURE.decode())
        put(self.data, ".bash_history", ".config/tool/state.json")
        self.assertEqual(self.storage(WorkerFiles(written=frozenset(["gone"]))), Storage())

    def test_any_other_file_is_data_whoever_wrote_it(self) -> None:
        for directory in (self.current, self.data):
            for name in (
                "seed.json",
                "blog/1",
                "logs/workout.json",
                "catalog.txt",
                "notes.db",
                "geocaches/1",
            ):
                put(directory, name)
                self.assertEqual(self.storage(), Storage(file=name))
                (directory / name).unlink()

    def test_uploads_are_the_database_until_there_is_another(self) -> None:
        put(self.current, "uploads/a.png")
        self.update("server.js")
        self.assertEqual(self.storage(), Storage(file="uploads/a.png"))
        self.assertEqual(self.storage(has_server=True), DATABASE)
        self.create_database("state")
        self.assertEqual(self.storage(), DATABASE)

    def test_only_reported_files_count_in_an_app_without_releases(self) -> None:
        self.app = replace(self.app, cwd=str(self.current), release=None)
        self.assertEqual(self.storage(), Storage())
        self.assertEqual(
            self.storage(WorkerFiles(written=frozenset(["seed.json"]))).file, "seed.json"
        )

    def test_held_file_counts_beside_a_database(self) -> None:
        self.assertEqual(self.while_holding("index", os.O_WRONLY).held, "index")
        self.assertEqual(self.while_holding("a.log", os.O_RDWR, since_start=False).held, "a.log")

    def test_held_logs_uploads_and_sqlite_files_do_not_count(self) -> None:
        self.create_database("state")
        self.assertEqual(self.while_holding("state", os.O_RDWR), DATABASE)
        self.assertEqual(self.while_holding("state-wal", os.O_RDWR), DATABASE)
        self.assertEqual(self.while_holding("requests", os.O_WRONLY | os.O_APPEND), DATABASE)
        self.assertEqual(self.while_holding("a.png", os.O_WRONLY, since_start=False), DATABASE)
        self.assertEqual(self.while_holding("seed.json", os.O_RDONLY), DATABASE)
