"""Any machine's API reports on the whole cluster."""

from __future__ import annotations

from typing import Any

from treq.testing import StubTreq

from ood.cluster.features.view.fanout import BACKOFF_SECONDS, RECONNECT_SECONDS
from ood.model.death import DeathList, DeathReport
from ood.model.monitoring.actions import COMMAND, Actor
from ood.model.monitoring.diagnostics import AppDiagnostics
from ood.model.status import LogLine
from ood.traffic.routes.counts import Counts, bucket_of
from tests.cli.test_diagnostics import FAILING, FixedDiagnostics
from tests.support.seen import BASE, HEADERS, SeenCase, SeenMachine


def death(second: int) -> DeathReport:
    return DeathReport(
        time=f"2026-01-02T03:04:{second:02}.000Z", instance=0, pid=7, reason="exited"
    )


class StateTests(SeenCase):
    def there(self, machine: SeenMachine | None = None) -> dict[str, tuple[str, int, int]]:
        """Return the app's state on each machine, as reported by ``machine``."""
        machines = self.ask(machine or self.one, "/apps/shop")["machines"]
        return {one["name"]: (one["state"], one["online"], one["wanted"]) for one in machines}

    def test_app_status_is_aggregated_over_all_machines(self) -> None:
        """An app's status is aggregated over all machines, whichever one is asked."""
        for machine in (self.one, self.three):
            [app] = self.ask(machine, "/apps")["apps"]
            self.assertEqual((app["state"], app["wanted"], len(app["workers"])), ("online", 6, 6))
            self.assertEqual(
                [worker["machine"] for worker in app["workers"]].count("server2"), 2, machine.name
            )
        self.assertEqual(
            self.there(), dict.fromkeys(("server1", "server2", "server3"), ("online", 2, 2))
        )

    def test_trouble_names_the_machine_unless_all_have_it(self) -> None:
        self.two.controller.trouble = ("its port is taken",)
        self.assertEqual(
            self.ask(self.one, "/apps/shop")["trouble"], ["server2: its port is taken"]
        )
        for machine in (self.one, self.three):
            machine.controller.trouble = ("its port is taken",)
        self.assertEqual(self.ask(self.one, "/apps/shop")["trouble"], ["its port is taken"])

    def test_app_stopped_on_any_machine_is_not_reported_as_online(self) -> None:
        self.successResultOf(self.two.controller.stop("shop"))
        self.assertEqual(self.ask(self.one, "/apps/shop")["state"], "stopped")
        self.assertEqual(self.there()["server2"], ("stopped", 0, 0))

    def test_pinned_app_takes_its_state_from_its_machines_only(self) -> None:
        """An app pinned to some machines takes its state from those machines only."""
        for machine in self.cluster.machines:
            self.successResultOf(machine.controller.configure("shop", {"machines": ["server2"]}))
        for machine in (self.one, self.three):  # as on machines that don't run it
            self.successResultOf(machine.controller.stop("shop"))
        self.assertEqual(self.there(), {"server2": ("online", 2, 2)})
        self.assertEqual(self.ask(self.one, "/apps/shop")["state"], "online")
        self.cluster.members[0].away("server2")
        self.assertEqual(self.ask(self.one, "/apps/shop")["state"], "unknown")

    def test_hung_machine_is_skipped_until_the_backoff_ends(self) -> None:
        """A hung machine is marked as not answering and skipped until the backoff ends."""
        self.two.hangs = True
        asked = self.cluster.members[0].asked
        asked.clear()
        for _ in range(5):
            self.assertEqual(self.there()["server2"], ("unknown", 0, 0))
        self.assertEqual([name for name, _ in asked].count("server2"), 1)
        self.assertEqual([name for name, _ in asked].count("server3"), 5)
        answers = {one["name"]: one["answers"] for one in self.ask(self.one, "/apps")["machines"]}
        self.assertEqual(answers, {"server1": True, "server2": False, "server3": True})
        self.two.hangs = False
        self.cluster.clock.advance(BACKOFF_SECONDS)
        self.assertEqual(self.there()["server2"], ("online", 2, 2))

    def test_machine_that_is_considered_down_is_not_queried(self) -> None:
        self.cluster.members[0].away("server3")
        asked = self.cluster.members[0].asked
        asked.clear()
        self.assertEqual(self.there()["server3"], ("unknown", 0, 0))
        self.assertNotIn("server3", [name for name, _ in asked])

    def test_response_says_whether_the_cluster_has_a_majority(self) -> None:
        self.assertTrue(self.ask(self.one, "/apps")["majority"])
        self.cluster.shared.quorum = False
        self.assertFalse(self.ask(self.one, "/apps")["majority"])

    def test_app_is_not_found_only_if_this_machine_does_not_know_it(self) -> None:
        """An unknown app gets 404, but an app that only this machine knows so far is shown."""
        self.assertEqual(self.send(self.one, "/apps/none")[1].code, 404)
        self.add(self.one, "new")
        self.assertEqual(self.ask(self.one, "/apps/new")["wanted"], 2)

    def test_status_stream_covers_all_machines(self) -> None:
        """The status stream covers all machines and reports one that stops answering."""
        reader = self.read(self.one, "/events?kinds=status")
        self.assertIn('"wanted":6', reader.text())
        self.cluster.members[0].away("server3")
        self.cluster.clock.advance(1)
        change = reader.text().split("event: status")[-1]
        self.assertIn('"name":"server3","state":"unknown"', change)
        self.assertIn('"answers":false', change)

    def test_stream_lists_a_lone_machine_too(self) -> None:
        """The stream lists a lone machine too, since the web UI invites others from there."""
        for name in ("server2", "server3"):
            del self.cluster.members[0].machines[name]
        reader = self.read(self.one, "/events?kinds=status")
        self.assertIn('"machines":[{"name":"server1"', reader.text())


class MetricsTests(SeenCase):
    def test_metrics_cover_own_apps_and_the_health_of_the_cluster(self) -> None:
        """Metrics cover the machine's own apps and the health of the cluster."""
        self.cluster.members[0].away("server3")
        stub = StubTreq(self.one.api.root)
        sent = stub.get(f"{BASE}/metrics", headers=HEADERS)
        stub.flush()
        self.cluster.clock.advance(0)
        stub.flush()
        content = stub.text_content(self.successResultOf(sent))
        stub.flush()
        lines = self.successResultOf(content).splitlines()
        for expected in (
            'ood_app_workers_online{app="shop"} 2.0',
            "ood_cluster_machines 3.0",
            "ood_cluster_machines_answering 2.0",
            "ood_cluster_majority 1.0",
        ):
            self.assertIn(expected, lines)


class PastTests(SeenCase):
    """Deaths, history and events."""

    def test_deaths_from_all_machines_are_sorted_and_labelled(self) -> None:
        """Deaths from all machines are sorted by time and labelled with their machine."""
        self.one.controller.dead = DeathList(deaths=(death(5), death(1)))
        self.two.controller.dead = DeathList(deaths=(death(3),), pattern="all at noon")
        found = self.ask(self.three, "/apps/shop/deaths")
        machines = [one["machine"] for one in found["deaths"]]
        self.assertEqual(machines, ["server1", "server2", "server1"])
        self.assertEqual(found["pattern"], "server2: all at noon")

    def test_diagnosis_of_another_machine_is_shown(self) -> None:
        found = FixedDiagnostics(AppDiagnostics(diagnoses=(FAILING,)))
        self.patch(self.two.api.diagnostics_handlers, "_diagnostics", found)
        (diagnosis,) = self.ask(self.one, "/apps/shop/diagnostics")["diagnoses"]
        self.assertEqual(diagnosis["machine"], "server2")

    def test_request_rates_from_all_machines_are_summed_per_timestamp(self) -> None:
        self.one.history.requests = {60: 1.0, 120: 2.0}
        self.two.history.requests = {120: 5.0}
        points = self.ask(self.one, "/apps/shop/history?hours=1")["points"]
        told = [(one["time"], one["requestsPerSecond"], one["latencyP95Ms"]) for one in points]
        self.assertEqual(told, [(60, 1.0, 1.0), (120, 7.0, 5.0)])

    def test_percentiles_of_a_route_are_those_of_all_machines_requests(self) -> None:
        for machine, requests, ms in ((self.one, 90, 10), (self.two, 10, 600)):
            tables = machine.history.tables
            tables.routes["GET /"] = Counts(requests, durations={bucket_of(ms): requests})
            tables.clients["192.0.2.1"] = Counts(requests)
        traffic = self.ask(self.three, "/apps/shop/routes")
        [route], [client] = traffic["routes"], traffic["clients"]
        self.assertEqual((route["requests"], client["requests"], traffic["silent"]), (100, 100, []))
        self.assertEqual((round(route["p50Ms"]), round(route["p95Ms"], -2)), (10, 600))

    def test_totals_and_actions_cover_all_machines(self) -> None:
        self.one.history.requests, self.two.history.requests = {60: 1.0}, {60: 5.0}
        self.assertEqual(self.ask(self.three, "/apps/shop/traffic")["today"]["requests"], 6)
        [site] = self.ask(self.three, "/traffic")["apps"]
        self.assertEqual(site["week"]["requests"], 6)
        self.two.actions.begin("stop_app", "Stop shop", ["shop"], Actor(COMMAND, "ann"))
        [line] = self.ask(self.one, "/actions?app=shop")["actions"]
        self.assertEqual((line["machine"], line["by"]["name"]), ("server2", "ann"))

    def test_usage_covers_all_machines_or_names_those_that_are_missing(self) -> None:
        self.one.usage.traffic.of("shop").requests = 1
        self.two.usage.traffic.of("shop").requests = 5
        self.assertEqual([app["requests"] for app in self.ask(self.three, "/usage")["apps"]], [6])
        self.two.hangs = True
        report = self.ask(self.three, "/usage")
        self.assertEqual([app["requests"] for app in report["apps"]], [1])
        self.assertIn("don't answer: server2", report["notes"][-1])

    def test_event_appears_exactly_once_on_another_machine(self) -> None:
        reader = self.read(self.one, "/events?kinds=deploy")
        self.two.events.publish("deploy", "shop runs r1", "shop")
        self.one.events.publish("deploy", "shop runs r2", "shop")
        text = reader.text()
        self.assertEqual(text.count("shop runs r1"), 1)
        self.assertEqual(text.count("shop runs r2"), 1)
        self.assertIn('"machine":"server2"', text)

    def test_change_to_shared_state_is_reported_once(self) -> None:
        """A change to shared state is reported once, although every machine publishes it."""
        reader = self.read(self.one, "/events?kinds=configured")
        for machine in self.cluster.machines:
            machine.events.publish("configured", "shop was changed", "shop")
        text = reader.text()
        self.assertEqual(text.count("shop was changed"), 1)
        self.assertNotIn('"machine"', text)


class LogTests(SeenCase):
    def texts(self, lines: list[Any]) -> list[tuple[str, str]]:
        return [(line["machine"], line["text"]) for line in lines]

    def log(self, machine: SeenMachine, second: int, text: str) -> None:
        """Append a log line with the given timestamp on a machine."""
        lines = machine.controller.lines.setdefault("shop", [])
        time = f"2026-01-02T03:04:{second:02}.000Z"
        lines.append(LogLine(time=time, instance=0, stream="out", text=text))

    def test_tail_holds_the_most_recent_lines_across_all_machines(self) -> None:
        self.log(self.one, 1, "first")
        self.log(self.two, 2, "second")
        self.log(self.one, 3, "third")
        lines = self.ask(self.three, "/apps/shop/log?lines=2")["lines"]
        self.assertEqual(self.texts(lines), [("server2", "second"), ("server1", "third")])

    def test_following_yields_lines_from_all_machines_without_duplicates(self) -> None:
        for second, machine in enumerate(self.cluster.machines):
            self.log(machine, second, f"old {machine.name}")
        reader = self.read(self.one, "/apps/shop/log?follow=true&lines=2")
        expected = [("server2", "old server2"), ("server3", "old server3")]
        self.assertEqual(self.texts(reader.lines()), expected)
        for machine in self.cluster.machines:
            machine.controller.log("shop", "new")
        texts = self.texts(reader.lines())
        self.assertEqual(texts[:2], expected)
        self.assertEqual(sorted(texts[2:]), [(one.name, "new") for one in self.cluster.machines])

    def test_stopping_the_service_ends_all_log_and_event_streams(self) -> None:
        readers = [self.read(self.one, path) for path in ("/apps/shop/log?follow=true", "/events")]
        self.one.service.stopService()
        for reader in readers:
            reader.text()
            self.successResultOf(reader.done)
        self.assertEqual(self.one.controller.followers, 0)

    def test_machine_that_comes_back(self) -> None:
        """The log notes a machine that stops answering, and resumes its lines without a gap."""
        self.log(self.two, 1, "before")
        reader = self.read(self.one, "/apps/shop/log?follow=true")
        members = self.cluster.members[0]
        members.away("server2")
        self.log(self.two, 2, "meanwhile")
        self.cluster.clock.advance(RECONNECT_SECONDS)
        texts = self.texts(reader.lines())
        self.assertEqual(texts[0], ("server2", "before"))
        self.assertIn("server2 doesn't respond", texts[1][1])
        members.away()
        self.cluster.clock.advance(RECONNECT_SECONDS)
        self.assertEqual(self.texts(reader.lines())[2:], [("server2", "meanwhile")])
