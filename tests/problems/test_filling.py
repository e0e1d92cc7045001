"""Who is blamed for a disk that is about to be full."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.problems.sources.core.filling import (
    SCALES,
    Blame,
    Gauge,
    Loss,
    Measurement,
    Room,
    Writer,
    is_runaway,
    may_restart,
    suspects,
)

MB = 1 << 20
WORKERS, COMMAND, NEIGHBOUR = Writer("shop", False), Writer("shop", True), Writer("blog", False)


def room(free: float, total: int = 600) -> Room:
    return Room(int(free * MB), total * MB, SCALES[0])


class RoomTests(SynchronousTestCase):
    def test_reserve_suits_small_and_large_disks(self) -> None:
        reserves = [room(0, total).reserve / MB for total in (600, 2000, 10_000, 500_000)]
        self.assertEqual(reserves, [60, 64, 250, 512])

    def test_roomy_disk_is_read_rarely(self) -> None:
        self.assertEqual(room(100_000, 500_000).check_seconds, 10)
        self.assertEqual(room(0, 0).check_seconds, 10)
        self.assertLess(room(500).check_seconds, 0.2)

    def test_app_restarts_with_room_and_later_each_time(self) -> None:
        self.assertTrue(may_restart((room(95),), 1, 31))
        self.assertFalse(may_restart((room(85),), 1, 9999))
        self.assertFalse(may_restart((room(500),), 2, 31))
        self.assertTrue(may_restart((room(500),), 99, 3600))


class GaugeTests(SynchronousTestCase):
    def losses(self, *readings: float, seconds: float = 0.02) -> list[Loss]:
        gauge = Gauge()
        found = (gauge.read(n * seconds, room(free)) for n, free in enumerate(readings))
        return [loss for loss in found if loss]

    def test_rewriting_a_large_file_is_one_loss_at_most(self) -> None:
        self.assertEqual(len(self.losses(*[70, 50] * 500)), 1)

    def test_burst_after_a_quiet_time_is_urgent(self) -> None:
        (loss,) = self.losses(*[100] * 1000, 80)
        self.assertTrue(loss.is_urgent)

    def test_slow_loss_is_not_urgent(self) -> None:
        losses = self.losses(*range(120, 50, -1), seconds=1)
        self.assertEqual([loss.is_urgent for loss in losses], [False] * 4)

    def test_freed_space_can_be_lost_again(self) -> None:
        self.assertEqual(len(self.losses(50, 500, 400)), 1)
        self.assertEqual(len(self.losses(50, *[100] * 300, 80)), 1)

    def test_only_writers_that_are_fast_enough_are_paused_and_commands_first(self) -> None:
        loss = Loss(20 * MB, 1000 * MB, room(100))
        written = {NEIGHBOUR: 1 * MB, WORKERS: 20 * MB, COMMAND: 60 * MB}
        self.assertEqual(suspects(loss, written, 0.02), [COMMAND, WORKERS])
        self.assertEqual(suspects(loss, written, 3600), [COMMAND])


class RunawayTests(SynchronousTestCase):
    def test_open_file_must_have_taken_a_reserve_and_still_explain_the_loss(self) -> None:
        loss = Loss(10 * MB, 1000 * MB, room(40))
        self.assertTrue(is_runaway(loss, [60 * MB, 10 * MB]))
        self.assertFalse(is_runaway(loss, [20 * MB, 10 * MB]))
        self.assertFalse(is_runaway(loss, [60 * MB, 1 * MB]))
        self.assertFalse(is_runaway(loss._replace(room=room(70)), [60 * MB, 10 * MB]))


class BlameTests(SynchronousTestCase):
    def blamed(
        self, *steps: tuple[float, float], writers: tuple[Writer, ...] = (WORKERS,), **facts: object
    ) -> list[tuple[float, Writer]]:
        """Return the verdicts for steps, each with the free space and the size of the shop."""
        blame, written = Blame(), dict.fromkeys((NEIGHBOUR, *writers), 1000 * MB)
        return [
            (free, writer)
            for free, size in steps
            for writer in blame.culprits(
                Measurement(room(free), {"shop": int(size * MB), "blog": MB}, written, **facts)
            )
        ]

    FILLING = (110, 0), (90, 20), (70, 40), (55, 55)

    def test_growing_app_is_blamed_only_within_the_reserve(self) -> None:
        self.assertEqual(self.blamed(*self.FILLING), [(55, WORKERS)])

    def test_command_goes_first_unless_a_pause_has_shown_the_workers_to_be_the_cause(self) -> None:
        both = WORKERS, COMMAND
        self.assertEqual(self.blamed(*self.FILLING, writers=both), [(55, COMMAND)])
        self.assertEqual(
            self.blamed(*self.FILLING, writers=both, proven={WORKERS}), [(55, WORKERS)]
        )

    def test_workers_are_not_blamed_for_commands_that_have_ended(self) -> None:
        self.assertEqual(self.blamed(*self.FILLING, finished={"shop"}), [(55, COMMAND)])

    def test_workers_that_wrote_nothing_are_not_blamed(self) -> None:
        self.assertEqual(self.blamed(*self.FILLING, writers=()), [])

    def test_app_is_not_blamed_for_the_growth_of_others(self) -> None:
        self.assertEqual(self.blamed((110, 0), (70, 3), (40, 6), (10, 9), (0, 10)), [])

    def test_app_that_has_stopped_growing_is_not_blamed(self) -> None:
        self.assertEqual(self.blamed((110, 0), (90, 20), (65, 45), (50, 45)), [])

    def test_one_upload_or_a_small_writer_on_a_low_disk_is_not_blamed(self) -> None:
        self.assertEqual(self.blamed((50, 0), (25, 25)), [])
        self.assertEqual(self.blamed((8, 0), (6, 2), (4, 4), (2, 6)), [])

    def test_measurement_without_a_loss_changes_nothing(self) -> None:
        self.assertEqual(self.blamed((110, 0), (70, 40), (70, 40), (55, 55)), [(55, WORKERS)])

    def test_freed_space_is_taken_off(self) -> None:
        self.assertEqual(self.blamed((110, 0), (70, 40), (65, 0), (55, 5), (45, 10)), [])
