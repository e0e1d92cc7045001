"""The watchdog (hangs, memory limits, scheduled restarts), on an in-memory machine."""

from __future__ import annotations

import socket
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

from twisted.trial.unittest import SynchronousTestCase

from ood.net.fdchannel import FdChannel
from ood.procmon.jobs.timetable import is_due_between
from ood.procmon.watchdog import CHECK_SECONDS, Watchdog
from ood.system.resources import ResourceUsage
from ood.traffic.queues import QueueCounts
from tests.procmon.machine import FIRST_PID, ContainerTestCase

NIGHT = datetime(2026, 3, 1, 3, 59, 30).astimezone()


class ScheduleTests(SynchronousTestCase):
    """Cron schedules."""

    def test_scheduled_time_is_due_once(self) -> None:
        """A scheduled time is due once: after the previous check, up to and including this one."""
        minute = timedelta(minutes=1)
        four = NIGHT.replace(hour=4, minute=0, second=0)
        self.assertTrue(is_due_between("0 4 * * *", NIGHT, four))
        self.assertFalse(is_due_between("0 4 * * *", four, four + minute))
        self.assertFalse(is_due_between("0 4 * * *", NIGHT, NIGHT + minute / 3))
        self.assertFalse(is_due_between("* * * * *", four, four - minute), "the clock was set back")


class WatchdogTests(ContainerTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.resources = self.context.resources
        self.watchdog = Watchdog(
            self.context,
            lambda: [self.node_app],
            lambda: NIGHT + timedelta(seconds=self.clock.seconds()),
        )
        self.addCleanup(self.watchdog.stop)

    def looks(self, number: int) -> None:
        for _ in range(number):
            self.clock.advance(CHECK_SECONDS)

    def join(self) -> socket.socket:
        """Have a process join the worker; return its end of the channel."""
        ours, theirs = socket.socketpair()
        self.addCleanup(theirs.close)
        channel = FdChannel(
            self.context.reactor, self.clock, ours, lambda _d, _f: None, lambda: None
        )
        worker = self.container.slots[0].worker
        assert worker is not None
        self.assertEqual(worker.admit(channel, FIRST_PID), "")
        channel.start()
        return theirs

    def live(self, sock: socket.socket) -> None:
        """Send a heartbeat from the process."""
        sock.sendall(b'{"ood":"stats","requests":1}\n')
        self.machine.pump()

    def test_hung_worker_is_replaced_once_requests_wait_for_it(self) -> None:
        """A worker whose heartbeats stop is replaced once other requests are waiting for it."""
        self.start()
        sock = self.join()
        self.watchdog.start()
        for _ in range(10):
            self.live(sock)
            self.looks(1)
        (joined,) = self.container.slots[0].worker.joined()
        joined.backend.waiting = 1  # the request being handled
        self.looks(int(20 / CHECK_SECONDS) + 1)
        self.assertEqual(len(self.machine.nodes), 1)
        joined.backend.busy = 1
        self.converge(hang_timeout=0)
        self.looks(1)
        self.assertEqual(len(self.machine.nodes), 1)
        self.converge(hang_timeout=20_000)
        self.looks(1)
        self.assertEqual(len(self.machine.nodes), 2)
        self.assertIn("hangs: no response for 20 s", self.logs.texts[-1])

    def test_queued_requests_replace_a_worker_only_if_it_hangs(self) -> None:
        self.converge(hang_timeout=20_000)
        self.start()
        sock = self.join()
        self.watchdog.start()
        self.context.traffic.of("app").queue.add(0, 0, QueueCounts(limit=1, queued=500))
        for _ in range(10):
            self.live(sock)
            self.looks(1)
        self.assertEqual(len(self.machine.nodes), 1)
        self.looks(4)
        self.assertEqual(len(self.machine.nodes), 2)

    def test_worker_that_never_sent_a_heartbeat_is_not_considered_hung(self) -> None:
        self.start()
        self.join()
        self.watchdog.start()
        self.looks(20)
        self.assertEqual(len(self.machine.nodes), 1)

    def test_ood_stood_still(self) -> None:
        """After ood itself has stalled, workers get time to send a heartbeat."""
        self.start()
        sock = self.join()
        self.watchdog.start()
        self.live(sock)
        self.clock.advance(300)
        self.looks(1)
        self.live(sock)
        self.looks(2)
        self.assertEqual(len(self.machine.nodes), 1)

    def test_oversized_workers_are_replaced_one_after_the_other(self) -> None:
        """Workers that grow beyond maxMemoryRestart together are replaced one after the other."""
        before = self.start(3)
        self.converge(max_memory_restart=1 << 20)
        self.resources.usage = lambda _: ResourceUsage(memory_bytes=2 << 20)
        self.watchdog.start()
        for count in range(4, 7):
            self.looks(1)
            self.assertEqual(len(self.machine.nodes), count)
            self.machine.nodes[-1].listen()
            self.machine.pump()
            before[count - 4].exit()
        self.looks(2)
        self.assertEqual(len(self.machine.nodes), 6)
        replaced = [text for text in self.logs.texts if "replacing it" in text]
        self.assertEqual([text.split()[1] for text in replaced], ["0", "1", "2"])

    def test_leaking_worker_is_replaced_as_often_as_needed(self) -> None:
        """A worker that leaks quickly is replaced as often as needed, not just once a minute."""
        self.start()
        self.converge(max_memory_restart=1 << 20)
        sizes = iter(range(2 << 20, 1 << 30, 1 << 20))
        self.resources.usage = lambda _: ResourceUsage(memory_bytes=next(sizes))
        self.watchdog.start()
        for _ in range(2):
            self.looks(4)
            self.machine.nodes[-1].listen()
            self.machine.pump()
            self.machine.nodes[-2].exit()
        self.assertEqual(len(self.machine.nodes), 3)

    def test_cron_restart_uses_the_time_zone_of_the_app(self) -> None:
        four = (NIGHT + timedelta(seconds=30)).astimezone(ZoneInfo("Asia/Kathmandu"))
        moment = f"{four.minute} {four.hour} * * *"
        self.converge(cron_restart=moment, timezone="Asia/Kathmandu")
        self.machine.nodes[-1].listen()
        self.machine.pump()
        self.watchdog.start()
        self.looks(8)
        self.assertEqual(len(self.machine.nodes), 2)

    def test_cron_restart_waits_for_a_replacement_in_progress(self) -> None:
        """A cronRestart that is due while a worker is being replaced runs afterwards."""
        self.start(2)
        self.converge(max_memory_restart=1 << 20, cron_restart="0 4 * * *")
        self.watchdog.start()
        self.looks(5)
        self.resources.usage = lambda _: ResourceUsage(memory_bytes=2 << 20)
        self.looks(1)
        self.assertEqual(len(self.machine.nodes), 3)
        self.resources.usage = lambda _: ResourceUsage()
        for count in range(3, 6):
            self.assertEqual(len(self.machine.nodes), count)
            self.machine.nodes[-1].listen()
            self.machine.pump()
            self.looks(2)
        self.assertEqual(len(self.machine.nodes), 5)

    def test_workers_are_replaced_only_at_the_cron_restart_time(self) -> None:
        self.converge(cron_restart="0 4 * * *")
        self.machine.nodes[-1].listen()
        self.machine.pump()
        self.watchdog.start()
        self.looks(5)
        self.assertEqual(len(self.machine.nodes), 1)
        self.looks(3)
        self.assertEqual(len(self.machine.nodes), 2)
        self.machine.nodes[-1].exit(1)
        self.assertIn("cronRestart: app: worker 0", self.logs.texts[-1])
        self.looks(20)
        self.assertEqual(len(self.machine.nodes), 2)
