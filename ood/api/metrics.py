"""``/metrics``: metrics in Prometheus' text format.

The client library is imported for the first request: most installations aren't scraped, and its 3
MB matter in a small service.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Iterable, Sequence
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from twisted.internet.interfaces import IReactorTime

from ood.api.responses import MethodNotAllowedError, WebRequest, error_response
from ood.api.router import report_bug, respond
from ood.common.background import collect_in_slices
from ood.common.leafresource import LeafResource
from ood.interfaces import Histogram, Metric

if TYPE_CHECKING:
    from prometheus_client import Metric as MetricFamily

PIECE_METRICS = 64
"""Number of metrics per chunk."""
PIECES_PER_TURN = 4
"""Chunks to write before yielding to the reactor; a histogram takes about 50 µs."""
Measurement = Metric | Histogram
CollectMetrics = Callable[[], Awaitable[Sequence[Measurement]]]


def metric_families(metrics: Iterable[Measurement]) -> list[MetricFamily]:
    """Group ``metrics`` into Prometheus families, one per name."""
    from prometheus_client import core  # noqa: PLC0415 - see the module's docstring

    found: dict[str, Any] = {}
    for metric in metrics:
        kind: Any
        if isinstance(metric, Histogram):
            kind, values = core.HistogramMetricFamily, [_cumulative(metric), metric.total]
        else:
            kind = core.CounterMetricFamily if metric.total else core.GaugeMetricFamily
            values = [metric.value]
        if metric.name not in found:
            found[metric.name] = kind(metric.name, metric.doc, labels=list(metric.labels))
        found[metric.name].add_metric(list(metric.labels.values()), *values)
    return list(found.values())


def _cumulative(metric: Histogram) -> list[tuple[str, int]]:
    """Return cumulative buckets, as Prometheus expects."""
    count = 0
    buckets = []
    for bound, number in metric.buckets:
        count += number
        buckets.append(("+Inf" if bound == math.inf else repr(bound), count))
    return buckets


async def render_metrics(clock: IReactorTime, metrics: Iterable[Measurement]) -> tuple[str, bytes]:
    """Render metrics in Prometheus' text format; return the media type and the body."""
    from prometheus_client import CONTENT_TYPE_LATEST  # noqa: PLC0415 - see the module's docstring

    named: dict[str, list[Measurement]] = {}
    for metric in metrics:
        named.setdefault(metric.name, []).append(metric)
    pieces = (
        _text(group[start : start + PIECE_METRICS], with_head=not start)
        for group in named.values()
        for start in range(0, len(group), PIECE_METRICS)
    )
    return CONTENT_TYPE_LATEST, b"".join(await collect_in_slices(clock, pieces, PIECES_PER_TURN))


def _text(metrics: Sequence[Measurement], *, with_head: bool) -> bytes:
    """Format metrics of one name.

    :param with_head: whether to include the HELP and TYPE lines.
    """
    from prometheus_client import generate_latest  # noqa: PLC0415

    collector: Any = SimpleNamespace(collect=lambda: metric_families(metrics))
    text = generate_latest(collector)
    return text if with_head else text.split(b"\n", 2)[2]


class MetricsResource(LeafResource):
    """The ``/metrics`` endpoint that Prometheus scrapes.

    :param collect: returns all current metrics.
    """

    def __init__(self, collect: CollectMetrics, clock: IReactorTime) -> None:
        self._collects = [collect]
        self._clock = clock

    def add(self, collect: CollectMetrics) -> None:
        self._collects.append(collect)

    def render(self, request: WebRequest) -> Any:
        if request.method not in {b"GET", b"HEAD"}:
            return error_response(
                request, MethodNotAllowedError("/metrics is read-only", ("GET", "HEAD"))
            )
        return respond(request, self._answer(request), report_bug)

    async def _answer(self, request: WebRequest) -> bytes:
        metrics = [one for collect in self._collects for one in await collect()]
        media_type, body = await render_metrics(self._clock, metrics)
        request.setHeader(b"Content-Type", media_type.encode())
        return body
