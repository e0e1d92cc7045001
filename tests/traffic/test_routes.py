"""Statistics by route: grouping, clients, releases, sampling and storage."""

from __future__ import annotations

import random
import tempfile
from collections.abc import Iterator
from itertools import islice, product
from pathlib import Path
from shutil import rmtree

from twisted.internet.defer import execute
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.model.apps.former_names import Rename
from ood.model.document import App, Document
from ood.model.monitoring.routes import RouteTraffic
from ood.traffic.history import TrafficHistory
from ood.traffic.routes.clients import crawler_name
from ood.traffic.routes.counts import LOCAL_REPLIES, PROBES, ROWS_KEPT
from ood.traffic.routes.grouping import NODES_MAX
from ood.traffic.routes.sampler import Sampler
from ood.traffic.routes.samples import LOCAL_REPLY, STORED, RequestSample
from ood.traffic.routes.segments import is_value
from ood.traffic.routes.statistics import RouteStatistics
from ood.traffic.traffic import Traffic

HOUR, DAY = 3600, 86_400
GOOGLEBOT = "Mozilla/5.0 (compatible; Googlebot/2.1; +http://www.google.com/bot.html)"
SHOP = Document(apps={"shop": App()})
OLD_WORKER, NEW_WORKER = 1, 2


def words(number: int) -> Iterator[str]:
    """Yield different words that look like names of routes."""
    return islice(map("".join, product(*["bdgklmnprs", "aeiou"] * 4)), number)


class RoutesCase(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.clock.advance(20_000 * DAY)
        self.start()

    def start(self) -> None:
        self.routes = RouteStatistics(self.clock, lambda _: ["opensesame"])
        self.routes.converge(SHOP)

    def get(
        self,
        path: str,
        status: int = 200,
        *,
        times: int = 1,
        ms: float = 1,
        client: str = "192.0.2.1",
        agent: str = "curl/8.0",
        backend: int = OLD_WORKER,
    ) -> None:
        sample = RequestSample("GET", path, status, ms, client, agent, 1, backend)
        self.routes.count("shop", [sample] * times, {OLD_WORKER: "old", NEW_WORKER: "new"})

    def recent(self) -> dict[str, int]:
        return {row.route[4:]: row.requests for row in self.routes.recent("shop", 60)}


class GroupingTests(RoutesCase):
    def test_values_are_told_from_words_by_their_form(self) -> None:
        values = (
            "7 2026-01-02 sku-12 ann@example.org 5f3a9c1d V1StGXR8_Z5jdHi6B xKqPzRtWvB ABCDEF "
            "123e4567-e89b-12d3-a456-426614174000 main.3fa9c1.js how-to-bake-bread caf%C3%A9"
        )
        names = (
            "users v2 v1.1 oauth2 2fa i18n socket.io _next add-to-cart getUserByID healthcheck "
            "post.byId favicon.ico .well-known Account"
        )
        self.assertEqual([text for text in values.split() if not is_value(text)], [])
        self.assertEqual([text for text in names.split() if is_value(text)], [])

    def test_many_words_in_one_position_merge_with_their_earlier_counts(self) -> None:
        for word in words(40):
            self.get(f"/blog/{word}/comments", times=6)
        self.assertEqual(self.recent(), {"/blog/:id/comments": 240})
        for path in ("/blog/unseen/comments?page=2", "/blog/:id/comments"):
            self.assertEqual(self.routes.route_of("shop", "GET", path), "GET /blog/:id/comments")

    def test_resources_of_a_large_api_stay_apart(self) -> None:
        for word in words(80):
            self.get(f"/api/v1/{word}/17")
        self.assertEqual(len(self.recent()), 80)

    def test_a_flood_of_urls_displaces_neither_old_routes_nor_new_ones(self) -> None:
        self.get("/about", times=2)
        self.get("/shop/cart", times=5)
        for number, word in enumerate(words(3000)):
            self.get(f"/{word}")
            self.get(f"/shop/{word}")
            if number > 1000 and number % 20 == 0:
                self.get("/shop/pay", 500)
        recent = self.recent()
        self.assertEqual({*recent}, {"/about", "/shop/cart", "/shop/pay", "/:id", "/shop/:id"})
        self.assertEqual((recent["/about"], recent["/shop/cart"]), (2, 5))

    def test_combinations_of_a_few_words_take_bounded_memory(self) -> None:
        self.get("/shop/cart", times=20)
        for parts in product(words(8), repeat=4):
            self.get("/" + "/".join(parts), times=3)
        app = self.routes.apps["shop"]
        self.assertLess(len([*app.tree.saved().walk()]), NODES_MAX + 10)
        self.assertLess(len(app.unsaved.routes), 2 * ROWS_KEPT)
        self.assertEqual(self.recent()["/shop/cart"], 20)

    def test_404s_count_only_for_routes_that_exist(self) -> None:
        self.get("/product/1")
        for path in ("/product/2", "/product", "/backup", "/wp-login.php"):
            self.get(path, 404)
        self.assertEqual(self.recent(), {"/product/:id": 2})

    def test_a_word_is_shown_once_it_recurs(self) -> None:
        self.get("/cart/add", times=2)
        self.assertEqual(self.recent(), {"/cart/:id": 2})
        self.get("/cart/add")
        self.assertEqual(self.recent(), {"/cart/add": 3})


class RecentTests(RoutesCase):
    def test_percentiles_are_within_three_percent(self) -> None:
        for ms in range(1, 1201):
            self.get("/", ms=ms)
        [row] = self.routes.recent("shop", 60)
        self.assertApproximates(row.p50_ms, 600, 18)
        self.assertApproximates(row.p95_ms, 1140, 34)

    def test_failed_clients_are_networks_and_not_crawlers(self) -> None:
        self.get("/", client="192.0.2.1")
        self.get("/.env", client="192.0.2.2")
        for client in ("192.0.2.1", "::ffff:192.0.2.1", "192.0.2.2", "2001:db8::1", "2001:db8::2"):
            self.get("/pay", 500, client=client)
        self.get("/pay", 500, client="192.0.2.3", agent=GOOGLEBOT)
        row = self.routes.recent("shop", 60)[0]
        clients = (row.failed_clients, row.failed_visitors, row.failed_scanners)
        self.assertEqual((row.errors, clients), (6, (3, 1, 1)))

    def test_a_series_of_errors_ends_after_many_successes(self) -> None:
        self.get("/pay", 500)
        self.get("/pay", times=10)
        self.assertTrue(self.routes.recent("shop", 60)[0].failing_since)
        self.get("/pay", times=50)
        self.assertFalse(self.routes.recent("shop", 60)[0].failing_since)

    def test_a_release_keeps_its_counts_through_quiet_hours(self) -> None:
        self.get("/pay", times=3)
        self.get("/pay", 500, backend=NEW_WORKER)
        self.assertEqual([row.requests for row in self.routes.recent("shop", 60, "new")], [1])
        self.clock.advance(DAY)
        self.assertEqual((self.recent(), self.routes.active_apps(60)), ({}, []))
        [row] = self.routes.of_release("shop", "old")
        self.assertEqual((row.requests, row.errors), (3, 0))

    def test_an_old_outage_leaves_the_counts_of_a_release(self) -> None:
        for status in (500, 200, 200):
            self.get("/pay", status, times=100)
            self.clock.advance(HOUR)
        self.assertEqual([row.errors for row in self.routes.of_release("shop", "old")], [0])

    def test_crawlers_have_names_but_browsers_and_libraries_do_not(self) -> None:
        browser = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 Chrome/126.0 Safari/537.36"
        agents = (GOOGLEBOT, "Mozilla/5.0 (compatible; AhrefsBot/7.0)", browser, "okhttp/4", "node")
        self.assertEqual([*map(crawler_name, agents)], ["Googlebot", "AhrefsBot", "", "", ""])


class SamplerTests(SynchronousTestCase):
    def test_heavy_traffic_is_estimated_while_rare_errors_stay_exact(self) -> None:
        self.addCleanup(random.setstate, random.getstate())
        random.seed(1)
        sampler = Sampler()
        weights = [sampler.weight(number / 10_000, 200, 0.001) for number in range(100_000)]
        self.assertEqual(weights[:2000], [1] * 2000)
        self.assertLess(sum(map(bool, weights)), 4500)
        self.assertApproximates(sum(weights), 100_000, 7000)
        self.assertEqual((sampler.weight(10, 500, 0.001), sampler.weight(10, 200, 1)), (1, 1))


class StorageTests(RoutesCase):
    def setUp(self) -> None:
        self.path = Path(tempfile.mkdtemp(prefix="ood-routes-")) / "history.sqlite"
        self.addCleanup(rmtree, self.path.parent)
        super().setUp()
        self.addCleanup(self.stop)

    def start(self) -> None:
        super().start()
        self.traffic = Traffic(self.clock)
        self.history = TrafficHistory(
            self.path,
            self.clock,
            self.traffic,
            lambda _: (0.0, 1),
            routes=self.routes,
            in_thread=execute,
            seconds=self.clock.seconds,
        )
        self.history.startService()

    def stop(self) -> bytes:
        self.successResultOf(self.history.stopService())
        return self.path.read_bytes() if self.path.exists() else b""

    def report(self, seconds: int = HOUR, app: str = "shop") -> RouteTraffic:
        return self.successResultOf(self.history.routes(app, seconds))

    def test_counts_routes_and_releases_survive_a_restart(self) -> None:
        for word in words(30):
            self.get(f"/blog/{word}", times=3, agent=GOOGLEBOT)
            self.clock.advance(60)
        self.stop()
        self.start()
        self.get("/blog/another", times=3)
        for seconds in (HOUR, DAY, 7 * DAY):
            report = self.report(seconds)
            rows = [(row.route, row.requests) for row in report.routes]
            self.assertEqual(rows, [("GET /blog/:id", 93)])
            self.assertEqual((report.clients[0].requests, report.crawlers[0].requests), (93, 90))
        self.assertEqual(self.report(60).requests, 6)
        self.assertEqual([row.requests for row in self.routes.of_release("shop", "old")], [93])

    def test_other_responses_are_listed_but_the_app_is_not_judged_by_them(self) -> None:
        self.get("/pay", 503, backend=LOCAL_REPLY)
        self.get("/logo.png", backend=STORED)
        self.get("/.env", 500)
        self.get("/health", 500, agent="ood")
        self.assertEqual(self.recent(), {})
        errors = {row.route: row.errors for row in self.report().routes}
        self.assertEqual(errors, {LOCAL_REPLIES: 0, "GET /logo.png": 0, PROBES: 1})

    def test_tokens_and_queries_are_not_stored(self) -> None:
        self.get("/share/sesame")
        for path in ("/reset/sesame", "/opensesame", "/?sesame", "/a;sesame", "/a/sesame4f9c1"):
            self.get(path, times=10)
        self.traffic.of("shop").count_notable(b"/failing/sesame4f9c1", 500, 1)
        self.clock.advance(60)
        stored = self.stop()
        self.assertTrue(b"/share/:id" in stored and b"/failing/:id" in stored)
        self.assertFalse(b"sesame" in stored)

    def test_addresses_are_erased_within_a_day(self) -> None:
        self.get("/")
        self.clock.pump([60, DAY - 120])
        report = self.report(2 * DAY)
        self.assertEqual((report.requests, report.clients), (1, ()))
        files = self.path.parent.iterdir()
        self.assertEqual([file for file in files if b"192.0.2.1" in file.read_bytes()], [])

    def test_a_new_app_inherits_nothing_from_a_deleted_one(self) -> None:
        self.get("/", times=5)
        self.clock.advance(60)
        self.routes.converge(Document())
        self.routes.converge(SHOP)
        self.get("/")
        self.assertEqual(self.report().requests, 1)
        self.clock.advance(60)
        self.assertEqual(self.report().requests, 1)

    def test_a_renamed_app_keeps_its_statistics(self) -> None:
        self.get("/", times=5)
        self.successResultOf(self.history.flush())
        self.routes.converge(Document(apps={"store": App()}))
        self.successResultOf(self.history.rename(Rename("shop", "store")))
        self.clock.advance(60)
        self.assertEqual((self.report().requests, self.report(app="store").requests), (0, 5))
        self.assertTrue(self.routes.of_release("store", "old"))
