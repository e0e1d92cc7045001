"""``ood log`` with filters, across current and rotated files."""

from __future__ import annotations

import gzip
import tempfile
from datetime import datetime, timedelta, timezone
from functools import partial
from pathlib import Path
from shutil import rmtree
from typing import Any

import click
from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from ood.cli.status.logs import parse_moment
from ood.common.clock import to_rfc3339, wall_time
from ood.model.status import LogLine
from tests.cli.support import CliCase

NOON = datetime(2026, 3, 4, 12, 0, 5, tzinfo=timezone(timedelta(hours=2)))
START = datetime(2026, 1, 2, 3, 0, tzinfo=timezone.utc)


class MomentTests(SynchronousTestCase):
    """Parsing of ``--since`` and ``--until``."""

    def test_times_are_parsed_in_the_time_zone_of_the_user(self) -> None:
        """Durations, days, times of day and timestamps are parsed in the user's time zone."""
        for text, expected in {
            "10m": "2026-03-04T09:50:05.000Z",
            "2h": "2026-03-04T08:00:05.000Z",
            "1h 30 min ago": "2026-03-04T08:30:05.000Z",
            "1w": "2026-02-25T10:00:05.000Z",
            "today": "2026-03-03T22:00:00.000Z",
            "Yesterday": "2026-03-02T22:00:00.000Z",
            "now": "2026-03-04T10:00:05.000Z",
            "9:30": "2026-03-04T07:30:00.000Z",
            "09:30:15": "2026-03-04T07:30:15.000Z",
            "2026-01-02": "2026-01-01T22:00:00.000Z",
            "2026-01-02 03:04": "2026-01-02T01:04:00.000Z",
            "2026-01-02T03:04:05Z": "2026-01-02T03:04:05.000Z",
            "2026-01-02T03:04:05.678+01:00": "2026-01-02T02:04:05.678Z",
        }.items():
            self.assertEqual(parse_moment("--since", text, NOON), expected, text)

    def test_invalid_times_are_rejected_with_examples(self) -> None:
        """Invalid times are rejected with examples of valid ones."""
        for text in (
            "",
            "10",
            "m",
            "25:00",
            "9:99",
            "tomorrow-ish",
            "2026-13-01",
            "-5m",
            "999999999w",
        ):
            with self.assertRaises(click.BadParameter) as raised:
                parse_moment("--since", text, NOON)
            self.assertIn("10m, 2h", str(raised.exception.message))

    @given(st.text(max_size=30))
    def test_arbitrary_text_parses_or_raises_bad_parameter(self, text: str) -> None:
        try:
            parse_moment("--until", text, NOON)
        except click.BadParameter:
            return


class FilesCase(CliCase):
    """Two apps with log files."""

    def setUp(self) -> None:
        super().setUp()
        self.home = Path(tempfile.mkdtemp(prefix="ood-history-"))
        self.addCleanup(rmtree, self.home)
        self.successResultOf(self.controller.init("api", {"cwd": "/srv/api"}))
        self.shop = self.home / "logs" / "shop.example"
        self.shop.mkdir(parents=True)

    def lines(self, begin: int, end: int, stream: str = "out", worker: int = 0) -> bytes:
        """Return a line for each minute."""
        return b"".join(
            f"{to_rfc3339(START + timedelta(minutes=number))} "
            f"{worker} {stream} line {number}\n".encode()
            for number in range(begin, end)
        )

    def aside(self, minute: int) -> str:
        """Return the name of a log file that was rotated at ``minute``."""
        return (START + timedelta(minutes=minute)).strftime("%Y%m%dT%H%M%S.%fZ.log")

    def three_files(self) -> None:
        """Write an hour of lines to three files, the oldest of them compressed."""
        old = self.shop / f"{self.aside(20)}.gz"
        old.write_bytes(gzip.compress(self.lines(0, 20)))
        (self.shop / self.aside(40)).write_bytes(self.lines(20, 40, "err", worker=1))
        (self.shop / "current.log").write_bytes(self.lines(40, 60) + b"torn")

    def numbers(self, *arguments: str) -> list[int]:
        result = self.ood("log", *arguments)
        self.assertEqual(result.status, 0, result.err)
        return [int(line.split()[-1]) for line in result.out.splitlines()]


class FilterTests(FilesCase):
    """Lines of one app."""

    def setUp(self) -> None:
        super().setUp()
        self.three_files()

    def test_since_and_until_select_lines_by_time(self) -> None:
        """``--since`` and ``--until`` select lines by time, including from compressed files."""
        self.assertEqual(
            self.numbers("shop.example", "--since", "2026-01-02T03:10Z"), [*range(10, 60)]
        )
        self.assertEqual(
            self.numbers("shop.example", "--since", "2026-01-02T03:45Z"), [*range(45, 60)]
        )
        since = ("--since", "2026-01-02T03:10Z")
        self.assertEqual(self.numbers("shop.example", *since, "-n", "3"), [57, 58, 59])
        until = ("--until", "2026-01-02T03:12Z")
        self.assertEqual(self.numbers("shop.example", *since, *until), [10, 11, 12])
        self.assertEqual(self.numbers("shop.example", *until, "-n", "2"), [11, 12])
        self.assertEqual(self.numbers("shop.example", "--since", "10m"), [])

    def test_old_files_are_not_opened(self) -> None:
        """Files rotated before ``--since`` are skipped."""
        for path in self.shop.glob("*.gz"):
            path.unlink()
            path.mkdir()
        self.assertEqual(len(self.numbers("shop.example", "--since", "2026-01-02T03:21Z")), 39)

    def test_grep_takes_a_regular_expression(self) -> None:
        """``--grep`` takes a regular expression and supports ``-i`` and ``-v``."""
        self.assertEqual(self.numbers("shop.example", "--grep", r"e [15]1$"), [11, 51])
        self.assertEqual(self.numbers("shop.example", "--grep", "LINE 7"), [])
        self.assertEqual(self.numbers("shop.example", "--grep", "LINE 7", "-i"), [7])
        self.assertEqual(
            self.numbers("shop.example", "--grep", "[0-7]$", "-v", "-n", "2"), [58, 59]
        )

    def test_worker_and_stream(self) -> None:
        """Lines can be filtered by worker and by stream."""
        self.assertEqual(self.numbers("shop.example", "--worker", "1"), [*range(20, 40)])
        self.assertEqual(self.numbers("shop.example", "--worker", "7"), [])
        since = ("--since", "2026-01-02")
        self.assertEqual(self.numbers("shop.example", *since, "--stream", "err"), [*range(20, 40)])
        self.assertEqual(len(self.numbers("shop.example", *since, "--out", "--worker", "0")), 40)

    def test_same_filters_apply_to_the_access_log(self) -> None:
        """``--access`` applies the same filters to the access log's files."""
        directory = self.shop / "access"
        directory.mkdir()
        request = '1.2.3.4 - - [02/Jan/2026:03:{:02}:00 +0000] "GET /{} HTTP/1.1" 200 {}\n'
        lines = [request.format(minute, "ab"[minute % 2], minute).encode() for minute in range(40)]
        old = directory / f"{self.aside(20)}.gz"
        old.write_bytes(gzip.compress(b"".join(lines[:20])))
        (directory / "current.log").write_bytes(b"".join(lines[20:]))
        requests = partial(self.numbers, "shop.example", "--access")
        self.assertEqual(requests("--grep", "GET /b", "-n", "12"), [*range(17, 40, 2)])
        self.assertEqual(requests("--since", "2026-01-02T03:38Z"), [38, 39])
        self.assertEqual(requests("--until", "2026-01-02T03:02Z", "-n", "2"), [1, 2])

    def test_json_has_the_same_form_as_without_filters(self) -> None:
        found = self.ood("log", "shop.example", "--json", "--grep", "line 5$").value
        self.assertEqual(found, {
            "app": "shop.example", "time": "2026-01-02T03:05:00.000Z", "instance": 0,
            "stream": "out", "text": "line 5",
        })  # fmt: skip

    def test_matches_are_highlighted_only_on_a_terminal(self) -> None:
        arguments = ("log", "shop.example", "--grep", r"ne \d", "-n", "1")
        self.assertNotIn("\x1b", self.ood(*arguments).out)
        self.assertIn("li\x1b[1;7mne 5\x1b[22;27m9", self.ood(*arguments, terminal=True).out)

    def test_invalid_filters_are_usage_errors(self) -> None:
        for arguments, reason in (
            (["--since", "soon"], "'soon' is not a time; examples: 10m"),
            (["--grep", "(a"], "'(a' is not a regular expression: missing )"),
            (["-i"], "require --grep"),
            (["--since", "1h", "--until", "2h"], "later than"),
            (["--worker", "-1"], "--worker"),
            (["--stream", "inn"], "'inn' is not one of"),
        ):
            result = self.ood("log", "shop.example", *arguments)
            self.assertEqual((result.status, result.out), (2, ""), arguments)
            self.assertIn(reason, result.err)

    def test_unknown_app_is_an_error_but_an_empty_log_is_not(self) -> None:
        """An unknown app is an error. An app that has logged nothing gives empty output."""
        self.assertEqual(self.ood("log", "nobody", "--since", "1h").status, 1)
        self.assertEqual(self.numbers("api", "--since", "1h"), [])

    def test_unreadable_files_are_an_error(self) -> None:
        """Files that can't be read are an error, not an empty log."""
        (self.home / "logs" / "api").write_text("in the way")
        result = self.ood("log", "api", "--since", "1h")
        self.assertEqual(result.status, 1)
        self.assertIn("can't read", result.err)


class AllAppsTests(FilesCase):
    """Lines of several apps."""

    def test_lines_are_merged_in_time_order(self) -> None:
        """Lines are merged in time order, each with its app's name."""
        self.three_files()
        api = self.home / "logs" / "api"
        api.mkdir()
        (api / "current.log").write_bytes(self.lines(38, 42))
        for arguments in (["--since", "2026-01-02T03:38Z"], ["--worker", "0", "-n", "22"]):
            lines = self.ood("log", *arguments).out.splitlines()
            self.assertEqual(lines, sorted(lines, key=lambda line: line.split()[0]))
            self.assertEqual(
                sum(" api 0 " in line for line in lines), 4 if "--since" in arguments else 2
            )


class FollowTests(FilesCase):
    """Following a log with filters."""

    def setUp(self) -> None:
        super().setUp()
        self.patch(self.controller, "follow", self.follow)

    def follow(self, app: str, callback: Any, stream: str | None = None) -> Any:
        self.write_now = callback
        return lambda: None

    def meanwhile(self, done: Deferred[None]) -> None:
        for number in (201, 202, 203):
            now = to_rfc3339(wall_time())
            self.write_now(LogLine(time=now, instance=0, stream="out", text=f"line {number}"))
            self.stub.flush()
        self.api.stop()
        for _ in range(10):
            self.stub.flush()

    def test_past_and_new_lines_are_filtered_without_duplicates(self) -> None:
        """Past lines come from the files and new lines are filtered, without duplicates."""
        self.three_files()
        self.controller.log("shop.example", "line 100, an old one")

        result = self.ood("log", "shop.example", "-f", "--grep", "[12]$", "-n", "2")
        texts = [line.rpartition("out ")[2] for line in result.out.splitlines()]
        self.assertEqual(texts, ["line 51", "line 52", "line 201", "line 202"])
