"""Which SQL only adds to a database, and what a changed schema needs."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.schema.sqlchanges import (
    BY_HAND,
    changes_between,
    independent_additions,
    is_addition,
    printed_changes,
)
from ood.detect.schema.sqltext import client_script

OLD = "DROP TABLE IF EXISTS t; CREATE TABLE t (id int, price numeric(8, 2), UNIQUE (id));"


def changes_to(new: str) -> list[str]:
    return changes_between(OLD, new, "postgres", ["t"])


class ChangeTests(SynchronousTestCase):
    def test_each_clause_is_judged_by_itself(self) -> None:
        output = "it's loading\nset names 'utf8';\nalter table t add a text default 'x,y', drop b;"
        self.assertEqual([*map(is_addition, printed_changes(output, "postgres"))], [True, False])

    def test_whatever_replaces_or_fills_is_no_addition(self) -> None:
        for sql in ("CREATE  OR REPLACE TABLE t (a int)", "INSERT INTO t VALUES (1)", "DO $$ x $$"):
            self.assertFalse(is_addition(sql), sql)

    def test_replacement_of_a_constraint_is_not_applied_by_half(self) -> None:
        clauses = ("DROP CONSTRAINT c", "ADD CONSTRAINT c UNIQUE (a)", "ADD b int")
        changes = [f"ALTER TABLE t {clause}" for clause in clauses]
        self.assertEqual(independent_additions(changes), changes[2:])

    def test_new_column_is_found_in_scripts_for_the_mariadb_client(self) -> None:
        old, new = (
            client_script([f"CREATE TABLE t ({columns})"], "mariadb")
            for columns in ("id INT", "id INT, a TEXT")
        )
        self.assertEqual(
            changes_between(old, new, "mariadb", ["t"]),
            ["ALTER TABLE t ADD COLUMN IF NOT EXISTS a TEXT"],
        )

    def test_comments_and_layout_are_no_change(self) -> None:
        self.assertEqual(changes_to(OLD.lower().replace(", ", ", -- why\n")), [])

    def test_new_columns_and_tables_are_added_without_dropping_any(self) -> None:
        new = OLD.replace("int,", "int, a text,") + "DROP TABLE IF EXISTS u; CREATE TABLE u (a int)"
        self.assertEqual(
            changes_to(new),
            [
                "ALTER TABLE t ADD COLUMN IF NOT EXISTS a text",
                "CREATE TABLE IF NOT EXISTS u (a int)",
            ],
        )

    def test_redefined_column_is_left_to_the_administrator(self) -> None:
        self.assertEqual(
            changes_to(OLD.replace("id int", "id text")), [f"{BY_HAND}in t, id int becomes id text"]
        )

    def test_table_that_a_script_begins_to_recreate_is_not_dropped(self) -> None:
        self.assertEqual(changes_between(OLD.partition(";")[2], OLD, "postgres", ["t"]), [])
