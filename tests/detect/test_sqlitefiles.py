"""A SQLite file whose server creates no tables."""

from __future__ import annotations

import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.core.project import Project
from ood.detect.directory import Directory
from ood.detect.orms.tools import Sources
from ood.detect.schema.migrations import step_for_file
from ood.detect.schema.pitfalls import empty_sqlite, sqlite_file
from ood.detect.sqlitefiles import empty_database


class EmptyFileTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.site = Path(self.mktemp()).absolute()
        self.site.mkdir()
        self.file = self.site / "app.db"
        self.file.touch()
        (self.site / "app.js").write_text("run('INSERT INTO a VALUES (1)'); app.listen(1)")
        (self.site / "schema.sql").write_text("CREATE TABLE a (b); INSERT INTO a VALUES (1);")
        self.project = Project(Directory(self.site))

    def empty(self) -> str:
        return empty_database([str(self.site)])

    def test_tables_count_while_they_are_only_in_the_write_ahead_log(self) -> None:
        with closing(sqlite3.connect(self.file)) as database:
            database.execute("PRAGMA journal_mode = WAL")
            self.assertEqual(self.empty(), str(self.file))
            database.execute("CREATE TABLE a (b)")
            self.assertEqual(self.empty(), "")

    def test_file_that_the_server_has_not_opened_yet_counts_as_empty(self) -> None:
        self.file.unlink()
        (self.site / "db.js").write_text("open({ filename: './app.db' })")
        expected = str(self.site / sqlite_file(Sources(self.project)))
        self.assertEqual(empty_database([str(self.site)], expected), str(self.file))
        with closing(sqlite3.connect(self.site / "other.db")) as database:
            database.execute("CREATE TABLE a (b)")
        self.assertEqual(empty_database([str(self.site)], expected), "")

    def test_advised_command_creates_the_tables(self) -> None:
        advice = empty_sqlite(Sources(self.project), "shop", "app.db")
        command, restart = advice.partition("ood run shop -- ")[2].split(" && ")
        self.assertEqual(restart, "ood restart shop")
        subprocess.run(("sh", "-c", command), cwd=self.site, check=True)
        self.assertEqual(self.empty(), "")

    def test_step_fills_only_a_file_without_tables(self) -> None:
        step = step_for_file(self.project, str(self.file))
        assert step is not None
        assert step.schema is not None
        for script in (step.schema.script, "CREATE TABLE other (b)"):
            command = ("sh", "-c", step.command)
            subprocess.run(command, input=script.encode(), check=True, capture_output=True)
        with closing(sqlite3.connect(self.file)) as database:
            self.assertEqual(database.execute("SELECT * FROM a").fetchall(), [(1,)])
