"""App logs, including their behaviour on a full disk."""

from __future__ import annotations

import gzip
import json
import os
import re
import tempfile
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from pathlib import Path
from shutil import rmtree

from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.defer import Deferred, execute
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.model.status import LogLine
from ood.procmon.logs import Logs
from ood.procmon.workers.output import BURST_BYTES_MAX, LINE_BYTES_MAX, QUIET_SECONDS, WorkerOutput
from ood.store import log_file
from ood.store.log_file import decode, encode


class LogsTestCase(SynchronousTestCase):
    """Provides logs in a temporary directory."""

    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="ood-logs-"))
        self.addCleanup(rmtree, self.directory)
        self.clock = Clock()
        self.logs = Logs(self.directory, self.clock, execute, now=self.now)
        self.addCleanup(self.logs.stopService)
        self.current = self.directory / "app" / "current.log"

    def now(self) -> datetime:
        start = datetime(2026, 1, 2, 3, 4, 5, tzinfo=timezone.utc)
        return start + timedelta(seconds=self.clock.seconds())

    def texts(self, lines: int = 100, stream: str | None = None) -> list[str]:
        return [line.text for line in self.successResultOf(self.logs.tail("app", lines, stream))]


class LineTests(SynchronousTestCase):
    """The encoding of a log line."""

    @given(
        st.integers(-1, 511),
        st.sampled_from(["out", "err", "ood"]),
        st.text(st.characters(exclude_characters="\n", exclude_categories=["Cs"])),
    )
    def test_any_text_survives_encoding_and_decoding(
        self, instance: int, stream: str, text: str
    ) -> None:
        """Encoding and decoding preserve any text."""
        time = "2026-01-02T03:04:05.000Z"
        line = LogLine(time=time, instance=instance, stream=stream, text=text)
        self.assertEqual(
            decode(encode(line.time, line.instance, line.stream, [line.text])[:-1]), line
        )


class WritingTests(LogsTestCase):
    """Writing lines to the log and reading them back."""

    def test_line_has_timestamp_worker_stream_and_text(self) -> None:
        """A line has a timestamp, worker, stream and text; ood's own notices use worker -1."""
        self.logs.lines("app", 3, "err", ["what?"])
        self.logs.notice("app", "worker 3 died")
        self.assertEqual(
            self.current.read_text(),
            "2026-01-02T03:04:05.000Z 3 err what?\n2026-01-02T03:04:05.000Z -1 ood worker 3 died\n",
        )

    def test_tail_returns_the_last_lines(self) -> None:
        """tail returns the last lines, optionally of one stream only."""
        for number in range(5):
            self.logs.lines("app", 0, "out" if number % 2 else "err", [str(number)])
        self.assertEqual(self.texts(2), ["3", "4"])
        self.assertEqual(self.texts(2, "out"), ["1", "3"])
        self.assertEqual(self.successResultOf(self.logs.tail("other", 5)), [])

    @given(st.lists(st.tuples(st.sampled_from(["out", "err"]), st.text(" er\xfc", max_size=30))))
    def test_filtering_by_a_rare_stream_misses_no_line(self, lines: list[tuple[str, str]]) -> None:
        """Filtering by stream misses no line, although only some chunks of the file are parsed."""
        rmtree(self.directory / "app", ignore_errors=True)
        for stream, text in lines:
            self.logs.lines("app", 0, stream, [text])
        self.patch(log_file, "STEP_BYTES", 64)
        for stream in ("out", "err"):
            expected = [text for one, text in lines if one == stream]
            self.assertEqual(self.texts(stream=stream), expected)

    def test_tail_reads_in_a_thread_and_leaves_out_later_lines(self) -> None:
        """tail reads in a thread and leaves out lines written after the call."""
        thread: Deferred[None] = Deferred()

        def in_thread(function: Callable[..., object], *arguments: object) -> Deferred[object]:
            return thread.addCallback(lambda _: function(*arguments))

        logs = Logs(self.directory, self.clock, in_thread)
        self.addCleanup(logs.stopService)
        logs.lines("app", 0, "out", ["before"])
        tail = logs.tail("app", 5)
        logs.lines("app", 0, "out", ["meanwhile"])
        self.assertNoResult(tail)
        thread.callback(None)
        self.assertEqual([line.text for line in self.successResultOf(tail)], ["before"])

    def test_removed_file_is_created_again(self) -> None:
        """If the file is removed or renamed, the next line creates a new one."""
        self.logs.lines("app", 0, "out", ["first"])
        self.current.unlink()
        self.logs.lines("app", 0, "out", ["second"])
        self.assertEqual(self.texts(), ["second"])
        self.current.rename(self.directory / "app" / "kept")
        self.logs.lines("app", 0, "out", ["third"])
        self.assertEqual(self.texts(), ["third"])
        rmtree(self.directory / "app")
        self.logs.lines("app", 0, "out", ["fourth"])
        self.assertEqual(self.texts(), ["fourth"])

    def test_truncated_file_is_not_rotated_until_it_is_full_again(self) -> None:
        self.logs.lines("app", 0, "out", ["x" * 60_000] * 150)
        os.truncate(self.current, 0)
        self.logs.lines("app", 0, "out", ["x" * 60_000] * 150)
        self.assertEqual([path.name for path in self.current.parent.iterdir()], ["current.log"])

    def test_full_files_are_rotated_compressed_and_pruned(self) -> None:
        """Full files are rotated, compressed, read by tail, and pruned."""
        text = "x" * 60_000
        for _ in range(13):
            for _ in range(180):
                self.logs.lines("app", 0, "out", [text])
            self.clock.advance(1)
        self.logs.lines("app", 0, "out", ["last"])
        names = sorted(path.name for path in (self.directory / "app").iterdir())
        self.assertEqual(len(names), log_file.KEPT_FILES + 1)
        self.assertEqual(names[-1], "current.log")
        self.assertTrue(all(name.endswith(".log.gz") for name in names[:-1]))
        self.assertLess(self.current.stat().st_size, log_file.ROTATE_BYTES)
        with gzip.open(self.directory / "app" / names[0]) as file:
            self.assertTrue(file.read().endswith(b"x\n"))
        self.assertEqual(self.texts(400)[-1], "last")
        self.assertEqual(len(self.texts(400)), 400)

    def test_clock_set_back(self) -> None:
        """Pruning removes the oldest files even after the clock was set back."""
        self.patch(log_file, "ROTATE_BYTES", 100)
        for number in range(2 * log_file.KEPT_FILES):
            if number == log_file.KEPT_FILES:
                self.clock.rightNow -= 3600
            self.logs.lines("app", 0, "out", [f"{number}" + " " * 70])
            self.clock.advance(1)
        kept = [int(text) for text in self.texts()]
        self.assertEqual(kept, list(range(2 * log_file.KEPT_FILES))[-log_file.KEPT_FILES - 1 :])

    def test_stopping_waits_for_compression_in_a_thread(self) -> None:
        """A rotated file is compressed in a thread, and stopService waits for it."""
        held: Deferred[None] = Deferred()
        work: list[Path] = []

        def in_thread(_function: Callable[[Path], None], path: Path) -> Deferred[None]:
            work.append(path)
            return held

        logs = Logs(self.directory, self.clock, in_thread, now=self.now)
        logs.startService()
        for _ in range(2):
            logs.lines("app", 0, "out", ["x" * 100_000] * (log_file.ROTATE_BYTES // 100_000))
        self.assertEqual([path.exists() for path in work], [True])
        stopped = logs.stopService()
        self.assertNoResult(stopped)
        held.callback(None)
        self.successResultOf(stopped)

    def test_follower_gets_each_new_line_until_it_unsubscribes(self) -> None:
        """A follower gets each new line until it unsubscribes, even if another follower raises."""
        seen: list[str] = []
        self.logs.follow("app", self.fail_at)
        end = self.logs.follow("app", lambda line: seen.append(line.text))
        self.logs.lines("app", 0, "out", ["a", "b"])
        end()
        self.logs.lines("app", 0, "out", ["c"])
        self.assertEqual(seen, ["a", "b"])
        self.assertEqual(len(self.flushLoggedErrors(IndexError)), 3)

    @staticmethod
    def fail_at(line: LogLine) -> None:
        raise IndexError(line.text)

    def test_lines_dropped_on_a_full_disk_are_counted(self) -> None:
        """Lines are dropped while the disk is full, and the log later says how many."""
        self.current.parent.mkdir()
        self.current.symlink_to("/dev/full")
        self.logs.lines("app", 0, "out", ["one", "two"])
        self.logs.lines("app", 0, "out", ["three"])
        self.current.unlink()
        self.logs.lines("app", 0, "out", ["too early"])
        self.clock.advance(2)
        self.logs.lines("app", 0, "out", ["four"])
        lost = "4 lines were lost: No space left on device"
        self.assertEqual(self.texts(), [lost, "four"])

    def test_torn_line_does_not_swallow_the_next_one(self) -> None:
        """A line that was cut when the disk was full does not swallow the next one."""
        self.current.parent.mkdir()
        self.current.write_text("2026-01-02T03:04:05.000Z 0 out whole\n2026-01-02T03:04:0")
        self.logs.lines("app", 0, "out", ["next"])
        self.assertEqual(self.texts(), ["whole", "next"])

    def test_directory_can_not_be_made(self) -> None:
        """Logging survives a directory that can't be created, and resumes once it can."""
        (self.directory / "app").write_text("a file in the way")
        self.logs.lines("app", 0, "out", ["one"])
        os.unlink(self.directory / "app")
        self.clock.advance(2)
        self.logs.lines("app", 0, "out", ["two"])
        self.assertEqual(self.texts()[-1], "two")


class OutputTests(LogsTestCase):
    """A worker's output."""

    def setUp(self) -> None:
        super().setUp()
        self.output = WorkerOutput(self.clock, self.logs, "app", 1)

    def test_chunks_are_joined_into_lines_per_stream(self) -> None:
        """Chunks are joined into lines per stream, and invalid UTF-8 is replaced."""
        self.output.write("out", b"hel")
        self.output.write("err", b"oops\r\n")
        self.output.write("out", b"lo\n\xff\n\x1b[31mred")
        self.output.end()
        self.assertEqual(self.texts(), ["oops", "hello", "\ufffd", "\x1b[31mred"])

    def test_only_oversized_lines_are_truncated(self) -> None:
        """A long line stays whole; an oversized or unterminated one is truncated with a marker."""
        self.output.write("out", b'{"a":"' + b"x" * 200_000)
        self.output.write("out", b'"}\n' + b"y" * (LINE_BYTES_MAX + 7) + b"\nnext\n")
        for _ in range(3):
            self.output.write("out", b"z" * LINE_BYTES_MAX)
        self.output.end()
        long, cut, following, endless = self.texts()
        self.assertEqual(200_000, len(json.loads(long)["a"]))
        self.assertEqual("y" * LINE_BYTES_MAX + " ... (7 more bytes)", cut)
        self.assertEqual("next", following)
        self.assertTrue(endless.endswith(f"z ... ({2 * LINE_BYTES_MAX} more bytes)"))

    def flood(self) -> int:
        """Write more than the burst limit; return the number of lines."""
        lines = 2 * BURST_BYTES_MAX // 8000 * 8
        for first in range(0, lines, 8):
            numbers = range(first, first + 8)
            self.output.write("out", b"".join(b"%d %s\n" % (one, b"z" * 1000) for one in numbers))
        return lines

    def check_flood(self, lines: int, after: list[str]) -> None:
        """Check that every line was logged or counted as dropped, and that the last were kept."""
        texts = self.texts(10_000)
        self.assertLess(sum(map(len, texts)), BURST_BYTES_MAX * 1.1)
        (remark,) = (text for text in texts if "logged too much" in text)
        count = int(re.sub(r"\D", "", remark.partition(":")[2]))
        self.assertEqual(lines, len(texts) - 1 - len(after) + count)
        place = texts.index(remark)
        last = [int(text.partition(" ")[0]) for text in texts[place + 1 : len(texts) - len(after)]]
        self.assertEqual(list(range(lines - len(last), lines)), last)
        self.assertGreater(len(last), 20)
        self.assertEqual(after, texts[len(texts) - len(after) :])

    def test_excess_output_is_dropped_and_counted(self) -> None:
        """Excess output is dropped and counted, and the log says so when the flood is over."""
        lines = self.flood()
        self.clock.advance(QUIET_SECONDS)
        self.check_flood(lines, [])
        self.assertEqual([], self.clock.getDelayedCalls())

    def test_binary_output_has_a_lower_limit_than_text(self) -> None:
        for _ in range(BURST_BYTES_MAX >> 13):
            self.output.write("out", bytes(range(256)) * 32)
        self.output.end()
        self.assertLess(self.current.stat().st_size, BURST_BYTES_MAX / 4)
        self.assertIn("logged too much", "".join(self.texts(stream="ood")))

    def test_last_lines_before_an_exit_survive_a_flood(self) -> None:
        """The last lines of both streams before an exit survive a flood."""
        lines = self.flood()
        self.output.write("err", b"Error: the reason\n")
        lines += self.flood()
        self.output.write("out", b"bye")
        self.output.end()
        texts = self.texts(10_000)
        self.assertIn("Error: the reason", texts)
        self.assertEqual("bye", texts[-1])
        shown = self.output.tail.last()
        self.assertEqual(("Error: the reason", "bye", 20), (shown[0], shown[-1], len(shown)))
        self.assertEqual(("Error: the reason",), self.output.tail.err)
        self.assertEqual([], self.clock.getDelayedCalls())
