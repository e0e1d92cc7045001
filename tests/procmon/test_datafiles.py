"""Apps that keep their data in files, on an in-memory machine."""

from __future__ import annotations

from pathlib import Path

from msgspec.structs import replace
from twisted.internet.defer import succeed

from ood.errors import WorkerError
from ood.model.data.persistent_files import Storage
from ood.procmon.app import NodeApp
from ood.procmon.core.scaling import SAMPLE_SECONDS
from ood.procmon.rolling.overlap import HOLD_SECONDS
from ood.procmon.scaler import Autoscaler
from tests.procmon.machine import Node
from tests.procmon.test_rolling import RollTestCase

STORE = "store db.json\nrewrote db.json"
OLD, NEW = "20260102-030405-1a2b", "20260103-030405-1a2b"
MAY_SAVE = ("loaded db.json", "traps")


class DataFileTests(RollTestCase):
    def running(self, *report: str) -> Node:
        (node,) = self.start()
        node.report(*report)
        return node

    def candidate(self, *report: str) -> Node:
        self.done = self.node_app.rolling_restart()
        self.machine.nodes[-1].report(*report)
        return self.listen()

    def leave(self, *nodes: Node) -> None:
        for node in nodes:
            node.exit()
        self.clock.pump([0.1] * 10)

    def serving(self) -> int | None:
        worker = self.node_app.slots[0].worker
        return None if worker is None else worker.pid

    def overlaps(self) -> bool:
        return self.node_app.overlaps(self.app)

    def assert_third_worker_follows(self, *nodes: Node) -> None:
        self.assertEqual((self.serving(), len(self.machine.nodes)), (None, 2))
        self.leave(*nodes)
        self.assertEqual(self.listen().pid, self.serving())
        self.pause()
        self.successResultOf(self.done)

    def test_store_stops_the_overlap_unless_the_setting_allows_it(self) -> None:
        self.running(STORE)
        self.assertFalse(self.overlaps())
        self.converge(overlap=True)
        self.assertEqual((self.overlaps(), self.node_app.store_evidence()), (True, ""))

    def without_database(self, *report: str) -> Node:
        self.context.find_storage = lambda _name, _app, workers: succeed(
            Storage(file=min(workers.written, default=""))
        )
        return self.running(*report)

    def test_files_without_a_database_stop_the_overlap_but_not_scaling(self) -> None:
        self.without_database("wrote notes/1")
        self.successResultOf(self.node_app.data_files.inspect(self.app))
        self.assertEqual((self.overlaps(), self.node_app.store_evidence()), (False, ""))
        self.converge(overlap=True)
        self.assertTrue(self.overlaps())
        self.converge(overlap=None, instances="1-2")
        self.assertTrue(self.overlaps())

    def test_first_record_during_the_overlap_discards_the_new_worker(self) -> None:
        old = self.without_database()
        self.done = self.node_app.rolling_restart()
        old.report("wrote notes/1")
        self.assert_third_worker_follows(old, self.listen())

    def test_requests_wait_for_a_worker_that_may_yet_create_its_data_file(self) -> None:
        self.without_database("missed db.json")
        self.candidate()
        self.assertIsNone(self.serving())

    def test_spare_does_not_take_over_after_a_first_record(self) -> None:
        self.converge(spare=1)
        old, spare = self.without_database(), self.listen()
        old.report("wrote notes/1")
        self.leave(old)
        self.assertNotEqual(self.serving(), spare.pid)

    def test_worker_that_reports_nothing_is_stopped_first(self) -> None:
        Path(self.running().env["OOD_FILES"]).unlink()
        self.assertEqual((self.overlaps(), self.node_app.store_evidence()), (False, ""))

    def test_evidence_outlasts_the_worker_and_the_service(self) -> None:
        self.leave(self.running(f"rewrote {self.home}/data/db\x1b.json"))
        again = NodeApp(self.context, "app", self.app, self.node_app.hosts)
        self.assertEqual(again.store_evidence(), "it loads and rewrites data/db.json")

    def test_first_write_during_the_overlap_discards_the_new_worker(self) -> None:
        old = self.running()
        self.done = self.node_app.rolling_restart()
        old.report(STORE)
        self.assert_third_worker_follows(old, self.listen())

    def test_new_worker_that_loads_what_the_old_one_wrote_is_discarded(self) -> None:
        old = self.running("wrote notes/1")
        self.assert_third_worker_follows(old, self.candidate("loaded notes/1"))

    def test_log_and_cache_that_both_workers_use_keep_the_overlap(self) -> None:
        self.running("wrote log", "edited cache/page", "store logs/.1f-audit.json")
        new = self.candidate("missed log", "wrote log", "loaded logs/.1f-audit.json")
        self.assertEqual(self.serving(), new.pid)

    def test_first_write_at_shutdown_discards_the_new_worker(self) -> None:
        old, new = self.running(*MAY_SAVE), self.candidate(*MAY_SAVE)
        old.report(STORE)
        self.leave(old)
        self.assert_third_worker_follows(new)

    def test_requests_wait_only_for_the_first_exit_that_saves_nothing(self) -> None:
        old, new = self.running(*MAY_SAVE), self.candidate(*MAY_SAVE)
        self.assertIsNone(self.serving())
        self.leave(old)
        self.assertEqual(self.serving(), new.pid)
        self.assertEqual(self.candidate().pid, self.serving())

    def test_requests_wait_for_a_slow_exit_of_a_worker_that_has_loaded_a_data_file(self) -> None:
        old, new = self.running(*MAY_SAVE), self.candidate(*MAY_SAVE)
        self.clock.advance(HOLD_SECONDS)
        self.assertIsNone(self.serving())
        old.report(STORE)
        self.leave(old)
        self.assert_third_worker_follows(new)

    def test_new_worker_is_replaced_if_a_slow_old_one_saves_after_the_switch(self) -> None:
        uses = ("loaded config.json", "traps")
        old, new = self.running(*uses), self.candidate(*uses)
        self.clock.advance(HOLD_SECONDS)
        self.assertEqual(self.serving(), new.pid)
        old.report("store config.json")
        self.leave(old)
        self.assert_third_worker_follows(new)

    def test_spare_does_not_take_over_with_outdated_data(self) -> None:
        self.converge(spare=1)
        old, spare = self.running(), self.listen()
        old.report(STORE)
        self.leave(old)
        self.assertNotEqual(self.serving(), spare.pid)

    def report(self, node: Node, *lines: str) -> None:
        node.report(*lines)
        self.node_app.check_data_files()

    def is_gated(self, node: Node) -> bool:
        return Path(f"{node.env['OOD_FILES']}.gate").exists()

    def test_first_rewrite_leaves_one_worker_and_a_problem_unless_overlap_is_true(self) -> None:
        writer, other = self.start(2)
        self.assertTrue(self.is_gated(writer))
        self.report(writer, STORE, "waits")
        self.assertEqual((self.node_app.wanted, self.serving()), (1, writer.pid))
        self.assertEqual((self.is_gated(writer), self.is_gated(other)), (False, True))
        (finding,) = self.node_app.status().remarks
        self.assertRegex(f"{finding.severity}: {finding.cause}", "problem: .*one worker.*db.json")
        self.converge(overlap=True)
        self.assertEqual((self.node_app.wanted, self.node_app.status().remarks), (2, ()))

    def test_first_worker_starts_anew_once_a_surplus_one_that_wrote_has_ended(self) -> None:
        outdated, writer = self.start(2)
        self.report(writer, STORE, "waits")
        self.done = self.node_app.settled()
        self.leave(outdated)
        self.assert_third_worker_follows(writer)

    def test_logs_caches_and_records_keep_their_workers(self) -> None:
        node, _ = self.start(2)
        self.report(node, "store visits.txt", "rewrote cache.json", "rewrote app.pid", "waits")
        self.report(node, "wrote orders/7.json", "edited orders/7.json")
        self.assertEqual((self.node_app.wanted, self.is_gated(node)), (2, False))

    def test_file_that_is_loaded_on_demand_leaves_one_worker(self) -> None:
        self.report(self.start(2)[0], "edited db.json")
        self.assertEqual(self.node_app.wanted, 1)

    def roll_back(self, *report: str) -> Node:
        """Begin to roll a worker of the new release back automatically."""
        self.converge(release=NEW)
        node = self.running(*report)
        self.node_app.doubted = NEW
        self.done = self.node_app.rolling_restart(replace(self.app, release=OLD))
        return node

    def assert_stays_on_the_new_release(self) -> None:
        self.listen()
        self.pause()
        self.assertIn(
            "rewritten db.json", self.failureResultOf(self.done, WorkerError).value.message
        )
        self.assertEqual([worker.settings.release for worker in self.node_app.workers], [NEW])

    def test_rewrite_in_the_last_request_ends_an_automatic_rollback(self) -> None:
        doubted, earlier = self.roll_back(), self.listen()
        self.assertIsNone(self.serving())
        doubted.report(f"rewrote /releases/{NEW}/db.json")
        self.leave(doubted, earlier)
        self.assert_stays_on_the_new_release()

    def test_rewrite_at_shutdown_ends_an_automatic_rollback(self) -> None:
        doubted = self.roll_back("store journal")
        doubted.report(f"rewrote /releases/{NEW}/db.json")
        self.leave(doubted)
        self.assert_stays_on_the_new_release()

    def test_uploads_and_logs_do_not_end_an_automatic_rollback(self) -> None:
        doubted, earlier = self.roll_back(), self.listen()
        doubted.report("wrote uploads/cat.png", "wrote app.log")
        self.leave(doubted)
        self.successResultOf(self.done)
        self.assertEqual(self.serving(), earlier.pid)

    def test_autoscaling_returns_to_one_worker(self) -> None:
        node = self.running()
        self.converge(instances="1-2")
        self.node_app.resize(2, "it is busy")
        node.report(STORE)
        scaler = Autoscaler(self.clock, lambda: [self.node_app], lambda: self.room)
        scaler.start()
        self.clock.pump([SAMPLE_SECONDS] * 3)
        scaler.stop()
        self.assertEqual(self.node_app.wanted, 1)

    def test_store_is_forgotten_once_a_later_release_has_run_without_it(self) -> None:
        node = self.running("loaded db.json", STORE)
        self.converge(release="20260102-030405-1a2b")
        for _ in range(2):
            self.assertFalse(self.overlaps())
            self.node_app.rolling_restart()
            self.leave(node)
            node = self.listen()
        self.assertTrue(self.overlaps())

    def test_scaling_down_waits_for_the_surplus_worker_that_holds_the_lock(self) -> None:
        self.converge(instances=2)
        surplus = self.listen()
        self.machine.nodes[0].exit(1)
        self.pause()
        self.converge(instances=1)
        settled = self.node_app.settled()
        self.machine.nodes[-1].exit(1)
        self.leave(surplus)
        self.listen()
        self.successResultOf(settled)
