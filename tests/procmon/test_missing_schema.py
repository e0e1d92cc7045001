"""Whether a database still lacks the column of a logged error."""

from twisted.trial.unittest import SynchronousTestCase

from ood.procmon.core.causes import explain_error_page
from ood.procmon.core.missing_schema import schema_still_lacks

COLUMNS = [("users", "id"), ("teams", "name")]


class MissingTests(SynchronousTestCase):
    def test_column_of_another_table_does_not_count(self):
        for log in (
            ['error: column "name" of relation "users" does not exist'],
            ["column users.name does not exist"],
            ['select "name" from "public"."users" - column "name" does not exist'],
            ["Unknown column 'name' in 'field list'", "sql: 'SELECT `name` FROM `users`'"],
        ):
            cause = explain_error_page("shop", log)
            self.assertIs(schema_still_lacks(COLUMNS, cause, log), True, log)
            self.assertIs(schema_still_lacks([*COLUMNS, ("users", "name")], cause, log), False, log)

    def test_error_without_its_table_proves_nothing_if_another_has_the_column(self):
        log = ['column "name" does not exist']
        self.assertIsNone(schema_still_lacks(COLUMNS, explain_error_page("shop", log), log))
