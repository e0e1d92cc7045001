"""``/metrics`` in the Prometheus text format."""

from __future__ import annotations

from collections.abc import Sequence

from prometheus_client.parser import text_string_to_metric_families
from treq.testing import StubTreq
from twisted.internet.address import IPv4Address
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase
from twisted.web.test.requesthelper import DummyRequest

from ood.api.authentication import Mount, is_local
from ood.api.metrics import MetricsResource, metric_families, render_metrics
from ood.api.site import Api
from ood.control.metrics import app_metrics, proxy_metrics, traffic_metrics
from ood.interfaces import Histogram, Metric
from ood.model.status import AppStatus, JobRun, JobStatus, UpstreamStatus, WorkerStatus
from ood.proxy.ipc.messages import ProxyTotals
from ood.traffic.traffic import Traffic
from tests.api.support import TOKEN, ApiCase


def worker(instance: int, state: str, requests: int) -> WorkerStatus:
    return WorkerStatus(instance=instance, pid=1, state=state, requests=requests)


class MetricsTests(SynchronousTestCase):
    def parsed(self, metrics: Sequence[Metric | Histogram]) -> dict[tuple[str, str], float]:
        """Render the metrics and parse them with Prometheus' own parser."""
        clock = Clock()
        rendered = Deferred.fromCoroutine(render_metrics(clock, metrics))
        clock.pump([0] * len(metrics))
        text = self.successResultOf(rendered)[1].decode()
        return {
            (
                sample.name,
                ",".join(value for _, value in sorted(sample.labels.items())),
            ): sample.value
            for family in text_string_to_metric_families(text)
            for sample in family.samples
        }

    def test_output_follows_the_exposition_format(self) -> None:
        """Counters end in ``_total``, labels are escaped, and each name forms one family."""
        metrics = [
            Metric("ood_x", "X.", 3, {"app": 'a"b\n'}, total=True),
            Metric("ood_x", "X.", 4, {"app": "c"}, total=True),
            Metric("ood_y", "Y.", 1.5, {}),
        ]
        self.assertEqual(len(metric_families(metrics)), 2)
        self.assertEqual(
            self.parsed(metrics),
            {("ood_x_total", 'a"b\n'): 3, ("ood_x_total", "c"): 4, ("ood_y", ""): 1.5},
        )

    def test_instance_has_one_series_while_its_worker_is_replaced(self) -> None:
        """While a worker is being replaced, its instance has only one series."""
        status = AppStatus(
            name="shop",
            state="online",
            running=True,
            wanted=2,
            port=3001,
            user="",
            workers=(worker(0, "draining", 9), worker(0, "online", 1), worker(1, "launching", 0)),
        )
        found = self.parsed(app_metrics([status]))
        self.assertEqual(found["ood_app_workers_online", "shop"], 1)
        self.assertEqual(found["ood_app_workers_wanted", "shop"], 2)
        self.assertEqual(found["ood_worker_requests_total", "shop,0"], 1)

    def test_each_upstream_has_its_own_series(self) -> None:
        upstreams = (
            UpstreamStatus(address="a:1", state="online", requests=5),
            UpstreamStatus(address="b:1", state="errored", failures=2),
        )
        status = AppStatus(
            name="api", state="online", running=True, wanted=0, port=3001, user="",
            type="proxy", upstreams=upstreams,
        )  # fmt: skip
        found = self.parsed(app_metrics([status]))
        self.assertEqual(found["ood_upstream_online", "api,a:1"], 1)
        self.assertEqual(found["ood_upstream_online", "api,b:1"], 0)
        self.assertEqual(found["ood_upstream_requests_total", "api,a:1"], 5)
        self.assertEqual(found["ood_upstream_failures_total", "api,b:1"], 2)

    def test_job_metrics_describe_its_last_run(self) -> None:
        last = JobRun(started="1970-01-02T00:00:00.000Z", duration_ms=1500, outcome="succeeded")
        status = AppStatus(
            name="report", state="scheduled", running=True, wanted=0, port=0, user="",
            type="job", job=JobStatus(last_run=last),
        )  # fmt: skip
        found = self.parsed(app_metrics([status]))
        self.assertEqual(found["ood_job_succeeded", "report"], 1)
        self.assertEqual(found["ood_job_started_seconds", "report"], 86400)
        self.assertEqual(found["ood_job_duration_seconds", "report"], 1.5)

    def test_each_status_code_has_its_own_series(self) -> None:
        counters = ProxyTotals(handed_off=5, statuses={200: 2, 404: 1})
        found = self.parsed(proxy_metrics(counters))
        self.assertEqual(found["ood_http_handed_off_total", ""], 5)
        self.assertEqual(found["ood_http_proxied_responses_total", "404"], 1)

    def test_requests_are_counted_by_app_mode_and_status_class(self) -> None:
        """Requests are counted by app, forwarding mode and status class. Buckets are cumulative."""
        clock = Clock()
        traffic = Traffic(clock)
        shop = traffic.of("shop")
        shop.in_flight = 2
        for milliseconds, status in ((0.4, 200), (3, 204), (30, 503), (20_000, 200)):
            shop.tally("pipe").count(clock.seconds(), status, milliseconds / 1000, 100)
        shop.tally("handoff").in_flight = 7
        found = self.parsed(traffic_metrics(traffic))
        self.assertEqual(found["ood_http_requests_total", "shop,2xx,pipe"], 3)
        self.assertEqual(found["ood_http_requests_total", "shop,5xx,pipe"], 1)
        self.assertEqual(found["ood_http_response_bytes_total", "shop,pipe"], 400)
        self.assertEqual(found["ood_http_requests_in_flight", "shop,proxied"], 2)
        self.assertEqual(found["ood_http_requests_in_flight", "shop,handoff"], 7)
        name = "ood_http_request_duration_seconds"
        buckets = {"0.0005": 1, "0.0025": 1, "0.005": 2, "0.05": 3, "10.0": 3, "+Inf": 4}
        for bound, count in buckets.items():
            self.assertEqual(found[f"{name}_bucket", f"shop,{bound},pipe"], count, bound)
        self.assertEqual(found[f"{name}_count", "shop,pipe"], 4)
        self.assertAlmostEqual(found[f"{name}_sum", "shop,pipe"], 20.0334)


class AccessTests(ApiCase):
    """Access to ``/metrics``."""

    def setUp(self) -> None:
        super().setUp()
        self.open = False

        async def collect() -> list[Metric]:
            return [Metric("ood_x", "X.", 1, {})]

        mount = Mount(MetricsResource(collect, Clock()), is_open=lambda: self.open)
        self.api = Api(self.controller, TOKEN, {"metrics": mount})

    def scrape(self, token: bool, host: str = "127.0.0.1:2016") -> int:
        self.treq = StubTreq(self.api.root)
        options = {} if token else {"Authorization": None}
        return self.ask("GET", "/metrics", headers={**options, "Host": host}).status

    def test_scraping_requires_the_token_unless_metrics_are_open(self) -> None:
        self.assertEqual((self.scrape(False), self.scrape(True)), (401, 200))
        self.open = True
        self.assertEqual((self.scrape(False), self.scrape(True)), (200, 200))
        self.assertEqual(self.scrape(False, "evil.example"), 403)
        self.assertEqual(
            self.ask("GET", "/api/v1/apps", headers={"Authorization": None}).status, 401
        )

    def test_forwarded_request_always_requires_the_token(self) -> None:
        """A request forwarded by a local proxy requires the token even if the metrics are open."""
        self.open = True
        for name in ("X-Forwarded-For", "Forwarded", "Via"):
            headers = {"Authorization": None, "Host": "127.0.0.1:2016", name: "203.0.113.9"}
            self.assertEqual(self.scrape(False), 200)
            self.assertEqual(self.ask("GET", "/metrics", headers=headers).status, 401, name)

    def test_not_from_elsewhere(self) -> None:
        """Only loopback addresses count as local."""
        for address, here in (("127.0.0.9", True), ("::1", True), ("10.0.0.1", False), ("", False)):
            request = DummyRequest([])
            request.client = IPv4Address("TCP", address, 1)
            request.isSecure = lambda: False
            request.getClientAddress = lambda request=request: request.client
            self.assertEqual(is_local(request), here, address)
