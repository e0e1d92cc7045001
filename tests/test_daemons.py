"""Programs that outlive the service."""

from __future__ import annotations

import os
import signal
from pathlib import Path
from unittest.mock import patch

from twisted.internet import reactor
from twisted.internet.process import reapProcessHandlers, registerReapProcessHandler
from twisted.trial.unittest import TestCase

from ood.common.daemons import start_daemon


class RunningProcessTests(TestCase):
    def test_pid_of_an_ended_program_can_be_reused(self) -> None:
        """Twisted refuses to spawn a process whose pid it still has on record."""
        process = start_daemon(reactor, ["sleep", "600"], {"PATH": os.defpath}, Path("/"))
        os.kill(process.pid, signal.SIGKILL)
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        process.doRead()  # before the reactor handles SIGCHLD
        self.assertNotIn(process.pid, reapProcessHandlers)

    def test_program_that_exits_before_its_start_returns_is_seen_to_end(self):
        def register_late(pid, process) -> None:
            os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
            registerReapProcessHandler(pid, process)

        with patch("twisted.internet.process.registerReapProcessHandler", register_late):
            process = start_daemon(reactor, ["true"], {"PATH": os.defpath}, Path("/"))
        return process.ended().addCallback(lambda _: self.assertFalse(process.running))
