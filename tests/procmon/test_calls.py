"""Requests to the preload module."""

from __future__ import annotations

import json

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.diagnostics.slowness.core.messages import Stop
from ood.procmon.core.join import ReplyPiece
from ood.procmon.endpoints.calls import NoReplyError, PreloadCalls


class CallTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.calls = PreloadCalls(self.clock, self.send)
        self.reply = Deferred.fromCoroutine(self.calls.call(Stop(), seconds=5, bytes_max=4))

    def send(self, message: bytes) -> bool:
        self.number: int = json.loads(message)["id"]
        return True

    def test_pieces_are_joined_and_unrequested_ones_ignored(self) -> None:
        self.calls.received(ReplyPiece(self.number, b"nu", more=True))
        self.calls.received(ReplyPiece(self.number + 1, b"x"))
        self.calls.received(ReplyPiece(self.number, b"ll"))
        self.clock.advance(0)
        self.assertEqual(self.successResultOf(self.reply), b"null")
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_a_reply_that_is_too_long_fails(self) -> None:
        self.calls.received(ReplyPiece(self.number, b"12345", more=True))
        self.failureResultOf(self.reply, NoReplyError)

    def test_a_silent_process_times_out(self) -> None:
        self.clock.advance(5)
        self.failureResultOf(self.reply, NoReplyError)

    def test_a_call_fails_when_the_process_exits(self) -> None:
        self.calls.close()
        self.clock.advance(0)
        self.failureResultOf(self.reply, NoReplyError)
