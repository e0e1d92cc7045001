"""Live status: merging updates, advancing uptimes, and drawing the screens."""

from __future__ import annotations

import io
import os
import time
from types import SimpleNamespace
from typing import Any, cast

import msgspec
from hypothesis import given
from hypothesis import strategies as st
from rich.console import Console
from twisted.trial.unittest import SynchronousTestCase

from ood.api.status_changes import StatusTracker
from ood.api.types import LOG_STREAMS
from ood.cli.console.output import Output
from ood.cli.status.command import show_app_details
from ood.cli.status.describe import one_line_status, worker_lines
from ood.cli.status.live import LiveApps, apply_status_change, with_current_uptimes
from ood.cli.status.monit import MonitView
from ood.cli.status.problems import Findings
from ood.cli.status.screen import parse_keystrokes
from ood.cli.status.watch import draw_status
from ood.model.remarks import HELD
from ood.model.status import AppCertificate, AppStatus, UpstreamStatus, WorkerStatus
from tests.cli.support import CliCase, listed_advice

WORKERS = st.builds(
    WorkerStatus,
    instance=st.integers(0, 2),
    pid=st.one_of(st.none(), st.integers(1, 3)),
    state=st.sampled_from(["online", "launching"]),
    cpu_percent=st.sampled_from([0.0, 1.5]),
)


def app(name: str = "shop", *workers: WorkerStatus, **values: Any) -> AppStatus:
    """Return an app that is online."""
    known = {"state": "online", "running": True, "wanted": 1, "port": 1, "user": "www", **values}
    return AppStatus(name=name, workers=workers, **known)


def worker(instance: int = 0, **values: Any) -> WorkerStatus:
    return WorkerStatus(**{"instance": instance, "pid": 7, "state": "online", **values})


def plain(value: Any) -> Any:
    return msgspec.json.decode(msgspec.json.encode(value))


APPS = st.lists(
    st.builds(lambda name, workers: app(name, *workers), st.sampled_from("abc"), st.lists(WORKERS)),
    unique_by=lambda one: one.name,
)


class FollowTests(SynchronousTestCase):
    """Rebuilding the status from a stream of updates."""

    @given(st.lists(APPS, min_size=1, max_size=4))
    def test_client_state_equals_the_service_after_any_updates(
        self, states: list[list[AppStatus]]
    ) -> None:
        """After any sequence of updates, the client's state equals the service's."""
        snapshot = StatusTracker()
        snapshot.update(map(plain, states[0]))
        known = apply_status_change(
            {}, msgspec.json.decode(msgspec.json.encode(snapshot.full_state())), 0
        )
        for state in states[1:]:
            change = snapshot.update(map(plain, state))
            if change is not None:
                known = apply_status_change(
                    known, msgspec.json.decode(msgspec.json.encode(change)), 0
                )
        self.assertEqual(
            with_current_uptimes(known, 0), plain(sorted(states[-1], key=lambda one: one.name))
        )

    def test_time_goes_on(self) -> None:
        """Uptimes keep advancing between updates, except for workers without a process."""
        first = app("shop", worker(uptime_ms=500), worker(1, pid=None))
        known = apply_status_change(
            {}, {"full": True, "removed": [], "apps": {"shop": plain(first)}}, 10
        )
        change = {
            "full": False,
            "removed": [],
            "apps": {"shop": {"workers": {"0": {"requests": 3}}}},
        }
        known = apply_status_change(known, change, 11)
        [shown] = with_current_uptimes(known, 12.5)
        self.assertEqual([one["uptimeMs"] for one in shown["workers"]], [3000, 0])
        self.assertEqual(shown["workers"][0]["requests"], 3)


class AsWantedTests(CliCase):
    """Health and exit status of ``ood status``."""

    def test_started_app_is_healthy_only_if_online_without_problems(self) -> None:
        """A started app is healthy if it is online, has workers and reports no problem."""
        for status, expected in (
            (app("a", worker()), True),
            (app("a", worker(), state="launching"), False),
            (app("a", worker(), trouble=("port taken",)), False),
            (app("a", worker(), maintenance=True), True),
            (app("a"), False),
            (app("a", state="stopped", running=False), True),
            (app("a", worker(), state="stopping", running=False), True),
            (app("a", worker(), pending_restart=True), True),
            (app("a", worker(), certificate=AppCertificate(state="failed")), False),
            (app("a", worker(), certificate=AppCertificate(state="none")), True),
        ):
            self.assertEqual(not Findings().fails_unlisted(plain(status)), expected, status)

    def test_exit_status_is_3_if_any_app_has_a_problem(self) -> None:
        """The exit status is 3 if any listed app has a problem."""
        self.assertEqual(self.ood("status").status, 0)
        self.ood("start", "shop.example")
        self.assertEqual(self.ood("status").status, 0)
        self.controller.trouble = ("port 3001 is in use",)
        for line in ("status", "status shop.example", "status --json"):
            result = self.ood(*line.split())
            self.assertEqual((result.status, result.err), (3, ""))
            self.assertIn("port 3001 is in use", result.out)
        self.assertIn("3  there is a problem", self.ood("help", "status").out)

    def test_report_explains_why_an_app_has_no_certificate(self) -> None:
        for state, text in (
            ("terms", "the CA's terms must be accepted"),
            ("pending", "being requested"),
        ):
            out = io.StringIO()
            certificate = AppCertificate(state=state)
            show_app_details(Output(out, out), plain(app("a", worker(), certificate=certificate)))
            self.assertIn(
                f"https       no certificate yet: {text}", out.getvalue().replace("it is ", "")
            )

    def test_detailed_report_includes_traffic_and_certificate(self) -> None:
        """An app's detailed report includes its traffic and certificate."""
        certificate = AppCertificate(
            state="partial",
            names=("a.example",),
            not_after="2026-12-01T00:00:00Z",
            trouble=("b.example does not resolve",),
        )
        status = app("a", worker(), certificate=certificate, latency_p50_ms=1.2, loop_lag_ms=20.4)
        out = io.StringIO()
        show_app_details(Output(out, out), plain(status))
        Findings(advice=listed_advice(plain(status))).show(Output(out, out))
        for text in (
            "https       partial for a.example until 2026-12-01",
            "traffic     0.0 requests/s, 0.0 errors/s, p50 1.2 ms, lag 20 ms",
            "b.example does not resolve",
        ):
            self.assertIn(text, out.getvalue())

    def test_spare_is_not_counted_as_a_serving_worker(self) -> None:
        status = plain(app("shop", worker(), worker(1, reason="waits", reason_code=HELD)))
        self.assertEqual(one_line_status(status), "shop is online, 1 worker.")
        self.assertEqual(
            list(worker_lines(status, spares=True)),
            ["worker 1 is on standby: other workers serve the requests"],
        )

    def test_worker_that_waits_says_for_what(self) -> None:
        first = worker(state="launching", reason="waits for db")
        said = list(worker_lines(plain(app("shop", first, state="launching"))))
        self.assertEqual(said, ["worker 0 is launching: waits for db"])


def _set_zone(name: str | None) -> None:
    os.environ.pop("TZ", None)
    if name is not None:
        os.environ["TZ"] = name


class ViewTests(SynchronousTestCase):
    """The screen of ``ood monit``."""

    def setUp(self) -> None:
        self.view = MonitView()
        apps = [
            app("api", worker(cpu_percent=50.0, requests_per_second=12.0)),
            app("shop", worker(0), worker(1, state="errored"), state="errored"),
            app("stopped", running=False, state="stopped"),
        ]
        self.view.update(plain(apps), "")

    def lines(self, width: int = 100, height: int = 24) -> list[str]:
        out = io.StringIO()
        console = Console(file=out, width=width, height=height, no_color=True)
        console.print(self.view.draw(width, height))
        return out.getvalue().splitlines()

    def test_view_fills_the_screen_exactly(self) -> None:
        """The view fills the screen's height exactly and never exceeds its width."""
        for width, height in ((100, 24), (40, 10), (200, 60), (30, 8)):
            lines = self.lines(width, height)
            self.assertEqual(len(lines), height)
            self.assertLessEqual(max(map(len, lines)), width)

    def test_first_line_summarizes_apps_workers_and_cpu_use(self) -> None:
        self.assertIn("2 of 3 apps OK   3 workers   cpu 50%", self.lines()[0])

    def test_arrow_keys_select_an_app(self) -> None:
        """The arrow keys select an app, which gets the marker, and stop at both ends."""
        for key, name in (
            ("up", "api"),
            ("down", "shop"),
            ("down", "stopped"),
            ("down", "stopped"),
            ("up", "shop"),
        ):
            self.view.press(key)
            self.assertEqual(self.view.selected, name)
            (marked,) = (line for line in self.lines() if "▸" in line)
            self.assertIn(f"▸ {name}", marked)
        self.view.update(self.view.apps[:1], "")
        self.assertEqual(self.view.selected, "api")
        self.view.update([], "")
        self.view.press("down")
        self.assertEqual((self.view.selected, len(self.lines())), ("", 24))

    def test_list_scrolls_to_keep_the_selected_app_visible(self) -> None:
        self.view.update(plain([app(f"app{n:03}", *map(worker, range(8))) for n in range(100)]), "")
        for _ in range(70):
            self.view.press("down")
        self.assertTrue(any("▸ app070" in line for line in self.lines()))

    def test_log_pane_shows_the_last_lines_escaped(self) -> None:
        """The log pane shows the last lines, escaped. The right arrow cycles through streams."""
        line = {"time": "2026-01-02T03:04:05.678Z", "instance": 0, "stream": "err"}
        self.view.log = [{**line, "text": f"{n} \x1b[2J\x1b]0;x\x07"} for n in range(50)]
        text = "\n".join(self.lines())
        self.assertIn("03:04:05 0 49 \\x1b", text)
        self.assertNotIn("\x1b]", text)
        for expected in (*LOG_STREAMS, None):
            self.view.press("right")
            self.assertEqual((self.view.stream, self.view.log), (expected, []))

    def test_long_name_is_shortened_in_the_middle(self) -> None:
        """A long name is shortened in the middle so that the metrics stay visible."""
        long = "a-very-long-name-that-somebody-chose-for-this.customer-portal.example.com"
        self.view.update(plain([app(long, worker(state="waiting-restart"))]), "")
        for width, words in ((80, ("waiting-restart", "0.0%", "0.0")), (40, ("waiting-restart",))):
            row = self.lines(width)[2]
            for expected in ("▸ a-ver", "…", ".com", *words):
                self.assertIn(expected, row)
        self.assertIn(long, self.lines(200)[2])

    def test_time_of_day(self) -> None:
        """Log times are shown in the local time zone."""
        before = os.environ.get("TZ")
        self.addCleanup(time.tzset)
        self.addCleanup(_set_zone, before)
        _set_zone("EST5")
        time.tzset()
        line = {"time": "2026-01-02T03:04:05.678Z", "instance": 0, "stream": "err", "text": "x"}
        self.view.log = [line]
        self.assertIn("22:04:05 0 x", "\n".join(self.lines()))

    def test_latency_columns_appear_only_with_measurements(self) -> None:
        self.assertNotIn("p95", self.lines()[1])
        measured = plain(app("api", worker()))
        measured["workers"][0] |= {"latencyP95Ms": 12.3, "loopLagMs": 1500.0, "errorsPerSecond": 2}
        self.view.update([measured], "ood has stopped")
        text = "\n".join(self.lines(120))
        for expected in ("p95", "12 ms", "lag", "1.5 s", "ood has stopped"):
            self.assertIn(expected, text)


class WatchTests(SynchronousTestCase):
    """The screen of ``ood status --watch``."""

    def test_upstreams_of_a_proxy_app_are_shown(self) -> None:
        servers = (UpstreamStatus(address="10.0.0.5:8080", state="errored"),)
        known = plain([app("far", upstreams=servers)])
        apps = SimpleNamespace(statuses=lambda: known, warning="", cluster={}, findings=Findings())
        out = io.StringIO()
        Console(file=out, width=100).print(draw_status(cast("LiveApps", apps), 100, 20))
        self.assertIn("10.0.0.5:8080   errored", out.getvalue())


class KeyTests(SynchronousTestCase):
    def test_arrows_letters_and_batched_keys_are_decoded(self) -> None:
        """Both arrow encodings, letters and batched keys are decoded. Other input is ignored."""
        for data, expected in (
            (b"\x1b[A\x1b[B", ["up", "down"]),
            (b"\x1bOC\x1bOD", ["right", "left"]),
            (b"jq", ["down", "quit"]),
            (b"\x1b[5~x\xff", []),
            (b"\x1b", []),
        ):
            self.assertEqual(parse_keystrokes(data), expected, data)
