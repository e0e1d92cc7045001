"""Work that runs under a right, with real processes."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.trial.unittest import TestCase

from ood.cluster.locks import fence
from ood.cluster.locks.leased import LockManager
from ood.common.clock import MonotonicClock
from ood.common.locks import LockLostError, check_locks_held, hold_lock
from ood.system import accounts
from ood.system.command import ResolvedCommand
from ood.system.command_result import CommandResult
from ood.system.runner import Runner
from tests.support.cluster import SharedValues


class LockTests(TestCase):
    def setUp(self) -> None:
        clock = MonotonicClock(reactor)
        self.shared = SharedValues()
        self.locks = LockManager(reactor, clock, self.shared, Path(self.mktemp()).absolute())
        self.runner = Runner(reactor, clock)

    async def shell(self, script: str) -> CommandResult:
        """Run a command that loses the right as soon as it writes a line."""
        command = ResolvedCommand(("sh", "-c", script), "/", accounts.find_account(None, None))
        return await self.runner.run(
            command, os.environ, seconds=3600, on_line=lambda _: self.shared.lose("task")
        )

    async def test_lost_lock_ends_its_command_and_refuses_commits_but_not_cleanup(self) -> None:
        with hold_lock(await self.locks.acquire("task")):
            check_locks_held()
            running = Deferred.fromCoroutine(self.shell("echo begun; exec sleep 3600"))
            await self.assertFailure(running, LockLostError)
            self.assertRaises(LockLostError, check_locks_held)
            self.assertEqual((await self.shell("true")).fault, "")
        check_locks_held()

    async def test_background_work_outlives_the_lock_under_which_it_began(self) -> None:
        later: Deferred[None] = Deferred()

        async def work() -> None:
            await later
            check_locks_held()

        with hold_lock(await self.locks.acquire("task")):
            working = Deferred.fromCoroutine(work())
        later.callback(None)
        await working

    def test_fence_kills_a_session_and_its_detached_children_at_the_deadline(self) -> None:
        script = "setsid sh -c 'echo begun; exec sleep 3600' & wait"
        command = subprocess.Popen(
            ["sh", "-c", script], stdout=subprocess.PIPE, start_new_session=True
        )
        assert command.stdout is not None
        command.stdout.readline()
        deadline = Path(self.mktemp())
        deadline.touch()
        arguments = [sys.executable, "-I", "-S", fence.__file__, str(deadline), str(command.pid)]
        subprocess.run(arguments, check=True)
        self.assertIsNone(command.poll())
        os.utime(deadline, (0, 0))
        command.communicate()  # until the child has closed its output, too
        self.assertEqual(command.returncode, -signal.SIGKILL)
