"""Server-sent events: live events, status changes, and replay of missed events."""

from __future__ import annotations

import json
from typing import Any

import msgspec
from twisted.internet.address import IPv4Address
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransportWithDisconnection
from twisted.trial.unittest import SynchronousTestCase

from ood.api import eventstream
from ood.api.site import IDLE_SECONDS, Api, ApiSite
from ood.api.status_changes import StatusTracker, change_for_app
from ood.api.streams import BACKLOG_BYTES_MAX
from ood.common.background import ITEMS_PER_TURN
from ood.events.bus import EVENTS_KEPT, EventBus
from ood.model.status import AppStatus, WorkerStatus
from ood.testing.controller import MemoryController
from tests.api.support import TOKEN

ADDRESS = IPv4Address("TCP", "127.0.0.1", 2016)


class Reader:
    """One connection that reads events."""

    def __init__(self, site: Any, query: str, *headers: str, method: str = "GET") -> None:
        self.protocol = site.buildProtocol(ADDRESS)
        self.transport = StringTransportWithDisconnection(hostAddress=ADDRESS)
        self.transport.protocol = self.protocol
        self.transport.abortConnection = self.transport.loseConnection
        self.protocol.makeConnection(self.transport)
        lines = [f"{method} /api/v1/events{query} HTTP/1.1", "Host: 127.0.0.1:2016"]
        lines += [f"Authorization: Bearer {TOKEN}", *headers, "", ""]
        self.protocol.dataReceived("\r\n".join(lines).encode())

    @property
    def head(self) -> str:
        return self.transport.value().partition(b"\r\n\r\n")[0].decode()

    def text(self) -> str:
        """Return the body received so far, with the chunked encoding removed."""
        rest = self.transport.value().partition(b"\r\n\r\n")[2]
        body = b""
        while rest:
            size, _, rest = rest.partition(b"\r\n")
            body += rest[: int(size, 16)]
            rest = rest[int(size, 16) + 2 :]
        return body.decode()

    def events(self) -> list[tuple[str, Any, str]]:
        """Return kind, data and id of every event."""
        found = []
        for block in self.text().split("\n\n"):
            fields = dict(line.split(": ", 1) for line in block.splitlines() if ": " in line)
            if "event" in fields:
                found.append((fields["event"], json.loads(fields["data"]), fields.get("id", "")))
        return found

    def kinds(self) -> list[str]:
        return [kind for kind, _, _ in self.events()]


class WatchCase(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.bus = EventBus()
        self.controller = MemoryController()
        for name in ("shop", "blog"):
            self.successResultOf(self.controller.init(name, {"cwd": "/srv"}))
        self.asked = 0
        answer = self.controller.statuses
        self.controller.statuses = lambda: self._count() or answer()
        self.site = ApiSite(
            Api(self.controller, TOKEN, clock=self.clock, events=self.bus), self.clock
        )
        self.streams = self.site.api.streams

    def _count(self) -> None:
        self.asked += 1

    def read(self, query: str = "", *headers: str, **options: Any) -> Reader:
        return Reader(self.site, query, *headers, **options)


class EventTests(WatchCase):
    def test_as_it_happens(self) -> None:
        """An event is sent immediately, with its id, kind and data."""
        reader = self.read()
        self.assertIn("text/event-stream", reader.head)
        self.bus.publish("death", "worker 0 died", "shop", signal="SIGKILL")
        kind, data, number = reader.events()[-1]
        self.assertEqual(
            (kind, data["app"], data["data"]), ("death", "shop", {"signal": "SIGKILL"})
        )
        self.assertTrue(number.endswith(f".{data['id']}"))

    def test_events_are_filtered_by_kind_and_app(self) -> None:
        reader = self.read("?kinds=death,errored&app=shop")
        for kind, app in (("death", "blog"), ("errored", "shop"), ("worker", "shop")):
            self.bus.publish(kind, "text", app)
        self.clock.advance(1)
        self.assertEqual(reader.kinds(), ["errored"])

    def test_last_replays_the_most_recent_events(self) -> None:
        for number in range(5):
            self.bus.publish("death", f"{number}", "shop")
        texts = [data["text"] for _, data, _ in self.read("?kinds=death&last=2").events()]
        self.assertEqual(texts, ["3", "4"])
        self.assertEqual(self.read("?kinds=death").events(), [])

    def test_seconds_ends_the_stream_after_that_time(self) -> None:
        """``seconds`` ends the stream after that time. With 0, only past events are sent."""
        self.bus.publish("death", "before", "shop")
        self.assertEqual(self.read("?last=9&seconds=2").kinds(), ["death", "status"])
        at_once = self.read("?last=9&seconds=0")
        self.clock.advance(0)
        self.assertEqual(len(self.streams), 1)
        self.clock.advance(1)
        self.bus.publish("death", "after", "shop")
        self.clock.advance(1)
        self.assertEqual(len(self.streams), 0)
        self.assertEqual(at_once.kinds(), ["death", "status"])
        gone = self.read("?seconds=9")
        gone.transport.loseConnection()
        self.clock.advance(0)
        times = [call.getTime() for call in self.clock.getDelayedCalls()]
        self.assertNotIn(self.clock.seconds() + 9, times)

    def resume(self, last_seen: str) -> list[tuple[str, Any, str]]:
        return self.read("?kinds=death", f"Last-Event-ID: {last_seen}").events()

    def test_last_event_id_resumes_the_stream(self) -> None:
        first = self.read()
        for number in range(3):
            self.bus.publish("death", f"{number}", "shop")
        seen = [number for _, _, number in first.events() if number]
        self.assertEqual([data["text"] for _, data, _ in self.resume(seen[0])], ["1", "2"])
        self.assertEqual(self.resume(seen[-1]), [])

    def test_resumes_from_the_beginning(self) -> None:
        """A reader gets an id to resume from even before its first event."""
        seen = self.read("?kinds=death").text().partition("id: ")[2].split()[0]
        self.bus.publish("death", "missed", "shop")
        self.assertEqual([data["text"] for _, data, _ in self.resume(seen)], ["missed"])

    def test_unusable_event_id_causes_a_reset(self) -> None:
        """An id that is too old, malformed or from another run of the service causes a reset."""
        reader = self.read()
        self.bus.publish("death", "first", "shop")
        seen = reader.events()[-1][2]
        for _ in range(EVENTS_KEPT + 1):
            self.bus.publish("worker", "text", "shop")
        run = seen.partition(".")[0]
        for last_seen in (seen, "0badf00d.1", f"{run}.99999", f"{run}.", "7", f"{run}.1e3", "\\"):
            kinds = [kind for kind, _, _ in self.resume(last_seen)]
            self.assertEqual(kinds, ["reset"], last_seen)

    def test_invalid_parameters_and_unknown_apps_are_rejected(self) -> None:
        for query, status in (
            ("?kinds=deaths", 400),
            ("?kinds=", 400),
            ("?last=x", 400),
            ("?last=99999", 400),
            ("?seconds=-1", 400),
            ("?seconds=99999", 400),
            ("?other=1", 400),
            ("?app=nobody", 404),
        ):
            self.assertIn(f" {status} ", self.read(query).head.splitlines()[0], query)
        self.assertEqual(len(self.streams), 0)

    def test_readers_beyond_the_limit_get_503(self) -> None:
        """Readers beyond ``STREAMS_MAX`` get 503."""
        for _ in range(eventstream.STREAMS_MAX):
            self.read("?kinds=death")
        self.assertIn(" 503 ", self.read().head.splitlines()[0])

    def test_head_opens_no_stream(self) -> None:
        """HEAD returns the content type without opening a stream."""
        reader = self.read(method="HEAD")
        self.assertIn("text/event-stream", reader.head)
        self.assertEqual(len(self.streams), 0)


class StatusTests(WatchCase):
    def changes(self, reader: Reader) -> list[Any]:
        return [data for kind, data, _ in reader.events() if kind == "status"]

    def test_whole_then_changes(self) -> None:
        """The full status is sent first, and after that only changes."""
        reader = self.read()
        [whole] = self.changes(reader)
        self.assertEqual((whole["full"], set(whole["apps"])), (True, {"shop", "blog"}))
        self.clock.advance(1)
        self.assertEqual(len(self.changes(reader)), 1)
        self.successResultOf(self.controller.start("shop"))
        self.successResultOf(self.controller.delete("blog"))
        self.clock.advance(1)
        [_, change] = self.changes(reader)
        self.assertEqual((change["full"], change["removed"]), (False, ["blog"]))
        shop = change["apps"]["shop"]
        self.assertEqual({*shop}, {"state", "running", "workers"})
        self.assertEqual(shop["workers"][0]["state"], "online")

    def test_looked_at_once_for_all(self) -> None:
        """The status is polled once a second for all readers, and never without readers."""
        readers = [self.read() for _ in range(5)]
        self.assertEqual(self.asked, 1)
        self.clock.advance(1)
        self.assertEqual(self.asked, 2)
        for reader in readers:
            reader.transport.loseConnection()
        self.assertEqual(len(self.streams), 0)
        self.clock.advance(100)
        self.assertEqual(self.asked, 2)
        self.bus.publish("death", "to nobody")

    def test_status_is_not_polled_without_a_subscriber(self) -> None:
        """A reader that doesn't subscribe to the status causes no polling."""
        self.read("?kinds=death")
        self.clock.advance(5)
        self.assertEqual(self.asked, 0)

    def test_app_filter_hides_the_status_of_other_apps(self) -> None:
        reader = self.read("?app=shop")
        self.successResultOf(self.controller.start("blog"))
        self.clock.advance(1)
        [whole] = self.changes(reader)
        self.assertEqual(set(whole["apps"]), {"shop"})
        self.successResultOf(self.controller.start("shop"))
        self.clock.advance(1)
        self.assertEqual(set(self.changes(reader)[-1]["apps"]), {"shop"})

    def test_idle_stream_gets_a_heartbeat(self) -> None:
        """An idle stream gets a periodic heartbeat comment."""
        reader = self.read("?kinds=death")
        before = reader.text()
        self.clock.pump([1] * eventstream.HEARTBEAT_TICKS)
        self.assertEqual(reader.text(), before + ":\n\n")

    def test_slow_reader_is_disconnected(self) -> None:
        """A reader whose backlog exceeds the limit is disconnected."""
        slow, quick = self.read(), self.read()
        slow.transport.producer.pauseProducing()
        for _ in range(BACKLOG_BYTES_MAX // 50_000 + 1):
            self.bus.publish("death", "x" * 50_000, "shop")
        self.assertFalse(slow.transport.connected)
        self.assertTrue(quick.transport.connected)
        self.assertEqual(len(self.streams), 1)

    def test_gone_before_the_first_state(self) -> None:
        """A reader that disconnects while the first status is collected leaks nothing."""
        for number in range(ITEMS_PER_TURN):
            self.successResultOf(self.controller.init(f"app{number}", {"cwd": "/srv"}))
        reader = self.read()
        self.assertEqual(reader.transport.value(), b"")
        reader.transport.loseConnection()
        self.clock.pump([0] * 3)
        self.assertEqual(len(self.streams), 0)
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_a_fault_is_survived(self) -> None:
        """An error while collecting the status is logged, and polling continues."""
        reader = self.read()
        answer, self.controller.statuses = self.controller.statuses, lambda: 1 / 0
        self.clock.advance(1)
        self.assertEqual(len(self.flushLoggedErrors(ZeroDivisionError)), 1)
        self.controller.statuses = answer
        self.successResultOf(self.controller.start("shop"))
        self.clock.advance(1)
        self.assertEqual(len(self.changes(reader)), 2)

    def test_stopping_ends_open_streams_and_refuses_new_ones(self) -> None:
        """Stopping the API ends open streams and refuses new ones."""
        reader = self.read()
        self.site.api.stop()
        self.assertTrue(reader.transport.value().endswith(b"0\r\n\r\n"))
        self.assertIn(" 503 ", self.read().head.splitlines()[0])
        self.clock.advance(IDLE_SECONDS)  # let the connections' idle timers expire
        self.assertEqual(self.clock.getDelayedCalls(), [])


def worker(instance: int, pid: int | None = 7, **values: Any) -> WorkerStatus:
    return WorkerStatus(instance=instance, pid=pid, state="online", **values)


def app(*workers: WorkerStatus, **values: Any) -> AppStatus:
    return AppStatus(
        name="shop",
        state="online",
        running=True,
        wanted=1,
        port=1,
        user="",
        workers=workers,
        **values,
    )


class SnapshotTests(SynchronousTestCase):
    """Status updates contain only the differences."""

    def change(self, before: AppStatus, now: AppStatus) -> Any:
        snapshot = StatusTracker()
        snapshot.update([msgspec.to_builtins(before)])
        found = snapshot.update([msgspec.to_builtins(now)])
        return found and found["apps"]["shop"]

    def test_time_is_no_change(self) -> None:
        """A change in uptime alone is not reported."""
        self.assertIsNone(self.change(app(worker(0)), app(worker(0, uptime_ms=5))))

    def test_only_changed_fields_of_changed_workers_are_included(self) -> None:
        before = app(worker(0), worker(1, 8))
        now = app(worker(0), worker(1, 8, cpu_percent=2.5, uptime_ms=9), version="2")
        expected = {"version": "2", "workers": {"1": {"cpuPercent": 2.5}}}
        self.assertEqual(self.change(before, now), expected)

    def test_whole_list_is_sent_when_the_set_of_workers_changes(self) -> None:
        change = self.change(app(worker(0)), app(worker(0, 9)))
        self.assertEqual([one["pid"] for one in change["workers"]], [9])
        self.assertEqual(self.change(app(worker(0)), app()), {"workers": []})

    def test_update_can_be_restricted_to_one_app(self) -> None:
        change = {"full": False, "apps": {"a": {}, "b": {}}, "removed": ["c"]}
        self.assertEqual(
            change_for_app(change, "a"), {"full": False, "apps": {"a": {}}, "removed": []}
        )
        self.assertEqual(change_for_app(change, "c"), {"full": False, "apps": {}, "removed": ["c"]})
        self.assertIsNone(change_for_app(change, "d"))
