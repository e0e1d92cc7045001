"""Rolling restarts, with and without a candidate, on an in-memory machine."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from typing import Any

import msgspec
from twisted.internet.defer import Deferred

from ood.errors import WorkerError
from ood.procmon.rolling import proven_settings
from ood.procmon.rolling.proven_settings import FIRST_PROBATION_SECONDS
from tests.procmon.machine import ContainerTestCase, Node


class RollTestCase(ContainerTestCase):
    """Helpers for both kinds of rolling restart."""

    def listen(self) -> Node:
        """Make the newest process listen and pass its probation."""
        node = self.machine.nodes[-1]
        node.listen()
        self.machine.pump()
        self.clock.advance(FIRST_PROBATION_SECONDS)
        return node

    def pause(self) -> None:
        """Advance the clock until pending work has finished."""
        for _ in range(8):
            self.clock.advance(1)


class RollTests(RollTestCase):
    def test_one_after_the_other(self) -> None:
        """Each new worker is online before its old one drains, with at most one extra worker."""
        old = self.start(2)
        done = self.node_app.rolling_restart()
        for number in range(2):
            self.assertEqual(len(self.machine.nodes), 3 + number)
            self.assertEqual(self.states(), ["online", "online"])
            self.listen()
            self.assertNoResult(done)
            old[number].exit()
            self.clock.advance(1)
            self.clock.advance(1)
        self.successResultOf(done)
        self.assertEqual([slot.restarts for slot in self.container.slots.values()], [0, 0])

    def test_release_that_is_committed_during_a_restart_is_the_one_that_runs(self) -> None:
        [old] = self.start()
        self.node_app.rolling_restart()
        self.converge(release="20260102-030405-1a2b")
        for _ in range(2):
            new = self.machine.nodes[-1]
            self.listen()
            old.exit()
            self.clock.pump([1, 1])
            old = new
        self.assertEqual(self.container.slots[0].worker.settings.release, "20260102-030405-1a2b")

    def test_old_workers_are_untouched_if_the_new_one_dies(self) -> None:
        """If the new worker dies, the restart fails and the old workers are untouched."""
        self.start(2)
        before = [slot.worker for slot in self.container.slots.values()]
        done = self.node_app.rolling_restart()
        self.machine.nodes[-1].protocol.errReceived(b"broken\n")
        self.machine.nodes[-1].exit(1)
        error = self.failureResultOf(done, WorkerError).value
        self.assertIn("broken", error.log)
        self.clock.advance(60)
        self.assertEqual([slot.worker for slot in self.container.slots.values()], before)
        self.assertEqual(self.states(), ["online", "online"])
        self.assertEqual(len(self.machine.nodes), 3)

    def test_death_during_probation_fails_the_restart(self) -> None:
        """A new worker gets no requests during probation, and dying then fails the restart."""
        self.start()
        done = self.node_app.rolling_restart()
        fresh = self.machine.nodes[-1]
        fresh.listen()
        self.machine.pump()
        self.clock.advance(FIRST_PROBATION_SECONDS - 0.5)
        self.assertEqual(len(self.container.pool.accepting), 1)
        self.assertNoResult(done)
        fresh.exit(1)
        error = self.failureResultOf(done, WorkerError).value
        self.assertIn("exited with status 1 after 2.5 s", error.message)
        self.assertEqual((self.states(), len(self.machine.nodes)), (["online"], 2))

    def test_serves_when_settled(self) -> None:
        """A new worker serves before the old one drains; later ones must stay up for minUptime."""
        old = self.start(2)
        self.converge(min_uptime=2000)
        self.node_app.rolling_restart()
        self.listen()
        self.assertEqual(len(self.container.pool.accepting), 2)
        self.assertEqual([worker.state for worker in self.container.launcher.leaving], ["draining"])
        old[0].exit()
        self.clock.advance(1)
        self.machine.nodes[-1].listen()
        self.machine.pump()
        self.clock.advance(1.9)
        self.assertEqual(self.container.launcher.leaving, [])
        self.clock.advance(0.1)
        self.assertEqual(len(self.container.launcher.leaving), 1)

    def test_unchanged_settings_and_files_skip_probation(self) -> None:
        """New workers skip probation if the settings and files are unchanged and known to work."""
        self.start(2)
        self.clock.advance(FIRST_PROBATION_SECONDS)
        later = datetime.now(timezone.utc) + timedelta(hours=1)
        self.patch(proven_settings, "wall_time", lambda: later)
        self.node_app.rolling_restart()
        self.assertEqual(len(self.machine.nodes), 4)
        for node in self.machine.nodes[2:]:
            node.listen()
        self.machine.pump()
        self.assertEqual(len(self.container.launcher.leaving), 2)

    def test_workers_that_were_just_added_cause_no_probation(self) -> None:
        """One worker that has lasted proves the program for those that scaling has added."""
        self.start()
        self.clock.advance(FIRST_PROBATION_SECONDS)
        self.converge(instances=2)
        self.machine.nodes[1].listen()
        self.machine.pump()
        later = datetime.now(timezone.utc) + timedelta(hours=1)
        self.patch(proven_settings, "wall_time", lambda: later)
        self.node_app.rolling_restart()
        for node in self.machine.nodes[2:]:
            node.listen()
        self.machine.pump()
        self.assertEqual(len(self.container.launcher.leaving), 2)

    def test_second_restart_request_joins_the_one_in_progress(self) -> None:
        (old,) = self.start()
        done = [self.node_app.rolling_restart(), self.node_app.rolling_restart()]
        self.listen()
        old.exit()
        self.pause()
        for one in done:
            self.successResultOf(one)
        self.assertEqual(len(self.machine.nodes), 2)

    def test_settings_changed_meanwhile(self) -> None:
        """A request after a change does not join a restart with older settings."""
        (old,) = self.start()
        first = self.node_app.rolling_restart()
        self.converge(env={"RELEASE": "2"})
        second = self.node_app.rolling_restart()
        self.listen()
        old.exit()
        self.pause()
        self.successResultOf(first)
        self.assertNoResult(second)
        self.listen()
        self.pause()
        self.successResultOf(second)
        self.assertEqual(self.machine.nodes[-1].env["RELEASE"], "2")

    def test_stopping_the_app_fails_a_restart_in_progress(self) -> None:
        self.start()
        done = self.node_app.rolling_restart()
        self.converge(running=False)
        self.failureResultOf(done, WorkerError)

    def test_of_a_crashing_app(self) -> None:
        """An app in back-off is started at once."""
        self.converge()
        self.machine.nodes[-1].exit(1)
        done = self.node_app.rolling_restart()
        self.assertEqual(len(self.machine.nodes), 2)
        self.listen()
        self.successResultOf(done)


class CandidateTests(RollTestCase):
    """Rolling to settings that are not in the document yet."""

    def roll(self, **changes: Any) -> Deferred[None]:
        self.candidate = msgspec.structs.replace(self.app, **changes)
        return self.node_app.rolling_restart(self.candidate)

    def releases(self) -> list[str]:
        """Return the release marker of each slot's worker."""
        slots = self.container.slots.values()
        return [str(slot.worker and slot.worker.settings.env.get("R", "old")) for slot in slots]

    def test_all_workers_run_the_candidate_after_a_success(self) -> None:
        """After a success all workers run the candidate, and converging to it changes nothing."""
        old = self.start(2)
        done = self.roll(env={"R": "new"})
        for node in old:
            self.assertEqual(self.listen().env["R"], "new")
            self.assertNoResult(done)
            node.exit()
            self.pause()
        self.successResultOf(done)
        self.assertEqual(self.container.settings, self.candidate)
        self.converge(env={"R": "new"})
        self.pause()
        self.assertEqual((self.releases(), len(self.machine.nodes)), (["new", "new"], 4))
        self.assertFalse(any(worker.stale for worker in self.container.workers))

    def test_failure_half_way(self) -> None:
        """If the second new worker fails, the first slot is rolled back."""
        old = self.start(2)
        done = self.roll(env={"R": "new"})
        first = self.listen()
        old[0].exit()
        self.pause()
        self.machine.nodes[-1].protocol.errReceived(b"no second one\n")
        self.machine.nodes[-1].exit(1)
        self.assertNoResult(done)
        self.assertEqual((self.releases(), self.states()), (["new", "old"], ["online", "online"]))
        self.assertNotIn("R", self.listen().env)
        first.exit()
        self.pause()
        error = self.failureResultOf(done, WorkerError).value
        self.assertIn("no second one", error.log)
        self.assertEqual((self.releases(), self.states()), (["old", "old"], ["online", "online"]))
        self.assertEqual(self.container.settings, self.app)
        self.assertEqual(len(self.machine.nodes), 5)

    def test_way_back_blocked(self) -> None:
        """If the rollback fails too, the new worker serves; its successor gets old settings."""
        old = self.start(2)
        done = self.roll(env={"R": "new"})
        first = self.listen()
        old[0].exit()
        self.pause()
        self.machine.nodes[-1].exit(1)
        self.machine.nodes[-1].exit(1)
        self.failureResultOf(done, WorkerError)
        self.assertEqual((self.releases(), self.states()), (["new", "old"], ["online", "online"]))
        self.pause()
        first.exit(1)
        self.assertNotIn("R", self.listen().env)
        self.assertEqual(self.releases(), ["old", "old"])

    def test_old_one_crashes_meanwhile(self) -> None:
        """An old worker that crashes during the roll is replaced with the old settings."""
        old = self.start(2)
        done = self.roll(env={"R": "new"})
        fresh = self.machine.nodes[-1]
        self.clock.advance(5)
        old[1].exit(1)
        self.assertNotIn("R", self.listen().env)
        fresh.exit(1)
        self.failureResultOf(done, WorkerError)
        self.assertEqual((self.releases(), self.states()), (["old", "old"], ["online", "online"]))

    def test_not_online_slot(self) -> None:
        """A candidate repairs an app that does not come up; a bad one leaves it as it was."""
        self.converge()
        self.machine.nodes[-1].exit(1)
        bad = self.roll(env={"R": "bad"})
        self.machine.nodes[-1].exit(1)
        self.failureResultOf(bad, WorkerError)
        self.assertEqual(self.states(), ["waiting-restart"])
        good = self.roll(env={"R": "good"})
        self.listen()
        self.pause()
        self.successResultOf(good)
        self.assertEqual((self.releases(), self.states()), (["good"], ["online"]))
        self.assertEqual(len(self.machine.nodes), 3)

    def test_rollback_skips_probation(self) -> None:
        """A rollback skips probation, because it has to be fast."""
        (old,) = self.start()
        there = self.roll(env={"R": "new"})
        new = self.listen()
        old.exit()
        self.pause()
        self.successResultOf(there)
        back = self.node_app.rolling_restart(self.app)
        self.machine.nodes[-1].listen()
        self.machine.pump()
        self.assertEqual(self.releases(), ["old"])
        new.exit()
        self.clock.advance(0.1)
        self.successResultOf(back)

    def test_changes_made_during_the_roll_are_kept(self) -> None:
        """Other changes made during the roll are kept, and added instances are rolled too."""
        (old,) = self.start()
        done = self.roll(env={"R": "new"})
        self.converge(instances=2, kill_timeout=7)
        self.machine.nodes[-2].listen()
        self.listen()
        old.exit()
        self.pause()
        self.listen()
        self.machine.nodes[-2].exit()
        self.pause()
        self.successResultOf(done)
        self.assertEqual(self.releases(), ["new", "new"])
        self.assertEqual(
            (self.container.settings.instances, self.container.settings.kill_timeout),
            (2, 7),
        )

    def test_restart_during_it(self) -> None:
        """A plain restart joins a candidate that succeeds; another candidate waits its turn."""
        (old,) = self.start()
        first = self.roll(env={"R": "1"})
        joined, second = self.node_app.rolling_restart(), self.roll(env={"R": "2"})
        one = self.listen()
        old.exit()
        self.pause()
        self.successResultOf(first)
        self.successResultOf(joined)
        self.assertNoResult(second)
        self.listen()
        one.exit()
        self.pause()
        self.successResultOf(second)
        self.assertEqual(self.releases(), ["2"])

    def test_crash_keeps_settings(self) -> None:
        """Changed settings wait for a roll; a restart after a crash doesn't apply them."""
        (old,) = self.start()
        self.converge(env={"R": "new"})
        self.clock.advance(60)
        old.exit(None, 9)
        self.assertNotIn("R", self.listen().env)

    def test_changed_settings_repair(self) -> None:
        """A crash-looping worker gets the changed settings, since the old ones don't work."""
        (old,) = self.start()
        old.exit(1)
        self.converge(env={"R": "new"})
        self.clock.advance(1)
        self.assertEqual(self.listen().env["R"], "new")

    def test_stopped_while_queued(self) -> None:
        """A candidate that still waits for its turn fails with a stop: it was never tried."""
        self.start()
        first, second = self.node_app.rolling_restart(), self.roll(env={"R": "new"})
        self.converge(running=False)
        for done in (first, second):
            self.assertIn("stopped", self.failureResultOf(done, WorkerError).value.message)

    def finish(self) -> None:
        """Let new workers listen and old ones exit, until no restart is left."""
        while self.node_app.restarting:
            for worker in self.node_app.workers:
                node = next(node for node in self.machine.nodes if node.pid == worker.pid)
                if worker.state == "launching":
                    node.listen()
                elif worker.owner is None and not node.protocol.exited:
                    node.exit()
            self.machine.pump()
            self.clock.advance(1)

    def test_configured_and_restarted_meanwhile(self) -> None:
        """A restart that follows a candidate applies what was configured during its trial."""
        self.start()
        first = self.roll(release="2")
        self.converge(env={"R": "new"})
        second = self.node_app.rolling_restart()
        self.finish()
        self.successResultOf(first)
        self.successResultOf(second)
        self.assertEqual((self.releases(), self.container.settings.release), (["new"], "2"))

    def test_changed_while_queued(self) -> None:
        """A candidate doesn't undo what was changed while it waited for its turn."""
        self.start()
        self.roll(release="2")
        done = self.roll(env={"R": "new"})
        self.converge(instances=2)
        self.finish()
        self.successResultOf(done)
        self.assertEqual((self.releases(), self.container.settings.release), (["new"] * 2, "2"))

    def test_not_a_way_back(self) -> None:
        """A later restart that fails doesn't return to a candidate that has failed."""
        self.converge()
        self.machine.nodes[-1].exit(1)
        self.clock.advance(1)
        done = self.roll(env={"R": "bad"})
        self.machine.nodes[-1].listen()
        self.machine.pump()
        self.machine.nodes[-1].exit(1)
        self.clock.pump([1] * 3)
        self.failureResultOf(done, WorkerError)
        done = self.node_app.rolling_restart()
        self.machine.nodes[-1].listen()
        self.machine.pump()
        self.machine.nodes[-1].exit(1)
        self.finish()
        self.failureResultOf(done, WorkerError)
        self.assertEqual(self.releases(), ["old"])

    def test_candidate_fails_if_a_crash_loop_brings_old_settings_back(self) -> None:
        """A candidate fails if a crash loop brings the old settings back during its trial."""
        self.converge(min_uptime=100)
        self.machine.nodes[-1].exit(1)
        self.clock.advance(1)
        done = self.roll(env={"R": "new"})
        for uptime in (0.2, 0):  # the first death is no worse than those of the old workers
            self.machine.nodes[-1].listen()
            self.machine.pump()
            self.clock.advance(uptime)
            self.machine.nodes[-1].exit(1)
        self.clock.advance(0.2)
        self.finish()
        self.failureResultOf(done, WorkerError)
        self.assertEqual(self.releases(), ["old"])

    def test_scaled_at_the_end(self) -> None:
        """A worker that is added while the last old one drains gets the candidate, too."""
        self.start()
        done = self.roll(env={"R": "new"})
        self.listen()
        self.converge(instances=2)
        self.finish()
        self.successResultOf(done)
        self.assertEqual(self.releases(), ["new", "new"])
