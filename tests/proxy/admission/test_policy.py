"""The admission policy in seeded simulations. The apps serve 50 requests a second."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from tests.proxy.admission.simulation import Done, Page, Simulation, Visit, p95

CAPACITY = 50
LOOP, POOL = (1, 0.02), (5, 0.1)
SECONDS = 10


def browse(run: Simulation, page: Page, route: str = "/", rate: float = 4) -> list[Visit]:
    return run.stream(rate, SECONDS, lambda n: run.ask(page, f"{route} visitor {n}", route))


def crawl(run: Simulation, page: Page, times: int = 2, name: str = "") -> list[Visit]:
    """Flood from 100 addresses; without a name, the crawler poses as a browser."""
    return run.stream(
        times * CAPACITY, SECONDS, lambda n: run.ask(page, name or f"address {n % 100}", patience=5)
    )


def throughput(visits: list[Visit], since: float, until: float) -> float:
    return sum(since <= visit.answered < until for visit in visits) / (until - since)


def longest_wait(visits: list[Visit]) -> float:
    return max(visit.waited for visit in visits)


class FloodTests(SynchronousTestCase):
    def test_people_are_served_quickly_and_the_app_stays_busy(self) -> None:
        cases = (
            (LOOP, 2, 4, 0.268),
            (LOOP, 10, 1, 0.268),
            (POOL, 2, 1, 0.364),
            (POOL, 10, 2, 0.364),
        )
        for seed, (app, times, processes, goal) in enumerate(cases):
            run = Simulation(seed, processes)
            page = run.pool(*app)
            people, crawler = browse(run, page), crawl(run, page, times, "GPTBot")
            run.run(SECONDS)
            self.assertGreater(throughput(people + crawler, run.start, run.now), 0.9 * CAPACITY)
            run.run(6)
            self.assertLess(p95(people), goal, seed)
            self.assertTrue(any(visit.refused for visit in crawler))
            self.assertFalse(any(proxy.limit for proxy in run.proxies))

    def test_slow_crawler_is_limited_if_it_overloads_the_app(self) -> None:
        run = Simulation(0, 2)
        page = run.pool(1, 0.3, 0.2)
        run.stream(2 / 0.3, 60, lambda _: run.ask(page, "Bot", "/", 5))
        people = run.stream(0.5, 60, lambda number: run.ask(page, f"p{number}", "/", 5))
        run.run(66)
        self.assertLess(max(visit.seconds for visit in people), 5)

    def test_people_pass_a_crawler_that_poses_as_browsers(self) -> None:
        for seed, app in enumerate((LOOP, POOL)):
            run = Simulation(seed, 2)
            page = run.pool(*app)
            people, _ = browse(run, page), crawl(run, page, 4)
            run.run(SECONDS + 5)
            self.assertLess(max(visit.seconds for visit in people), 5)
            self.assertLess(p95(people[len(people) // 2 :]), 0.5)

    def test_people_pass_such_a_crawler_on_routes_that_share_a_bottleneck(self) -> None:
        run = Simulation(0, 2)
        page = run.pool(*LOOP)
        people = run.stream(8, SECONDS, lambda n: run.ask(page, f"visitor {n}", f"/{n % 8}"))
        run.stream(
            3 * CAPACITY, SECONDS, lambda n: run.ask(page, f"address {n % 100}", f"/{n % 8}", 5)
        )
        run.run(SECONDS + 5)
        self.assertLess(p95(people), 5)

    def test_cheap_route_does_not_wait_behind_an_expensive_one(self) -> None:
        run = Simulation(1)
        page = run.pool(*POOL)
        run.stream(2 * CAPACITY, SECONDS, lambda n: run.ask(page, f"address {n}", patience=5))
        cheap = browse(run, run.delay(0.02), "/cheap")
        run.run(SECONDS + 1)
        self.assertTrue(run.proxies[0].is_overloaded)
        self.assertLess(p95(cheap[len(cheap) // 2 :]), 0.1)

    def test_modest_crawler_passes_a_greedy_one(self) -> None:
        run = Simulation(1)
        page = run.pool(*LOOP)
        crawl(run, page, name="GreedyBot")
        modest = run.stream(2, SECONDS, lambda _: run.ask(page, "ModestBot"))
        run.run(SECONDS + 1)
        self.assertLess(p95(modest), 0.3)

    def test_limit_follows_added_capacity(self) -> None:
        run = Simulation(1)
        pages = [run.pool(*POOL)]
        crawler = crawl(run, lambda done: pages[-1](done), 4, "GPTBot")  # noqa: PLW0108
        run.after(3, lambda: pages.append(run.pool(15, 0.1)))
        run.run(SECONDS)
        self.assertGreater(throughput(crawler, run.now - 4, run.now), 0.9 * 3 * CAPACITY)

    def test_long_polls_do_not_keep_the_places(self) -> None:
        run = Simulation(1)
        crawler = crawl(run, run.pool(*LOOP))
        run.run(3)
        polls = [run.ask(run.delay(60), f"poller {n}", "/poll") for n in range(200)]
        run.run(SECONDS - 3)
        self.assertLess(longest_wait(polls), 2)
        self.assertGreater(throughput(crawler, run.now - 4, run.now), 0.9 * CAPACITY)

    def test_app_that_calls_itself_keeps_working(self) -> None:
        for name in ("", "GPTBot"):
            run = Simulation(1)
            api = run.pool(*LOOP)

            def page(done: Done, run: Simulation = run, api: Page = api, name: str = name) -> None:
                run.ask(api, name or "the server", "/api", then=done)

            crawler = crawl(run, page, name=name)
            run.run(SECONDS)
            self.assertGreater(throughput(crawler, run.now - 5, run.now), 0.8 * CAPACITY, name)


class NoHarmTests(SynchronousTestCase):
    def test_long_polls_never_wait(self) -> None:
        run = Simulation(1)
        polls = browse(run, run.delay(20, spread=1), "/poll", rate=200)
        people = browse(run, run.pool(*LOOP))
        run.run(SECONDS)
        self.assertEqual(longest_wait(polls + people), 0)

    def test_slow_third_party_api_is_not_limited(self) -> None:
        for seed, spread in enumerate((0.02, 0.2, 0.5)):
            run = Simulation(seed)
            for seconds in (0.2, 2):
                people = browse(run, run.delay(seconds, spread), rate=50)
                run.run(SECONDS)
                self.assertEqual(longest_wait(people), 0)

    def test_limit_that_does_not_shorten_responses_goes(self) -> None:
        run = Simulation(1)
        run.proxies[0].backlog_found(run.now, 1, "/")
        people = browse(run, run.delay(1), rate=50)
        run.run(SECONDS)
        self.assertLess(longest_wait(people), 3.5)
        self.assertEqual(longest_wait(people[len(people) // 2 :]), 0)

    def test_crawler_that_the_app_can_handle_is_never_refused(self) -> None:
        run = Simulation(1)
        crawler = run.stream(30, SECONDS, lambda _: run.ask(run.delay(0.5, 0.2), "GPTBot"))
        run.run(SECONDS + 1)
        self.assertFalse(any(visit.refused for visit in crawler))
        self.assertLess(longest_wait(crawler[-30:]), 0.1)

    def test_polite_crawler_does_not_wait_for_a_page_that_is_merely_slow(self) -> None:
        run = Simulation(1, 2)
        crawler = run.stream(2, 60, lambda _: run.ask(run.delay(3, 0.1), "Bot"))
        run.run(70)
        self.assertEqual(longest_wait(crawler), 0)

    def test_varying_response_times_are_not_taken_for_overload(self) -> None:
        run = Simulation(4, 2)
        crawler = run.stream(30, 10, lambda _: run.ask(run.delay(0.3, 0.8), "Bot"))
        run.run(20)
        self.assertFalse(any(visit.refused for visit in crawler))

    def test_office_behind_one_address_never_waits(self) -> None:
        run = Simulation(1)
        page = run.pool(*LOOP)
        office = run.stream(0.7 * CAPACITY, SECONDS, lambda _: run.ask(page, "office"))
        run.run(SECONDS)
        self.assertEqual(longest_wait(office), 0)

    def test_batch_is_served_in_full_and_on_time(self) -> None:
        run = Simulation(1)
        page = run.pool(*POOL)
        batch = run.stream(500, 1, lambda _: run.ask(page, "importer"))
        run.run(500 / CAPACITY / 0.9)
        self.assertEqual(sum(visit.answered <= run.now for visit in batch), 500)

    def test_cold_start_refuses_nobody(self) -> None:
        run = Simulation(1)
        warm = run.pool(1, 0.005)

        def page(done: Done) -> None:
            run.after(max(0, run.start + 5 - run.now), lambda: warm(done))

        people = browse(run, page, rate=20)
        crawler = run.stream(5, SECONDS, lambda _: run.ask(page, "GPTBot"))
        run.run(SECONDS + 1)
        self.assertEqual(longest_wait(people), 0)
        self.assertFalse(any(visit.refused for visit in crawler))
