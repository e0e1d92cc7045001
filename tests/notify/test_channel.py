"""Delivery to a target: retries, the bounded queue, and shutdown."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.internet.testing import MemoryReactorClock, StringTransport
from twisted.logger import formatEvent, globalLogPublisher
from twisted.trial.unittest import SynchronousTestCase

from ood.common.background import Background
from ood.events.bus import EventBus
from ood.model.document import Document, Settings
from ood.model.monitoring.notify import NotifyTarget
from ood.notify.channel import KEPT_FOR, LOG_AGAIN_SECONDS, QUEUE_MAX, RETRY_SECONDS, ChannelQueue
from ood.notify.core.coalesce import WINDOW_SECONDS, Notification
from ood.notify.senders import POST_SECONDS, NotificationSender, SendError
from ood.notify.service import FINISH_SECONDS, Notifier, NotifierDependencies
from ood.system.command_result import CommandResult
from tests.notify.test_core import HOOK, event

TARGET = NotifyTarget(webhook=HOOK)
START = datetime(2026, 1, 1, tzinfo=timezone.utc)


class ChannelTests(SynchronousTestCase):
    """One target queue; the test completes each delivery attempt."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.background = Background()
        self.path = Path(self.mktemp())
        self.now = START
        self.tries: list[tuple[Notification, Deferred[None]]] = []
        self.channel = self.queue()
        self.addCleanup(lambda: self.assertEqual(self.clock.getDelayedCalls(), []))
        self.addCleanup(lambda: self.channel.discard())  # noqa: PLW0108 - tests replace it

    def queue(self) -> ChannelQueue:
        queue = ChannelQueue(
            TARGET,
            self.path,
            self.clock,
            self.background,
            send=self.send,
            explain=lambda batch: batch,
            now=lambda: self.now,
        )
        queue.start()
        return queue

    async def send(self, target: NotifyTarget, batch: Notification) -> None:
        answer: Deferred[None] = Deferred()
        self.tries.append((batch, answer))
        await answer

    def answer(self, error: SendError | None = None) -> None:
        _, last = self.tries[-1]
        if error is None:
            last.callback(None)
        else:
            last.errback(error)

    def watch_log(self) -> None:
        self.lines: list[str] = []

        def observe(entry: Any) -> None:
            self.lines.append(formatEvent(entry))

        globalLogPublisher.addObserver(observe)
        self.addCleanup(globalLogPublisher.removeObserver, observe)

    def test_message_is_retried_with_growing_delays_before_the_next_is_sent(self) -> None:
        self.watch_log()
        self.channel.take(event(1))
        self.channel.take(event(2, "errored"))
        for pause in RETRY_SECONDS:
            self.answer(SendError("no answer", retryable=True))
            self.clock.advance(pause - 0.1)
            count = len(self.tries)
            self.clock.advance(0.1)
            self.assertEqual(len(self.tries), count + 1)
        self.assertEqual({batch.event.kind for batch, _ in self.tries}, {"death"})
        self.answer()
        self.assertEqual(self.tries[-1][0].event.kind, "errored")
        self.answer()
        self.assertEqual(len(self.lines), 1)
        self.assertIn("no answer", self.lines[0])
        self.assertNotIn("verysecret", self.lines[0])

    def test_permanent_failure_is_not_retried(self) -> None:
        """A permanent failure is not retried, and its logging is rate-limited."""
        self.watch_log()
        for number in range(3):
            self.channel.take(event(number, app=str(number)))
            self.answer(SendError("status 404", retryable=False))
        self.assertEqual((len(self.tries), len(self.lines)), (3, 1))
        self.clock.advance(LOG_AGAIN_SECONDS)
        self.channel.take(event(9, app="9"))
        self.answer(SendError("status 404", retryable=False))
        self.assertEqual(len(self.lines), 2)

    def test_crash_loop_sends_only_two_messages(self) -> None:
        """A crash loop sends two messages: the first event at once, the rest after the window."""
        for number in range(50):
            self.channel.take(event(number))
        self.answer()
        self.assertEqual(len(self.tries), 1)
        self.clock.advance(WINDOW_SECONDS)
        self.assertEqual([batch.count for batch, _ in self.tries], [1, 49])
        self.answer()

    def test_queue_keeps_only_the_newest_messages_while_a_target_hangs(self) -> None:
        for number in range(60 + QUEUE_MAX):
            self.channel.take(event(number, app=str(number)))
            self.clock.advance(60)
        while not self.tries[-1][1].called:
            self.answer()
        sent = [int(batch.event.app) for batch, _ in self.tries]
        self.assertEqual(sent, [0, *range(60, 60 + QUEUE_MAX)])

    def test_messages_outlast_a_restart_in_their_order(self) -> None:
        for number in range(3):
            self.channel.take(event(number, app=str(number)))
        self.answer()
        self.background.stop()
        self.tries.clear()
        self.channel = self.queue()
        self.answer()
        self.answer()
        self.assertEqual([batch.event.app for batch, _ in self.tries], ["1", "2"])
        self.assertFalse(self.path.exists())

    def test_messages_are_retried_when_their_file_cannot_be_written(self) -> None:
        self.path = Path("/dev/null/outbox")
        self.channel = self.queue()
        self.channel.take(event(1))
        self.answer(SendError("no answer", retryable=True))
        self.clock.advance(RETRY_SECONDS[0])
        self.answer()
        self.assertEqual((len(self.tries), self.channel.outbox.waiting), (2, ()))

    def test_message_is_given_up_when_it_is_too_old(self) -> None:
        self.channel.take(event(1))
        self.answer(SendError("no answer", retryable=True))
        self.now += KEPT_FOR + timedelta(minutes=1)
        self.clock.advance(RETRY_SECONDS[0])
        self.assertEqual((len(self.tries), self.channel.outbox.waiting), (1, ()))

    def test_waiting_messages_get_one_last_attempt_at_shutdown(self) -> None:
        """At shutdown, messages awaiting their window or a retry get one last attempt."""
        self.channel.take(event(1))
        self.answer(SendError("no answer", retryable=True))
        self.channel.take(event(2))
        self.channel.take(event(3))
        done = self.channel.finish()
        self.assertEqual(len(self.tries), 2)
        self.answer()
        self.assertNoResult(done)
        self.answer(SendError("no answer", retryable=True))
        self.successResultOf(done)
        self.assertEqual([batch.count for batch in self.channel.outbox.waiting], [2])


class NotifierTests(SynchronousTestCase):
    """The notifier service, with fake HTTP and fake programs."""

    def setUp(self) -> None:
        self.clock, self.events = Clock(), EventBus()
        self.posts: list[tuple[str, bytes]] = []
        self.answers: list[Deferred[int]] = []
        self.programs: list[tuple[str, ...]] = []
        self.status = 0
        self.sender = NotificationSender(None, self.clock, self.run_program, "h", self.post)
        self.notifier = Notifier(
            Path(self.mktemp()),
            self.clock,
            self.events,
            self.sender,
            pace=self.clock,
            deps=NotifierDependencies(),
        )
        self.notifier.startService()
        self.addCleanup(lambda: self.assertEqual(self.clock.getDelayedCalls(), []))
        self.addCleanup(lambda: self.notifier.running and self.notifier.stopService())

    def post(self, url: str, body: bytes) -> Deferred[int]:
        self.posts.append((url, body))
        answer: Deferred[int] = Deferred()
        self.answers.append(answer)
        return answer

    async def run_program(self, argv, env, stdin, seconds) -> CommandResult:  # type: ignore[no-untyped-def]
        self.programs.append(argv)
        return CommandResult(status=self.status)

    def converge(self, *targets: NotifyTarget) -> None:
        self.notifier.converge(Document(settings=Settings(notify=targets)))

    def stop(self) -> None:
        self.successResultOf(self.notifier.stopService())

    def test_targets_come_and_go(self) -> None:
        """Only targets in the current configuration are notified."""
        run = NotifyTarget(command=("/bin/page",))
        self.converge(TARGET, run)
        self.events.publish("death", "x died", "x")
        self.answers[0].callback(200)
        self.assertEqual((len(self.posts), self.programs), (1, [("/bin/page",)]))
        self.assertEqual(self.posts[0][0], HOOK)
        self.converge(run)
        self.events.publish("errored", "x", "x")
        self.assertEqual((len(self.posts), len(self.programs)), (1, 2))
        self.stop()

    def test_only_5xx_and_429_responses_are_retryable(self) -> None:
        """5xx and 429 responses are retryable; other failures are not."""
        for status, retryable in ((500, True), (429, True), (404, False), (302, False)):
            sent = self.begin()
            self.answers[-1].callback(status)
            error = self.failureResultOf(sent, SendError).value
            self.assertEqual((error.retryable, str(status) in str(error)), (retryable, True))

    def begin(self) -> Deferred[None]:
        return Deferred.fromCoroutine(self.sender.send(TARGET, Notification(event())))

    def test_errors_hide_the_url(self) -> None:
        """Errors and timeouts are described without revealing the URL."""
        refused = ConnectionRefusedError(f"{HOOK} refused")
        for error, told in ((ValueError(HOOK), "ValueError"), (refused, "connection refused")):
            sent = self.begin()
            self.answers[-1].errback(error)
            self.assertEqual(str(self.failureResultOf(sent, SendError).value), told)
        sent = self.begin()
        self.clock.advance(POST_SECONDS)
        self.assertIn("no response within", str(self.failureResultOf(sent, SendError).value))

    def test_silent_server_is_reported_as_a_timeout(self) -> None:
        """A server that accepts the connection and never responds is reported as a timeout."""
        reactor = MemoryReactorClock()
        sender = NotificationSender(reactor, self.clock, self.run_program, "h")
        target = NotifyTarget(webhook="http://127.0.0.1:8000/hook")
        sent = Deferred.fromCoroutine(sender.send(target, Notification(event())))
        factory = reactor.tcpClients[0][2]
        factory.buildProtocol(None).makeConnection(transport := StringTransport())
        self.assertIn(b"POST /hook ", transport.value())
        self.clock.advance(POST_SECONDS)
        self.assertIn("no response within", str(self.failureResultOf(sent, SendError).value))

    def test_trial_notifies_every_target_and_reports_without_secrets(self) -> None:
        """A test notifies every target immediately and reports the results without secrets."""
        self.status = 1
        self.converge(TARGET, NotifyTarget(command=("/bin/page",), events=("errored",)))
        tested = self.notifier.test()
        self.answers[0].callback(204)
        results = self.successResultOf(tested)
        self.assertEqual([one.error for one in results], ["", "/bin/page exited with status 1"])
        self.assertNotIn("verysecret", results[0].target)
        self.stop()

    def test_shutdown_waits_for_pending_notifications_up_to_a_timeout(self) -> None:
        self.converge(TARGET)
        self.events.publish("death", "x died", "x")
        self.events.publish("death", "x died again", "x")
        stopped = self.notifier.stopService()
        self.answers[0].callback(200)
        self.assertNoResult(stopped)
        self.assertIn(b"died again", self.posts[1][1])
        self.clock.advance(FINISH_SECONDS)
        self.successResultOf(stopped)
        self.events.publish("death", "x", "x")
        self.assertEqual(len(self.posts), 2)
