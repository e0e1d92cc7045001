"""The test messages of Node's HTTP parser, sent through ood.

They come from a checkout of https://github.com/nodejs/llhttp at the path in OOD_TEST_LLHTTP.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path

from twisted.trial.unittest import SkipTest

from tests.proxy.attacks.test_smuggling import SmugglingTestCase

_MESSAGE = re.compile(r"^```http\n(.*?)\n```$", re.M | re.S)
_HOST = b"Host: site.localhost\r\n"


def messages(directory: Path) -> Iterator[bytes]:
    """Yield the raw bytes of each message in llhttp's Markdown tests, with a Host added."""
    for file in sorted((directory / "test/request").glob("*.md")):
        for text in _MESSAGE.findall(file.read_text(encoding="utf-8")):
            lines = text.replace("\\\n", "").replace("\n", "\r\n")
            data = lines.replace("\\r", "\r").replace("\\n", "\n").encode("latin-1", "replace")
            first, end, rest = data.partition(b"\r\n")
            yield data if b"host:" in data.lower() else first + end + _HOST + rest


class LlhttpTests(SmugglingTestCase):
    async def test_app_parses_each_forwarded_request_as_ood_did(self) -> None:
        """The app parses each forwarded request as ood did, and other clients are unaffected."""
        place = os.environ.get("OOD_TEST_LLHTTP")
        if not place:
            raise SkipTest("OOD_TEST_LLHTTP is not set")
        found = 0
        for data in messages(Path(place)):
            told, _ = await self.reached([data], ends=True)
            found += len(told)
        self.assertGreater(found, 0)
