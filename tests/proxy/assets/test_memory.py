"""ood answers for an asset only if the app gives it to a stranger."""

from __future__ import annotations

import gzip

from ood.proxy.core.assets.releases import AppAssets, HashedFiles
from ood.proxy.core.assets.sharing import ANONYMOUS_ADDRESS, FRESH_SECONDS
from tests.proxy.support import Wire
from tests.proxy.test_cache import CacheTestCase, answer, get

PATH = "/app.js"
TEXT = "script " * 200
SCRIPT = "Content-Type: text/javascript"
IMMUTABLE = "Cache-Control: public, max-age=31536000, immutable"
ASSET = answer(TEXT, SCRIPT, IMMUTABLE, 'ETag: "1"')
REFUSAL = answer("log in", status=401)


class MemoryTests(CacheTestCase):
    timeout = 30

    def setUp(self) -> None:
        super().setUp()
        self.cached(cache=False)
        self.advance(1)  # nothing is stored in the instant in which the cache was cleared

    async def answered(self, response: bytes) -> bytes:
        """ood's own request comes beside the visitor's, so the app has several connections."""
        await self.eventually(lambda: self._asked() is not None)
        wire = self._asked()
        assert wire is not None
        head = await wire.until(b"\r\n\r\n")
        wire.send(response)
        return head

    def _asked(self) -> Wire | None:
        return next((wire for wire in self.backend.wires if wire.data), None)

    async def learned(self, to_stranger: bytes = ASSET, *fields: str) -> bytes:
        """Give a visitor the asset; return the request that ood then makes."""
        await self.fetched(get(PATH, *fields), ASSET)
        head = await self.answered(to_stranger)
        await self.eventually(lambda: not self.proxy.context.assets.fetching)
        return head

    async def test_asset_is_compressed_for_those_who_accept_it(self) -> None:
        await self.learned()
        head, _, body = (await self.shown(get(PATH, "Accept-Encoding: gzip"))).partition(
            b"\r\n\r\n"
        )
        self.assertEqual(TEXT.encode(), gzip.decompress(body))
        self.assertIn(b"Vary: Accept-Encoding", head)
        self.assertTrue((await self.shown(get(PATH, "Cookie: a=1"))).endswith(TEXT.encode()))
        part = await self.shown(get(PATH, "Accept-Encoding: gzip", "Range: bytes=0-5"))
        self.assertTrue(part.endswith(b"\r\n\r\nscript"), part)

    async def test_second_request_has_nothing_of_the_visitor(self) -> None:
        self.cached(cache=False, request_headers={"X-Stage": "test"})
        head = await self.learned(ASSET, "Cookie: ann", "Referer: /ann", "X-Key: ann")
        self.assertNotIn(b"ann", head)
        self.assertNotIn(b"127.0.0.1", head)
        self.assertIn(ANONYMOUS_ADDRESS.encode(), head)
        self.assertIn(b"X-Stage: test", head)

    async def test_asset_that_a_stranger_does_not_get_is_not_kept(self) -> None:
        for number, response in enumerate(
            (
                REFUSAL,
                answer(TEXT, "Content-Type: text/html", IMMUTABLE),
                answer(TEXT, SCRIPT, "Cache-Control: public, max-age=31536000"),
                answer(TEXT, SCRIPT, f"{IMMUTABLE}, private"),
                answer(TEXT, SCRIPT, IMMUTABLE, "Set-Cookie: session=1"),
                answer(TEXT, SCRIPT, IMMUTABLE, "Vary: Cookie"),
            )
        ):
            self.advance(11)
            await self.learned(response)
            self.assertEqual([], [*self.proxy.context.cache], number)

    async def test_app_is_asked_again_after_a_minute(self) -> None:
        await self.learned()
        self.advance(FRESH_SECONDS)
        client = await self.ask(get(PATH))
        self.assertIn(ANONYMOUS_ADDRESS.encode(), await self.answered(REFUSAL))
        await self.answered(REFUSAL)
        self.assertIn(b"log in", await client.response())

    async def test_sleeping_app_is_asked_for_what_it_may_have_withdrawn(self) -> None:
        await self.learned()
        self.advance(FRESH_SECONDS)
        self.proxy.context.cached_apps.resting = {"site"}
        client = await self.ask(get(PATH))
        self.assertIn(ANONYMOUS_ADDRESS.encode(), await self.answered(REFUSAL))
        await self.answered(REFUSAL)
        self.assertIn(b"log in", await client.response())

    async def test_sleeping_app_is_not_woken_for_a_hashed_file(self) -> None:
        files = HashedFiles("/srv", "/", (PATH[1:],))
        self.proxy.context.assets.use({"site": AppAssets(current=(files,))})
        await self.learned()
        self.advance(FRESH_SECONDS)
        self.proxy.context.cached_apps.resting = {"site"}
        self.assertIn(b"script", await self.shown(get(PATH)))

    async def test_guards_come_first(self) -> None:
        await self.learned()
        await self.shown(get(PATH))  # from now on it is replayed
        self.cached(cache=False, deny=("127.0.0.0/8",))
        self.assertIn(b" 403 ", await self.shown(get(PATH)))

    async def test_request_from_another_origin_goes_to_the_app(self) -> None:
        await self.learned()
        await self.shown(get(PATH, "Origin: http://site.localhost"))
        other = get(PATH, "Origin: http://other.example")
        self.assertIn(b"log in", await self.fetched(other, REFUSAL))

    async def test_stopped_app_loses_its_assets(self) -> None:
        await self.learned()
        self.converge("site", site=self.ports["site"])
        self.assertEqual([], [*self.proxy.context.cache])
