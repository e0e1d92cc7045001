"""Metrics of apps and the proxy for ``/metrics``; ``docs/reference/metrics.md`` lists them."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime

from ood.interfaces import Histogram, Metric
from ood.model.apps.types import PROGRAMS
from ood.model.data.backups import TROUBLES, BackupStatus
from ood.model.monitoring.problems import Problem
from ood.model.security.findings import FINDING_KINDS
from ood.model.status import AppStatus, CacheStatus, JobStatus, UpstreamStatus, WorkerStatus
from ood.proxy.ipc.messages import ProxyTotals
from ood.traffic.histogram import BOUNDS_MS
from ood.traffic.queues import QueueReport
from ood.traffic.traffic import HANDOFF, RequestCounts, Traffic


def app_metrics(statuses: Iterable[AppStatus]) -> list[Metric]:
    """Return the metrics of apps and their workers, caches, jobs and upstream servers."""
    metrics = []
    for status in statuses:
        app = {"app": status.name}
        online = sum(worker.state == "online" for worker in status.workers)
        wanted = status.wanted if status.running else 0
        metrics += [
            Metric("ood_app_workers_online", "Workers that are online.", online, app),
            Metric("ood_app_workers_wanted", "Desired number of workers.", wanted, app),
            Metric(
                "ood_app_asleep",
                "1 while the app is scaled to zero.",
                status.state == "asleep",
                app,
            ),
        ]
        metrics += [
            Metric(
                "ood_app_findings",
                "Security findings, by kind.",
                sum(finding.kind == kind for finding in status.findings),
                {**app, "kind": kind},
            )
            for kind in (FINDING_KINDS if status.findings or status.type in PROGRAMS else ())
        ]
        for worker in _one_per_instance(status.workers):
            labels = {**app, "instance": str(worker.instance)}
            metrics += [
                Metric("ood_worker_cpu_percent", "CPU usage.", worker.cpu_percent, labels),
                Metric("ood_worker_memory_bytes", "Memory.", worker.memory_bytes, labels),
                Metric(
                    "ood_worker_requests", "Requests answered.", worker.requests, labels, total=True
                ),
                Metric(
                    "ood_worker_connections_dropped",
                    "Connections lost for lack of a file descriptor.",
                    worker.dropped,
                    labels,
                    total=True,
                ),
                Metric(
                    "ood_worker_restarts",
                    "Crashes after which the worker was replaced.",
                    worker.restarts,
                    labels,
                    total=True,
                ),
            ]
        if status.cache is not None:
            metrics += _cache_metrics(status.cache, app)
        if status.job is not None:
            metrics += _job_metrics(status.job, app)
        for upstream in status.upstreams:
            metrics += _upstream_metrics(upstream, {**app, "upstream": upstream.address})
    return metrics


def _cache_metrics(cache: CacheStatus, labels: Mapping[str, str]) -> list[Metric]:
    requests = {"hit": cache.hits, "miss": cache.misses}
    doc = "Requests that the cache answered (hit), or could not (miss)."
    return [
        *(
            Metric("ood_cache_requests", doc, number, {**labels, "result": result}, total=True)
            for result, number in requests.items()
        ),
        Metric("ood_cache_responses", "Stored responses.", cache.responses, labels),
        Metric("ood_cache_bytes", "Memory of stored responses.", cache.memory_bytes, labels),
    ]


def _job_metrics(job: JobStatus, labels: Mapping[str, str]) -> list[Metric]:
    """Return metrics of a job's last run; none before the first."""
    last = job.last_run
    if last is None:
        return []
    began = datetime.fromisoformat(last.started.replace("Z", "+00:00")).timestamp()
    seconds = last.duration_ms / 1000
    return [
        Metric(
            "ood_job_succeeded", "1 if the last run succeeded.", last.outcome == "succeeded", labels
        ),
        Metric("ood_job_started_seconds", "When the last run began.", began, labels),
        Metric("ood_job_duration_seconds", "How long the last run took.", seconds, labels),
    ]


def _upstream_metrics(upstream: UpstreamStatus, labels: Mapping[str, str]) -> list[Metric]:
    online = upstream.state == "online"
    totals = {
        "ood_upstream_requests": ("Requests that the upstream server answered.", upstream.requests),
        "ood_upstream_failures": ("Lost requests and failed connections.", upstream.failures),
    }
    return [
        Metric(
            "ood_upstream_online", "1 if the upstream server receives requests.", online, labels
        ),
        *(Metric(name, doc, value, labels, total=True) for name, (doc, value) in totals.items()),
    ]


def _one_per_instance(workers: Iterable[WorkerStatus]) -> list[WorkerStatus]:
    """Return one worker per instance number; during a replacement, the one that is online."""
    chosen: dict[int, WorkerStatus] = {}
    for worker in workers:
        if worker.instance not in chosen or worker.state == "online":
            chosen[worker.instance] = worker
    return list(chosen.values())


def proxy_metrics(counters: ProxyTotals) -> list[Metric]:
    """Return the proxy's connection, request and response counters as metrics."""
    totals = {
        "connections": ("Client connections accepted.", counters.connections),
        "handed_off": ("Connections handed off to workers.", counters.handed_off),
        "proxied_requests": ("Requests forwarded.", counters.proxied),
        "tunnels": ("Proxied connections that became WebSockets.", counters.tunnels),
    }
    metrics = [
        Metric(f"ood_http_{name}", doc, value, {}, total=True)
        for name, (doc, value) in totals.items()
    ]
    metrics.append(
        Metric("ood_http_proxied_in_flight", "Requests in flight.", counters.in_flight, {})
    )
    metrics += [
        Metric(
            "ood_http_proxied_responses",
            "Responses forwarded.",
            count,
            {"status": str(status)},
            total=True,
        )
        for status, count in sorted(counters.statuses.items())
    ]
    return metrics


def tls_metrics(counters: ProxyTotals) -> list[Metric]:
    """Return the proxy's TLS handshake and connection counters as metrics."""
    metrics = [
        Metric("ood_tls_handshakes", "Complete handshakes.", count, {"version": word}, total=True)
        for word, count in sorted(counters.handshakes.items())
    ]
    metrics += [
        Metric(
            "ood_tls_refused", "Refused handshakes, by reason.", count, {"reason": word}, total=True
        )
        for word, count in sorted(counters.refused.items())
    ]
    doc = "Connections that use kernel TLS."
    metrics.append(Metric("ood_tls_kernel", doc, counters.ktls, {}, total=True))
    doc = "TLS connections passed through to apps."
    metrics.append(Metric("ood_tls_passed_through", doc, counters.passed_through, {}, total=True))
    return metrics


BACKUP_TIMES = {
    "good": "When the last good backup began.",
    "tried": "When the last backup began, good or not.",
    "checked": "When a test restore last succeeded.",
}


def backup_metrics(status: BackupStatus) -> list[Metric]:
    """Return metrics for the times of the last backups, and whether backups are failing."""
    times = {kind: getattr(status, kind) for kind in BACKUP_TIMES}
    return [
        *(
            Metric(
                f"ood_backup_{kind}_seconds",
                BACKUP_TIMES[kind],
                datetime.fromisoformat(time.replace("Z", "+00:00")).timestamp(),
                {},
            )
            for kind, time in times.items()
            if time is not None
        ),
        Metric(
            "ood_backup_trouble",
            "1 if the last backup or its test has failed, or if one is late.",
            float(status.state in TROUBLES),
            {},
        ),
    ]


def problem_metrics(problems: Sequence[Problem]) -> list[Metric]:
    """Return metrics for the number of unsilenced problems, and when each problem began."""
    unsilenced = sum(problem.silenced_until is None for problem in problems)
    return [
        Metric("ood_problems", "Problems that aren't silenced.", unsilenced, {}),
        *(
            Metric(
                "ood_problem_since_seconds",
                "When an open problem began.",
                datetime.fromisoformat(problem.since.replace("Z", "+00:00")).timestamp(),
                {
                    "kind": problem.kind,
                    "subject": problem.subject,
                    "silenced": "false" if problem.silenced_until is None else "true",
                },
            )
            for problem in problems
        ),
    ]


def traffic_metrics(traffic: Traffic) -> list[Metric | Histogram]:
    """Return metrics of all apps' requests, labelled as proxied or handed off."""
    metrics: list[Metric | Histogram] = []
    for entry in traffic.all_apps():
        proxied = {"app": entry.app, "via": "proxied"}
        metrics.append(Metric(IN_FLIGHT, IN_FLIGHT_DOC, entry.in_flight, proxied))
        metrics += _queue_metrics(traffic.queue_report(entry.app), {"app": entry.app})
        for via, tally in sorted(entry.tallies.items()):
            labels = {"app": entry.app, "via": via}
            if via == HANDOFF:
                metrics.append(Metric(IN_FLIGHT, IN_FLIGHT_DOC, tally.in_flight, labels))
            metrics += _tally_metrics(tally, labels)
    metrics += [
        Metric(
            "ood_access_log_lost",
            "Lines of access logs lost.",
            one.log.lost,
            {"app": one.app},
            total=True,
        )
        for one in traffic.all_apps()
        if one.log is not None and one.log.lost
    ]
    return metrics


def _queue_metrics(queue: QueueReport, labels: Mapping[str, str]) -> list[Metric]:
    """Return the metrics of an app's queue; none until it has been needed."""
    if queue == QueueReport():
        return []
    people = queue.flood.people_affected if queue.flood else 0
    results = {
        "forwarded": queue.delayed_total,
        "refused": queue.refused_total,
        "abandoned": queue.abandoned_total,
    }
    doc = "Requests that have left the queue."
    return [
        Metric("ood_queue_limit", "Concurrency limit; 0 without one.", queue.limit or 0, labels),
        Metric("ood_queue_length", "Requests that are waiting.", queue.queued, labels),
        Metric("ood_queue_people_affected", "People affected by this flood.", people, labels),
        *(
            Metric("ood_queue_requests", doc, count, {**labels, "result": result}, total=True)
            for result, count in results.items()
        ),
    ]


IN_FLIGHT = "ood_http_requests_in_flight"
IN_FLIGHT_DOC = "Requests without a complete response."


def _tally_metrics(tally: RequestCounts, labels: dict[str, str]) -> list[Metric | Histogram]:
    metrics: list[Metric | Histogram] = [
        Metric(
            "ood_http_requests",
            "Requests answered.",
            tally.classes[digit],
            {**labels, "code": f"{digit}xx"},
            total=True,
        )
        for digit in range(1, 6)
    ]
    doc = "Bytes of responses."
    metrics.append(Metric("ood_http_response_bytes", doc, tally.size, labels, total=True))
    bounds = [*(bound / 1000 for bound in BOUNDS_MS), math.inf]
    metrics.append(
        Histogram(
            "ood_http_request_duration_seconds",
            "Time from a request's head to the end of its response.",
            list(zip(bounds, tally.buckets, strict=True)),
            tally.seconds,
            labels,
        )
    )
    return metrics
