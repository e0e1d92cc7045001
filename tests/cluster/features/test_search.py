"""Cluster-wide log search, with a search process on each machine."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from twisted.internet import reactor
from twisted.trial.unittest import TestCase

from ood.cli.status.log_filter import LogFilter
from ood.cli.status.logs import compile_pattern
from ood.cluster.features.view.logs import ClusterLogSearch
from ood.common.paths import LOGS_DIRECTORY
from ood.control.logs.search import LogSearch, SearchError, parse_search
from ood.errors import InvalidError
from ood.store.log_file import CURRENT, encode
from ood.testing.controller import MemoryController

OTHER = {"time": "2026-01-02T03:00:02.500Z", "instance": 0, "stream": "out", "text": "elsewhere"}


class Others:
    """A fake peer whose search finds one line."""

    me = "server1"

    async def ask(self, path: str, *_: Any) -> dict[str, Any]:
        return {"server2": {"lines": [OTHER] if "search" in path else []}}


class Request:
    """The parts of a request that the search uses."""

    def __init__(self, query: dict[str, str]) -> None:
        self.uri = f"/x?{urlencode(query)}".encode()

    def setResponseCode(self, _code: int) -> None: ...

    def setHeader(self, _name: bytes, _value: bytes) -> None: ...


class SearchTests(TestCase):
    async def search(self, query: dict[str, str], text: str = "line") -> list[tuple[str, str]]:
        """Write lines 0 to 4, a second apart and from alternating workers, then search."""
        home = Path(self.mktemp())
        self.file = home / LOGS_DIRECTORY / "shop" / CURRENT
        self.file.parent.mkdir(parents=True)
        for at in range(5):
            with self.file.open("ab") as log:
                log.write(encode(f"2026-01-02T03:00:0{at}.000Z", at % 2, "out", [f"{text} {at}"]))
        controller = MemoryController()
        await controller.init("shop", {"cwd": "/srv"})
        others: Any = Others()
        search = ClusterLogSearch(LogSearch(controller, home, reactor), others)
        found = json.loads(await search.everywhere(Request(query), "shop"))
        return [(line["machine"], line["text"]) for line in found["lines"]]

    async def test_each_filter_applies_and_results_are_merged_by_time(self) -> None:
        """Each CLI filter applies to the search, and results are merged by time."""
        here = [("server1", f"line {at}") for at in range(5)]
        other = ("server2", "elsewhere")
        since = "2026-01-02T03:00:02.000Z"
        for which, lines, expected in (
            (LogFilter(since=since), 10, [here[2], other, *here[3:]]),
            (LogFilter(until=since), 10, [*here[:3], other]),
            (LogFilter(worker=1), 10, [here[1], other, here[3]]),
            (
                LogFilter(pattern=compile_pattern("LINE [03]", ignore_case=True)),
                10,
                [here[0], other, here[3]],
            ),
            (
                LogFilter(pattern=compile_pattern("line", ignore_case=False), invert=True),
                10,
                [other],
            ),
            (LogFilter(since=since), 1, [here[4]]),
        ):
            self.assertEqual(await self.search(which.query(lines)), expected, which)

    def test_spellings_of_a_time_select_the_same_lines(self) -> None:
        """A time without milliseconds, or with an offset, selects the same lines."""
        for time in ("2026-01-02T03:00:02Z", "2026-01-02T04:00:02+01:00"):
            wanted = parse_search(Request({"since": time, "until": time}))
            self.assertEqual({wanted.since, wanted.until}, {"2026-01-02T03:00:02.000Z"})
        self.assertEqual(parse_search(Request({"since": "2026-01-02"})).since, "2026-01-02")
        self.assertRaises(InvalidError, parse_search, Request({"since": "yesterday"}))

    async def test_invalid_pattern_or_line_count_is_rejected(self) -> None:
        for query in ({"lines": "5", "grep": "("}, {"lines": "0"}, {"lines": "x"}):
            with self.assertRaises(InvalidError):
                await self.search(query)

    async def test_pattern_without_end(self) -> None:
        """A pattern with catastrophic backtracking times out in the search process."""
        with self.assertRaises(SearchError):
            await self.search({"lines": "5", "grep": "(a+)+$", "seconds": "1"}, "a" * 40)
