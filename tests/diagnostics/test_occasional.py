"""Freezes and descriptor leaks are told from ordinary life."""

from __future__ import annotations

from collections.abc import Callable

from twisted.trial.unittest import SynchronousTestCase

from ood.diagnostics.leaks.core.descriptors import DescriptorDetector
from ood.diagnostics.slowness.core.findings import Finding
from ood.diagnostics.slowness.core.freezes import Freeze, FreezeHistory, with_freezes


def freezes(paths: dict[int, str], now: float) -> Finding | None:
    history = FreezeHistory()
    history.add((Freeze(time, 4000, [("GET", path)]) for time, path in paths.items()), now)
    return history.finding(now, lambda _, path: path)


def suspects(paths: dict[int, str], now: float) -> tuple[str, ...] | None:
    finding = freezes(paths, now)
    return finding.suspects if finding else None


def first_alert(count: Callable[[int], int], *, are_visitors: bool = False) -> int | None:
    detector = DescriptorDetector()
    for now in range(0, 900, 15):
        detector.update(now, count(now), 20_000, now, count(now) if are_visitors else 0)
        if detector.is_urgent:
            return now
    return None


class FreezeTests(SynchronousTestCase):
    def test_only_a_route_in_most_freezes_is_named(self) -> None:
        self.assertEqual(suspects({0: "/a", 60: "/b", 120: "/a"}, 170), ("/a",))
        self.assertEqual(suspects({0: "/a", 60: "/b", 120: "/c"}, 170), ())

    def test_route_is_named_once_whichever_cause_a_trace_has_found(self) -> None:
        frozen = freezes(dict.fromkeys((0, 60, 120), "/a"), 170)
        for subject, suspect in (("/a", "/a"), ("load", "")):
            traced = Finding(subject, f"{subject} is slow.", (), (suspect,), needs_profile=True)
            (found,) = with_freezes([traced], frozen)
            text = " ".join(map(str, (found.summary, *found.evidence)))
            self.assertEqual((text.count("froze"), text.count("/a")), (1, 1), text)

    def test_one_pause_and_past_freezes_are_no_finding(self) -> None:
        self.assertIsNone(suspects(dict.fromkeys((0, 1, 2), "/"), 5))
        self.assertIsNone(suspects(dict.fromkeys((0, 60, 120), "/"), 400))


class DescriptorTests(SynchronousTestCase):
    def test_leak_is_urgent_long_before_its_limit_and_at_it(self) -> None:
        self.assertEqual(first_alert(lambda now: 20 * now), 210)
        self.assertEqual(first_alert(lambda _: 20_000), 0)

    def test_visitors_and_a_pool_that_fills_are_no_leak(self) -> None:
        self.assertIsNone(first_alert(lambda now: 20 * now, are_visitors=True))
        self.assertIsNone(first_alert(lambda now: min(100 * now, 5000)))
