"""Links from which a browser downloads a dump."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from pathlib import Path

from treq.testing import StubTreq
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from ood.api import downloads
from ood.api.downloads import DOWNLOADS_MAX, LINK_SECONDS, ROOM_SECONDS, Downloads
from ood.api.responses import TooManyRequestsError
from ood.errors import ConflictError
from ood.model.logins import DumpFile
from tests.api.support import ApiCase

CONTENT = bytes(range(256)) * 400


async def complete(path: Path) -> DumpFile:
    path.write_bytes(CONTENT)
    return DumpFile(name="shop.dump")


async def endless(path: Path) -> DumpFile:
    path.write_bytes(CONTENT)
    return await Deferred[DumpFile]()


class DownloadTests(ApiCase):
    def setUp(self) -> None:
        self.directory, self.clock = Path(self.mktemp()), Clock()
        self.room = 1
        self.patch(downloads, "unreserved_bytes", lambda _: self.room)
        self.downloads = Downloads(self.directory, self.clock)
        self.addCleanup(self.downloads.stop)
        self.treq = StubTreq(self.downloads)

    def offer(self, write: Callable[[Path], Awaitable[DumpFile]]) -> Deferred[dict[str, object]]:
        return Deferred.fromCoroutine(self.downloads.offer(write))

    def link(self) -> str:
        return str(self.successResultOf(self.offer(complete))["path"]).removeprefix("/downloads")

    def test_link_works_once_and_its_file_has_no_name(self) -> None:
        link = self.link()
        self.assertEqual([*self.directory.iterdir()], [])
        self.assertEqual(self.ask("GET", f"{link}x").status, 404)
        self.assertEqual(self.ask("HEAD", link).status, 405)
        answer = self.ask("GET", link)
        self.assertEqual(answer.body, CONTENT)
        self.assertIn("shop.dump", answer.header("Content-Disposition") or "")
        self.assertEqual(self.ask("GET", link).status, 404)

    def test_unused_link_expires(self) -> None:
        link = self.link()
        self.clock.advance(LINK_SECONDS)
        self.assertEqual(self.ask("GET", link).status, 404)

    def test_number_of_files_is_bounded(self) -> None:
        oldest, *_ = [self.link() for _ in range(DOWNLOADS_MAX + 1)]
        self.assertEqual(self.ask("GET", oldest).status, 404)
        for _ in range(DOWNLOADS_MAX):
            self.assertNoResult(self.offer(endless))
        self.failureResultOf(self.offer(complete), TooManyRequestsError)

    def test_dump_is_given_up_before_it_fills_the_disk(self) -> None:
        offered = self.offer(endless)
        self.room = -1
        self.clock.advance(ROOM_SECONDS)
        self.failureResultOf(offered, ConflictError)
        self.assertEqual([*self.directory.iterdir()], [])
