"""What the guard takes for a loss, with real SQLite files."""

from __future__ import annotations

import sqlite3
from contextlib import closing
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.snapshots.core.losses import A_TENTH, ANY_ROW, TableChanges, compare_table_stats
from ood.snapshots.loss_detection import sqlite_files
from ood.system.accounts import find_account


def filled(table: str, rows: int, column: str = "body") -> str:
    numbers = f"WITH n(i) AS (VALUES (1) UNION SELECT i + 1 FROM n WHERE i < {rows})"
    return f"CREATE TABLE {table} AS {numbers} SELECT i AS id, i AS {column} FROM n;"


class GuardTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.top = Path(self.mktemp()).absolute()
        (self.top / "store").mkdir(parents=True)
        self.file = self.top / "store/content"

    def after(self, script: str, *, exact: bool = False):
        with closing(sqlite3.connect(self.file)) as database:
            database.executescript(script)
        account = find_account(None, None)
        (found,) = sqlite_files.read_table_stats(
            sqlite_files.find_databases([str(self.top)], account), account, exact
        ).values()
        return found

    def changes(self, before: str, change: str) -> TableChanges:
        return compare_table_stats([(self.after(before), self.after(change))])

    def test_some_deleted_rows_are_a_loss_only_where_a_change_is_expected(self) -> None:
        pair = self.after(filled("notes", 10)), self.after("DELETE FROM notes WHERE id < 3")
        self.assertEqual(compare_table_stats([pair]), TableChanges(has_shrunk=True))
        self.assertEqual(compare_table_stats([pair], A_TENTH).rows, ["notes (from 10 to 8)"])

    def test_expired_sessions_are_no_loss(self) -> None:
        tables = {"sessions": "data", "user_sessions": "expires", "yoga_sessions": "teacher"}
        before = "".join(filled(table, 3, column) for table, column in tables.items())
        found = self.changes(before, "".join(f"DELETE FROM {table};" for table in tables))
        self.assertEqual(found.rows, ["yoga_sessions (from 3 to 0)"])

    def test_count_of_a_large_table_is_bounded(self) -> None:
        found = self.changes(filled("notes", 12_000), "DELETE FROM notes")
        self.assertEqual(found.rows, ["notes (from 10,000 or more to 0)"])

    def test_exact_count_sees_one_row_of_many_but_is_no_match_for_a_bounded_one(self) -> None:
        before = self.after(filled("notes", 12_000), exact=True)
        after = self.after("DELETE FROM notes WHERE id = 1", exact=True)
        self.assertEqual(
            compare_table_stats([(before, after)], ANY_ROW).rows, ["notes (from 12,000 to 11,999)"]
        )
        self.assertEqual(compare_table_stats([(before, self.after(""))], ANY_ROW), TableChanges())

    def test_empty_table_can_be_gone_but_loses_nothing(self) -> None:
        before = filled("notes", 1) + "CREATE TABLE tags (a)"
        found = self.changes(before, "DROP TABLE tags; ALTER TABLE notes RENAME body TO content")
        wanted = TableChanges(gone=["tags", "notes.body"], columns=["notes.body (removed)"])
        self.assertEqual(found, wanted)

    def test_search_index_is_not_counted(self) -> None:
        self.assertEqual(self.after("CREATE VIRTUAL TABLE search USING fts5(a)").rows, {})

    def test_closed_database_gets_no_write_ahead_log(self) -> None:
        self.assertEqual(self.after("PRAGMA journal_mode=WAL;" + filled("a", 2)).rows, {"a": 2})
        self.assertEqual([*self.file.parent.iterdir()], [self.file])

    def test_rows_in_a_write_ahead_log_are_counted(self) -> None:
        with closing(sqlite3.connect(self.file)) as app:
            app.executescript("PRAGMA journal_mode=WAL;" + filled("a", 2))
            self.assertEqual(self.after("").rows, {"a": 2})
