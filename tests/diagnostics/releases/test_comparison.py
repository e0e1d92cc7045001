"""Verdicts on simulated traffic. Each seed is one update."""

from collections import defaultdict
from random import Random

from twisted.trial.unittest import SynchronousTestCase

from ood.diagnostics.releases.core.comparison import ReleaseComparison, merge_routes
from ood.diagnostics.releases.core.findings import closing_verdict, evidence_objection
from ood.model.monitoring.diagnostics import RouteStats

CHECKOUT, FLAKY, POLL = "POST /checkout/:id", "GET /weather", "GET /socket.io"
ROUTES = {
    "GET /": (0.005, 20),
    "POST /login": (0.02, 250),
    CHECKOUT: (0.002, 40),
    FLAKY: (0.2, 100),
    POLL: (0, 25_000),
}
"""Each route's share of errors, and its median in milliseconds."""
SCANNER, FUZZER = range(-8, 0), 1000
STEP_SECONDS = 10


class SimulatedRelease:
    """A release with background errors, a cold start, a brief outage, scanners and a fuzzer."""

    def __init__(self, random, rate, routes=ROUTES, *, clients=200, is_rough=False):
        self.random, self.rate, self.routes, self.clients = random, rate, routes, clients
        self.is_rough, self.outage = is_rough, random.randrange(120, 280)
        self.durations, self.failed = defaultdict(list), defaultdict(list)

    def serve(self, now):
        random = self.random
        for route in random.choices([*self.routes], k=round(self.rate * STEP_SECONDS)):
            share, ms = self.routes[route]
            if self.is_rough and (now <= 20 or 0 <= now - self.outage < 20):
                share = 0.7
            ms *= random.lognormvariate(0, 0.5) * (30 if self.is_rough and now <= 50 else 1)
            self.add(route, ms, random.randrange(self.clients), fails=random.random() < share)
        for client in SCANNER:
            self.add("GET /api/:name", 1, client, fails=self.is_rough)
            self.add("GET /search", 9, client + 100, fails=False)
            self.add("GET /search", 1, FUZZER, fails=self.is_rough and now < 100)

    def add(self, route, ms, client, *, fails):
        self.durations[route].append(ms)
        self.failed[route] += [client] * fails

    def stats(self):
        for durations in self.durations.values():
            durations.sort()
        return merge_routes(
            RouteStats(
                route=route,
                requests=len(durations),
                errors=len(self.failed[route]),
                failed_clients=len({*self.failed[route]}),
                failed_scanners=len({*self.failed[route]} & {*SCANNER}),
                seconds=sum(durations) / 1000,
                p50_ms=durations[len(durations) // 2],
                p95_ms=durations[len(durations) * 95 // 100],
            )
            for route, durations in self.durations.items()
        )


def update(seed, rate, changes=None, **options):
    """Return the first regression and its time, or None and the closing verdict."""
    random, comparison = Random(seed), ReleaseComparison()
    times = range(STEP_SECONDS, 301, STEP_SECONDS)
    old = SimulatedRelease(random, rate)
    new = SimulatedRelease(random, rate, ROUTES | (changes or {}), **options)
    for now in times:
        old.serve(now)
    before = old.stats()
    for now in times:
        new.serve(now)
        if found := comparison.update(now, before, new.stats()):
            return found[0], now
    return next(iter(comparison.unconfirmed()), None), closing_verdict([comparison])


class SimulationTests(SynchronousTestCase):
    def test_twenty_good_updates_have_no_regression_at_any_rate(self):
        for rate in (0.2, 1, 5):
            for seed in range(20):
                self.assertIsNone(update(seed, rate, is_rough=True)[0], (rate, seed))

    def test_background_errors_pass(self):
        for seed in range(5):
            self.assertEqual(update(seed, 2)[1].state, "passed")

    def test_broken_route_justifies_a_rollback_within_two_minutes(self):
        for seed in range(10):
            regression, seconds = update(seed, 2, {CHECKOUT: (1, 5)})
            self.assertEqual(regression.after.route, CHECKOUT)
            self.assertEqual(evidence_objection(regression), "")
            self.assertLessEqual(seconds, 120)

    def test_route_that_fails_for_every_third_request_has_regressed(self):
        self.assertEqual(update(1, 5, {CHECKOUT: (0.33, 40)})[0].symptom, "errors")

    def test_single_client_justifies_no_rollback(self):
        regression, _ = update(1, 2, {CHECKOUT: (1, 5)}, clients=1)
        self.assertIn("clients", evidence_objection(regression))

    def test_route_that_failed_before_justifies_no_rollback(self):
        self.assertIn("previous release", evidence_objection(update(1, 2, {FLAKY: (1, 5)})[0]))

    def test_slow_route_justifies_no_rollback(self):
        self.assertIn("only for errors", evidence_objection(update(1, 2, {CHECKOUT: (0, 900)})[0]))

    def test_new_route_that_fails_does_not_pass(self):
        _, verdict = update(1, 2, {"GET /coupons": (1, 5)})
        self.assertEqual(verdict.state, "inconclusive")
        self.assertIn("GET /coupons", verdict.summary)

    def test_route_that_has_become_as_slow_as_a_long_poll_does_not_pass(self):
        self.assertEqual(update(1, 2, {CHECKOUT: (0, 30_000)})[1].state, "inconclusive")

    def test_slow_route_never_passes(self):
        def routes(count, ms, p95_ms):
            stats = RouteStats(
                route=CHECKOUT, requests=count, seconds=count * ms / 1000, p50_ms=ms, p95_ms=p95_ms
            )
            return {CHECKOUT: stats}

        for total, is_busy, p95_ms in ((1, False, 50), (45, False, 4000), (600, True, 50)):
            comparison = ReleaseComparison()
            comparison.update(
                300, routes(500, 50, p95_ms), routes(total, 8000, 8000), is_server_busy=is_busy
            )
            verdict = closing_verdict([comparison])
            self.assertEqual(verdict.state, "inconclusive")
            self.assertIn(f"{CHECKOUT} takes 8,000 ms (before: 50 ms)", verdict.summary)

    def test_route_whose_clients_now_give_up_has_regressed(self):
        comparison, found = ReleaseComparison(), []
        before = merge_routes([RouteStats(route=CHECKOUT, requests=50, p50_ms=3, p95_ms=9)])
        for n in range(0, 150, STEP_SECONDS):
            after = RouteStats(route=CHECKOUT, requests=n, abandoned=n, seconds=15 * n, p50_ms=15e3)
            found += comparison.update(n, before, {CHECKOUT: after})
        self.assertEqual({regression.symptom for regression in found}, {"slow"})

    def test_route_that_now_serves_nobody_does_not_pass_whoever_has_asked(self):
        before = {CHECKOUT: RouteStats(route=CHECKOUT, requests=50)}
        for counts in ({"client_errors": 60}, {"errors": 60}):
            comparison = ReleaseComparison()
            after = RouteStats(route=CHECKOUT, requests=60, **counts)
            comparison.update(0, before, {CHECKOUT: after})
            self.assertIn("didn't serve 60 of 60", closing_verdict([comparison]).summary)
