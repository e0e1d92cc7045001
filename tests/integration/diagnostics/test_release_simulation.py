"""Hundreds of updates of a quiet site, with the real monitor and statistics on a fake clock.

``OOD_SIMULATION_SEED`` chooses other visitors, and prints the figures.
"""

import os
import sys
from collections import Counter
from random import Random

from tests.diagnostics.releases.test_watch import WatchCase

SEED = os.environ.get("OOD_SIMULATION_SEED")
HOUR, DAY = 3600, 86_400
PAGES = {"/": 45, "/product/{}": 25, "/pricing": 14, "/rates": 8, "/search": 5, "/contact": 3}
"""Each page's share of the views, in percent."""
VISIT_SECONDS, SCAN_SECONDS, RESTART_SECONDS = 240, HOUR, 8 * HOUR
"""Mean intervals."""
RELOAD_CHANCE, GLITCH_CHANCE = 0.3, 0.003


class SimulationTests(WatchCase):
    def updates(self):
        """Yield a page after each of 100 updates, each of a new site with half a day's past."""
        self.figures = Counter()
        for number in range(100):
            self.random = Random(f"{SEED or 1} {self._testMethodName} {number}")
            self.watcher.stopService()
            self.setUp()
            self.broken, self.outages, self.failed, self.worked = None, {}, 0, set()
            self.live(4 * HOUR)
            self.begin_outage("/rates", 600, HOUR)
            self.live(8 * HOUR)
            page, self.worked = self.random.choice(sorted(self.worked)), set()
            self.failed = 0
            self.deploy()
            yield page
        if SEED:
            sys.stderr.write(f"{sorted(self.figures.items())}\n")

    def begin_outage(self, page, *seconds):
        self.outages[page] = self.clock.seconds() + self.random.uniform(*seconds)

    def is_rolled_back(self):
        return self.app().release == self.good

    def live(self, seconds, until=lambda: False):
        events = (self.visit, self.scan, self.restart_service)
        rates = (1 / VISIT_SECONDS, 1 / SCAN_SECONDS, 1 / RESTART_SECONDS)
        end = self.clock.seconds() + seconds
        self.visit()
        while self.clock.seconds() < end and not until():
            self.wait(self.random.expovariate(sum(rates)))
            self.random.choices(events, rates)[0]()

    def wait(self, seconds):
        """Advance the clock; after a minute without requests, nothing is left to notice."""
        steps = [5] * min(int(seconds // 5), 12) if self.clock.getDelayedCalls() else []
        self.clock.pump([*steps, seconds - sum(steps)])

    def visit(self):
        random, client = self.random, self.random.randrange(300)
        for page in random.choices([*PAGES], [*PAGES.values()], k=random.choice((1, 1, 2, 3))):
            path = page.format(int(random.paretovariate(0.7)))
            while not self.view(page, path, client) and random.random() < RELOAD_CHANCE:
                self.wait(3)
            self.wait(random.uniform(5, 30))

    def view(self, page, path, client):
        is_broken = page == self.broken and not self.is_rolled_back()
        is_down = self.clock.seconds() < self.outages.get(page, 0)
        works = not (is_broken or is_down or self.random.random() < GLITCH_CHANCE)
        self.request(path, 200 if works else 500, client, ms=self.random.lognormvariate(4, 0.5))
        self.failed += is_broken or (is_down and self.is_rolled_back())
        if works:
            self.worked.add(page)
        return works

    def scan(self):
        """Probe from several addresses, also real routes with values that always fail."""
        probes = [("/.env", 404), ("/wp-login.php", 404), ("/backup", 404), ("/%c0", 500)]
        probes += [("/", 200), ("/product/-1", 500), ("/search", 500)]
        for client in self.random.sample(range(1000, 9000), self.random.randint(1, 3)):
            for path, status in self.random.sample(probes, self.random.randint(4, len(probes))):
                is_down = self.clock.seconds() < self.outages.get(path, 0)
                is_broken = path == self.broken and not self.is_rolled_back()
                self.request(path, 500 if is_broken or is_down else status, client)

    def test_broken_releases_are_taken_back_within_five_failed_requests(self):
        for page in self.updates():
            self.broken = page
            self.live(DAY, self.is_rolled_back)
            outcome = "in time" if self.failed <= 5 else f"late: {self.broken}"
            self.figures[outcome if self.is_rolled_back() else f"missed: {self.broken}"] += 1
        self.assertGreaterEqual(self.figures["in time"], 95, self.figures)

    def test_good_releases_stay_despite_outages_after_the_route_has_worked(self):
        for page in self.updates():
            self.live(DAY, lambda page=page: page in self.worked)
            self.begin_outage(page, 600, 4 * HOUR)
            self.live(DAY, lambda: not self.clock.getDelayedCalls())
            self.figures[
                "blamed"
                if self.verdict().state == "regressed" or self.is_rolled_back()
                else "stayed"
            ] += 1
        self.assertEqual(self.figures, {"stayed": 100})

    def test_verdict_is_withdrawn_if_an_earlier_outage_also_hits_the_old_release(self):
        for page in self.updates():
            self.begin_outage(page, 600, 4 * HOUR)
            self.live(self.outages[page] - self.clock.seconds())
            self.wait(60)
            if not self.is_rolled_back():
                self.figures["stayed"] += 1
            elif self.verdict().rollback == "none":
                self.figures["withdrawn"] += 1
            else:
                self.figures["upheld" if self.failed else "over before the next visitor"] += 1
        self.assertEqual(self.figures["upheld"], 0, self.figures)
