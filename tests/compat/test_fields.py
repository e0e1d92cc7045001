"""Names that follow from Python's identifiers, and that a rename would change unnoticed."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.api.openapi import openapi_document
from tests.compat.surface import assert_only_listed_breaks, operation_ids, released, resolve


class FieldTests(SynchronousTestCase):
    def test_stored_records_keep_their_fields(self) -> None:
        """When a class moves, change its name in the list, but never its fields."""
        for line in released("stored-fields.txt"):
            name, *fields = line.split()
            now = resolve(name).__struct_encode_fields__
            self.assertEqual(set(fields) - set(now), set(), name)
            if resolve(name).__struct_config__.array_like:
                self.assertEqual(list(now[: len(fields)]), fields, f"{name} is stored by position")

    def test_operations_keep_their_ids(self) -> None:
        """Generated clients name their methods after them."""
        gone = set(released("operations.txt")) - set(operation_ids(openapi_document()))
        assert_only_listed_breaks("operation", gone)
