"""Copies of an SQLite database without a write-ahead log, whose app writes at the worst moments."""

import sqlite3
from contextlib import closing
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.snapshots.copying import sqlite_pages, sqlite_program
from ood.snapshots.copying.sqlite_pages import PageCopier
from ood.system.programs.protocol import HelperProgramError

NOTES = """
PRAGMA synchronous = OFF; PRAGMA cache_size = 10;
CREATE TABLE notes AS WITH RECURSIVE ids(id) AS (SELECT 1 UNION SELECT id + 1 FROM ids LIMIT 300)
SELECT id, randomblob(3000) AS body FROM ids;
"""
CHANGE = "UPDATE notes SET body = randomblob(3000)"


class CopyTests(SynchronousTestCase):
    def setUp(self):
        self.path, self.target = self.mktemp(), self.mktemp()
        self.app = sqlite3.connect(self.path, timeout=0, isolation_level=None)
        self.addCleanup(self.app.close)
        self.app.executescript(NOTES)

    def around(self, owner, name, before=(), after=""):
        """Run the app's statements around each call of a step; list whether ``after`` succeeded."""
        step, outcomes = getattr(owner, name), []

        def disturbed(*arguments):
            for statement in before:
                self.app.execute(statement)
            result = step(*arguments)
            try:
                for statement in after.split(";"):
                    self.app.execute(statement)
            except sqlite3.OperationalError:
                outcomes.append(False)
            else:
                outcomes.append(True)
            return result

        self.patch(owner, name, disturbed)
        return outcomes

    def copy(self):
        request = sqlite_program.SqliteRequest(self.target.encode(), self.path.encode())
        with sqlite_program.prepare(request) as prepared:
            sqlite_program.main(request, prepared)

    def assert_copied(self):
        self.copy()
        with closing(sqlite3.connect(self.target)) as copy:
            self.assertEqual(copy.execute("PRAGMA integrity_check").fetchall(), [("ok",)])
            self.assertTrue([*copy.iterdump()] == [*self.app.iterdump()], "the rows differ")

    def test_app_writes_while_the_bulk_is_copied(self):
        writes = self.around(
            sqlite_pages, "copy_content", after="INSERT INTO notes SELECT * FROM notes"
        )
        locks = self.around(PageCopier, "_copy_differences", after="BEGIN EXCLUSIVE; COMMIT")
        self.assert_copied()
        self.assertEqual({*writes, *locks}, {True})

    def test_app_that_never_pauses_waits_only_for_the_last_pass(self):
        self.around(sqlite_pages, "copy_content", after=CHANGE)
        writes = self.around(PageCopier, "_copy_differences", after=CHANGE)
        self.assert_copied()
        self.assertEqual(writes.index(False), len(writes) - 1)

    def test_pages_of_a_transaction_that_is_rolled_back_are_not_kept(self):
        self.around(sqlite_pages, "copy_content", before=("BEGIN", CHANGE), after="ROLLBACK")
        self.assert_copied()

    def test_copy_shrinks_with_the_database(self):
        self.around(sqlite_pages, "copy_content", after="DELETE FROM notes WHERE id > 9; VACUUM")
        self.assert_copied()
        self.assertEqual(Path(self.target).stat().st_size, Path(self.path).stat().st_size)

    def test_switch_to_a_write_ahead_log_starts_over_with_an_empty_file(self):
        self.patch(
            sqlite_pages, "copy_content", lambda *_: Path(self.target).write_bytes(bytes(9000))
        )
        self.around(sqlite_pages, "copy_content", after=f"PRAGMA journal_mode = WAL; {CHANGE}")
        self.assert_copied()

    def test_full_disk_is_not_taken_for_damage(self):
        self.patch(sqlite_pages, "copy_content", lambda *_: Path("/dev/full").write_bytes(b"page"))
        self.assertEqual(self.assertRaises(HelperProgramError, self.copy).code, sqlite_program.FULL)
