"""When apps are traced, and what their traces are taken to mean."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.diagnostics.locations import ResolvedFrame
from ood.diagnostics.queries.core.summary import Execution, ObservedQuery
from ood.diagnostics.slowness.core.calltree import CallTree, hot_functions
from ood.diagnostics.slowness.core.findings import Finding, explain
from ood.diagnostics.slowness.core.ledger import UNSEEN_SECONDS, FindingLedger
from ood.diagnostics.slowness.core.messages import (
    CallFrame,
    ProfileNode,
    Recording,
    RequestTrace,
    Stall,
    V8Profile,
    Wait,
)
from ood.diagnostics.slowness.core.observation import Contention, Observation, ProcessTrace
from ood.diagnostics.slowness.core.schedule import TraceSchedule, expects_stall
from ood.diagnostics.slowness.core.unanswered import unanswered_routes
from ood.model.monitoring.diagnostics import DiagnosisEvidence, RouteStats

ROUTE = "GET /a"
STATS = RouteStats(route=ROUTE, requests=10, seconds=10, p50_ms=1000, p95_ms=1000)
BUSY = Contention(running=2, queued=12)


def requests(count: int, *waits: Wait, **times: float) -> Recording:
    each = (RequestTrace(number, "GET", "/a", waits=waits, **times) for number in range(count))
    return Recording(20_000, busy_ms=count * times.get("cpu_ms", 0), requests=tuple(each))


def query(text: str, client_port: int, seconds: float = 1) -> ObservedQuery:
    runs = (Execution(5, seconds, True, client_port),)
    return ObservedQuery(5432, runs, DiagnosisEvidence(kind="query", text=text))


def shown(*recordings: Recording, **others: Any) -> str:
    processes = [ProcessTrace(recording) for recording in recordings]
    seen = Observation(20, [STATS], processes=processes, routes={("GET", "/a"): ROUTE}, **others)
    return "\n".join(
        text for one in explain(seen) for text in (one.summary, *(e.text for e in one.evidence))
    )


class FindingTests(SynchronousTestCase):
    def test_healthy_requests_are_no_finding_even_on_a_busy_server(self) -> None:
        healthy = {
            "long poll": requests(9, idle_ms=9000, delay_ms=400),
            "polls its database": requests(9, Wait("socket", "db", 1100, 1, count=90), idle_ms=9e3),
            "woken by a queue": requests(9, Wait("socket", "redis", 9000, 6379, shared=True)),
            "hashes in a thread": requests(30, Wait("thread", "SCRYPT", 600)),
            "calls a quick API": requests(500, Wait("http", "api", 150)),
        }
        for name, recording in healthy.items():
            self.assertEqual(shown(recording) + shown(recording, contention=BUSY), "", name)

    def test_a_route_that_is_only_delayed_is_no_finding(self) -> None:
        self.assertEqual(shown(requests(20, cpu_ms=2, delay_ms=900)), "")

    def test_brief_cpu_use_counts_only_if_it_is_frequent(self) -> None:
        self.assertEqual(shown(requests(5, cpu_ms=300)), "")
        self.assertIn("takes 300 ms, and delays all other", shown(requests(30, cpu_ms=300)))

    def test_a_route_gets_the_query_that_ran_on_its_connection(self) -> None:
        wait = Wait("socket", "db", 1000, 5432, spans=((41, 5000, 6000),))
        text = shown(requests(3, wait), queries=[query("other", 40), query("own", 41)])
        self.assertEqual(text.splitlines()[2:], ["own"])

    def test_full_pool_is_explained_only_by_a_stuck_query(self) -> None:
        recording = requests(9, Wait("pool", "pg-pool", 3000))
        self.assertIn("a locked row", shown(recording, queries=[query("A locked row", 1, 60)]))
        self.assertNotIn("query", shown(recording, queries=[query("A query", 1, 0.1)]))

    def test_queries_in_a_loop_are_counted(self) -> None:
        recording = requests(2, Wait("socket", "db", 250, 5432, count=400))
        text = shown(recording, databases={5432: "PostgreSQL"})
        self.assertIn("PostgreSQL, in 400 round trips per request", text)

    def test_evenly_spread_time_has_no_single_cause(self) -> None:
        recording = requests(3, Wait("http", "api", 400), Wait("files", "", 400), cpu_ms=400)
        self.assertIn("no single cause", shown(recording))

    def test_the_server_is_blamed_instead_of_the_code_that_it_holds_up(self) -> None:
        for reason, contention in {
            "CPUs are busy": BUSY,
            "cpuLimit": Contention(running=2, queued=12, throttled=11),
            "steal": Contention(running=2, stolen=12),
            "swapping": Contention(running=2, paging=12, faults=9000),
        }.items():
            text = shown(requests(14, cpu_ms=1000), contention=contention)
            self.assertIn(reason, text)
            self.assertNotIn(ROUTE, text)

    def test_background_work_counts_only_if_it_blocks_repeatedly(self) -> None:
        recording = Recording(20_000, stalls=(Stall(1, 1500),))
        self.assertEqual(shown(recording), "")
        self.assertIn("blocks the app for 1.5 s", shown(recording, stalling=True))

    def test_an_untraced_app_gets_only_queries_as_long_as_its_requests(self) -> None:
        self.assertEqual(shown(queries=[query("A query", 1, 0.01)]), "")
        self.assertIn("At the same time, a query", shown(queries=[query("A query", 1)]))


class CallTreeTests(SynchronousTestCase):
    def tree(self, *stack: CallFrame) -> CallTree:
        """Return a tree with one stack, whose nodes also claim the root as their child."""
        calls = enumerate((CallFrame("(root)"), *stack))
        nodes = tuple(ProfileNode(at, call, children=(at + 1, 0)) for at, call in calls)
        profile = V8Profile(nodes, 0, 1, samples=(len(stack), 99)).without_patterns()
        places = (node.call_frame.location for node in profile.nodes)
        frames = {place: ResolvedFrame(place, place.file == "app.js") for place in places}
        return CallTree(Recording(10), profile, frames)

    def test_time_in_a_package_is_credited_to_its_caller(self) -> None:
        library = (CallFrame(name, url="node_modules/bcryptjs/a.js") for name in ("hash", "round"))
        tree = self.tree(CallFrame("login", url="app.js"), *library)
        [hot] = hot_functions(tree.credits())
        self.assertEqual((hot.location.function, hot.callee), ("login", "hash of bcryptjs"))
        self.assertEqual([node.parent for node in tree.nodes()], [-1, 0, 1, 2])

    def test_the_text_of_a_regular_expression_is_dropped(self) -> None:
        self.assertNotIn("secret", repr(self.tree(CallFrame("RegExp: secret")).nodes()))


class ScheduleTests(SynchronousTestCase):
    def test_a_lasting_suspect_is_traced_ever_more_rarely_but_a_new_one_at_once(self) -> None:
        schedule, times = TraceSchedule(), []
        for now in range(0, 8000, 10):
            if schedule.is_due([ROUTE], now):
                schedule.traced([ROUTE], (), now)
                times.append(now)
        self.assertEqual(times, [0, 30, 120, 390, 1200, 3630, 7230])
        self.assertTrue(schedule.is_due([ROUTE, "GET /new"], 8000))

    def test_a_trace_waits_for_the_next_periodic_stall(self) -> None:
        self.assertEqual([expects_stall([0, 60], now) for now in (65, 110)], [False, True])


class LedgerTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.ledger = FindingLedger()
        self.ledger.add([Finding(ROUTE, f"{ROUTE} is slow.", (), (ROUTE,))], 0, "")

    def test_an_exhausted_pool_goes_with_its_workers(self) -> None:
        self.ledger.add([Finding("GET /db", "", (), ("GET /db",), has_lost_pool=True)], 1, "1")
        self.ledger.review(["GET /db"], [], 3, "3")
        self.assertEqual(self.ledger.drop_freed_pools(lambda since: since < "0"), [])
        self.assertEqual(self.ledger.drop_freed_pools(lambda since: since < "2"), ["GET /db"])

    def test_a_finding_outlasts_a_pause_in_traffic(self) -> None:
        self.assertEqual(self.ledger.review([], [], 900, ""), [])
        self.assertEqual(self.ledger.review([], [], UNSEEN_SECONDS + 1, ""), [ROUTE])

    def test_a_finding_goes_when_its_route_recovers_under_a_new_name(self) -> None:
        self.ledger.rename(lambda _: "GET /:name")
        self.ledger.review([], ["GET /:name"], 5, "")
        self.assertEqual(self.ledger.entries(), [])


class UnansweredTests(SynchronousTestCase):
    def test_only_a_route_that_answers_none_of_several_requests_is_reported(self) -> None:
        waiting = [(route, 2e5) for route in ("GET /job", *["GET /hang", "GET /poll"] * 3)]
        history = [
            RouteStats(route="GET /hang", requests=2, abandoned=2),
            RouteStats(route="GET /poll", requests=1),
        ]
        found = unanswered_routes(waiting, history)
        self.assertEqual([finding.route for finding in found], ["GET /hang"])
