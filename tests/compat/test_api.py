"""Every route, parameter and field of the API of the last release is still there."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.api.openapi import openapi_document
from tests.compat.surface import (
    assert_only_listed_breaks,
    missing,
    needed,
    offers,
    released_words,
)


class ApiTests(SynchronousTestCase):
    def test_nothing_is_gone(self) -> None:
        """Everything that clients could send or read still exists; additions are allowed."""
        assert_only_listed_breaks("api", missing("api.txt", dict(offers(openapi_document()))))

    def test_nothing_more_is_needed(self) -> None:
        """Request fields that were optional still are."""
        now = dict(needed(openapi_document()))
        then = released_words("api-needed.txt")
        more = (f"{name}.{key}" for name in then for key in now.get(name, set()) - then[name])
        assert_only_listed_breaks("required", more)
