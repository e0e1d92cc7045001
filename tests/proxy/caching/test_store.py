"""Storing and evicting cache entries."""

from __future__ import annotations

import msgspec
from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.cache.store import DROPPED_MAX, VARIANTS_MAX, CacheStore
from ood.proxy.core.caching.stored import StoredResponse
from tests.proxy.caching.test_reuse import stored


def page(key: str, size: int = 5, **more: object) -> StoredResponse:
    return stored(key=key.encode(), path=key.encode(), body=b"x" * size, **more)


class CacheStoreTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.cache = CacheStore(100_000)

    def has(self, key: str) -> bool:
        return self.cache.find(key.encode(), key.encode(), {}) is not None

    def test_unused_entries_are_evicted_first(self) -> None:
        """Unused entries are evicted first, and an oversized one is not stored."""
        self.assertFalse(self.cache.put(page("/huge", 20_000), 1))
        size = page("/0", 3_000).size
        count = self.cache.size_max // size
        for number in range(count):
            self.assertTrue(self.cache.put(page(f"/{number}", 3_000), 1))
        self.assertTrue(self.has("/0"))
        for number in range(3):
            self.cache.put(page(f"/new{number}", 3_000), 1)
        self.assertEqual([True, False, False, True], [self.has(f"/{n}") for n in (0, 1, 2, 5)])
        self.assertLessEqual(self.cache.size, self.cache.size_max)
        use = self.cache.stats_of("shop")
        self.assertEqual((self.cache.size, count), (use.size, use.entries))
        self.cache.resize(0)
        self.assertEqual((0, 0, 0), (self.cache.size, use.size, use.entries))

    def test_variants_per_url_are_limited(self) -> None:
        """Variants per URL are limited, and a new response replaces the matching variant."""
        for number in range(VARIANTS_MAX + 5):
            self.cache.put(page("/", selecting=((b"a", b"%d" % number),)), 1)
        self.cache.put(page("/", 7, selecting=((b"a", b"9"),)), 1)
        self.assertEqual(VARIANTS_MAX, len([*self.cache]))
        found = self.cache.find(b"/", b"/", {b"a": b"9"})
        assert found is not None
        self.assertEqual(7, len(found.stored.body))
        self.assertIsNone(self.cache.find(b"/", b"/", {b"a": b"0"}))

    def test_response_requested_before_an_invalidation_is_not_stored(self) -> None:
        self.cache.put(page("/"), 1)
        self.cache.drop(b"/", 5)
        self.assertFalse(self.has("/"))
        self.assertFalse(self.cache.put(page("/"), 5))
        self.assertTrue(self.cache.put(page("/other"), 5))
        self.assertTrue(self.cache.put(page("/"), 6))
        for number in range(DROPPED_MAX):
            self.cache.drop(b"%d" % number, 7)
        self.assertFalse(self.cache.put(page("/"), 4), "when it was dropped is forgotten")

    def test_clearing_a_path_removes_everything_below_it(self) -> None:
        """Clearing a path removes it and everything below it, but not other apps' entries."""
        keys = ("/news", "/news/1", "/newspaper", "/")
        for key in keys:
            self.cache.put(page(key), 1)
        self.cache.put(page("/blog", app="blog"), 1)
        self.assertEqual(2, self.cache.clear("shop", b"/news", 2))
        self.assertEqual([False, False, True, True], [self.has(key) for key in keys])
        self.assertFalse(self.cache.put(page("/news"), 2))
        self.assertEqual(2, self.cache.clear("shop", b"", 3))
        self.assertTrue(self.has("/blog"))
        self.assertTrue(self.cache.put(msgspec.structs.replace(page("/x"), app="blog"), 1))
