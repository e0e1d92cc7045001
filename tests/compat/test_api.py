"""Every route, parameter and field of the API that was released is still there."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.api.openapi import openapi_document
from tests.compat.surface import needed, offers, released_words


class ApiTests(SynchronousTestCase):
    def test_nothing_is_gone(self) -> None:
        """Everything that clients could send or read still exists; additions are allowed."""
        now = dict(offers(openapi_document()))
        then = released_words("api.txt")
        gone = {name: words - now.get(name, set()) for name, words in then.items()}
        self.assertEqual({name: words for name, words in gone.items() if words}, {})
        self.assertLessEqual(set(then), set(now))

    def test_nothing_more_is_needed(self) -> None:
        """Request fields that were optional still are."""
        now = dict(needed(openapi_document()))
        then = released_words("api-needed.txt")
        more = {name: now[name] - words for name, words in then.items()}
        self.assertEqual({name: words for name, words in more.items() if words}, {})
