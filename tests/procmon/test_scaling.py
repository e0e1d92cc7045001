"""Scaling the number of workers by load."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.procmon.core.scaling import (
    CALM_SAMPLES,
    FULL_SAMPLES,
    MEMORY_SHARE,
    SCARCE_SAMPLES,
    AppLoad,
    ScalingDecision,
    ScalingPolicy,
)

MEBIBYTE = 1 << 20
PLENTY = 8 << 30


def load(
    name: str = "shop", workers: int = 1, *, busy: float, most: int = 8, waiting: int = 0
) -> AppLoad:
    """Return the load of an app whose event loops all have the utilization ``busy``."""
    size = 100 * MEBIBYTE
    return AppLoad(name, workers, 0, most, workers, busy * workers, waiting, size)


class ScalingTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.scaling = ScalingPolicy()

    def after(
        self, looks: int, *loads: AppLoad, cores: int = 8, free: int = PLENTY
    ) -> dict[str, int]:
        """Observe ``looks`` samples; return the last one's changes, which must be the first."""
        for _ in range(looks - 1):
            self.assertEqual(self.scaling.observe(loads, cores, free), [])
        return {one.name: one.workers for one in self.scaling.observe(loads, cores, free)}

    def test_workers_of_a_busy_app_are_doubled(self) -> None:
        """A busy app's workers are doubled after two samples, and again if they stay busy."""
        self.assertEqual(self.after(FULL_SAMPLES, load(busy=0.95)), {"shop": 2})
        self.assertEqual(self.after(FULL_SAMPLES, load(workers=2, busy=0.95)), {"shop": 4})
        self.assertEqual(self.after(CALM_SAMPLES, load(workers=4, busy=0.6)), {})

    def test_waiting_connections_scale_only_if_loops_are_the_bottleneck(self) -> None:
        """Waiting connections trigger scaling only if the event loops are the bottleneck."""
        self.assertEqual(self.after(FULL_SAMPLES, load(busy=0.6, waiting=9)), {"shop": 2})
        self.assertEqual(self.after(CALM_SAMPLES, load(busy=0.1, waiting=9)), {})

    def test_apps_share_the_free_cores_busiest_first(self) -> None:
        both = load("blog", busy=0.85), load("shop", busy=1.0)
        self.assertEqual(self.after(FULL_SAMPLES, *both, cores=3), {"shop": 2})
        self.scaling = ScalingPolicy()
        self.assertEqual(self.after(FULL_SAMPLES, *both, cores=4), {"shop": 2, "blog": 2})
        self.assertEqual(self.after(CALM_SAMPLES, *both, cores=2), {})
        self.assertEqual(self.after(CALM_SAMPLES, load(workers=2, busy=0.8), cores=2), {})

    def test_no_workers_are_added_when_memory_is_short(self) -> None:
        """When memory is short, no workers are added and idle ones are removed sooner."""
        idle = load("blog", workers=3, busy=0.01)
        loads = idle, load(busy=0.9)
        self.assertEqual(self.after(SCARCE_SAMPLES, *loads, free=0), {"blog": 2})

    def test_workers_are_removed_slowly_one_at_a_time(self) -> None:
        self.assertEqual(self.after(CALM_SAMPLES, load(workers=4, busy=0.1)), {"shop": 3})
        self.assertEqual(self.after(CALM_SAMPLES, load(workers=3, busy=0.1)), {"shop": 2})
        self.assertEqual(self.after(CALM_SAMPLES, load(workers=1, busy=0)), {})

    def test_tenfold_load_soon_has_enough_workers(self) -> None:
        """A load that grows tenfold within 10 s has enough workers 5 s later, and no backlog."""
        workers, backlog, seen = 1, 0.0, []
        for second in range(20):
            offered = 0.3 * (1 + 9 * min(second / 10, 1)) + backlog  # CPU seconds per second
            busy = min(offered, workers)
            backlog = offered - busy
            now = load(workers=workers, busy=busy / workers, waiting=round(backlog))
            for change in self.scaling.observe([now], 8, PLENTY):
                workers = change.workers
            seen.append((busy / now.workers, backlog))
        for utilization, left in seen[15:]:
            self.assertLess(utilization, 0.9)
            self.assertEqual(left, 0)

    @given(
        st.lists(
            st.tuples(st.integers(1, 4), st.floats(0, 1), st.integers(1, 9), st.integers(0, 5)),
            max_size=5,
        ),
        st.integers(1, 8),
        st.integers(0, 1024),
    )
    def test_no_app_exceeds_its_range_or_the_machine(
        self, apps: list[tuple[int, float, int, int]], cores: int, free_mebibytes: int
    ) -> None:
        """Under any load, no app exceeds its range, and all apps together fit on the machine."""
        scaling, free = ScalingPolicy(), free_mebibytes * MEBIBYTE
        loads = {
            str(number): load(
                str(number), workers, busy=busy, most=max(workers, most), waiting=wait
            )
            for number, (workers, busy, most, wait) in enumerate(apps)
        }
        changes: list[ScalingDecision] = []
        for _ in range(FULL_SAMPLES):
            changes = scaling.observe([*loads.values()], cores, free)
        more = sum(one.workers - loads[one.name].workers for one in changes)
        self.assertLessEqual(more * 100 * MEBIBYTE, free * MEMORY_SHARE)
        self.assertLess(more, max(cores - sum(one.busy for one in loads.values()), 0) + 1)
        for change in changes:
            self.assertLessEqual(change.workers, min(loads[change.name].most, cores))
