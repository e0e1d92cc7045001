"""Describes the parts of a slow request's time."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence

from ood.diagnostics.queries.core.summary import STUCK_SECONDS, ObservedQuery
from ood.diagnostics.slowness.core.calltree import GARBAGE_COLLECTOR, Credit, hot_functions
from ood.diagnostics.slowness.core.messages import Wait, WaitKind
from ood.diagnostics.slowness.core.observation import Contention, Observation, ProcessTrace
from ood.errors import Remedy
from ood.model.monitoring.diagnostics import DiagnosisEvidence, EvidenceKind

NOTABLE_SHARE = 0.15
"""Smaller parts of the time aren't mentioned."""
LINES_MAX = 3
"""Functions, peers or queries to name for one route."""
CLOCK_SLACK_MS = 3.0
"""Allowed difference between a worker's clock and its database's, on the same machine."""
MANY_ROUND_TRIPS = 10
"""From this many in a request, their number matters more than the time of each."""

Waits = Sequence[tuple[ProcessTrace, Wait]]

_WORDING: Mapping[WaitKind, tuple[EvidenceKind, str, str]] = {
    "http": ("http", "HTTP calls to {}", "calls"),
    "socket": ("note", "{}", "round trips"),
    "pool": ("note", "a free connection: the pool ({}) is exhausted", ""),
    "files": ("note", "the file system", "operations"),
    "dns": ("note", "DNS", "lookups"),
    "process": ("note", "a child process", ""),
    "thread": ("note", "{} in another thread", "jobs"),
    "addon": ("note", "a native add-on ({})", "calls"),
}


def cpu_evidence(times: Iterable[tuple[Credit, float]]) -> list[DiagnosisEvidence]:
    """Name the functions with the most time; none without samples."""
    functions = hot_functions(times)
    total = sum(function.ms for function in functions)
    if not total:
        return []
    found: list[DiagnosisEvidence] = []
    for function in functions[:LINES_MAX]:
        location, share = function.location, function.ms / total
        name = location.function or "an anonymous function"
        name = "garbage collection" if name == GARBAGE_COLLECTOR else name
        text = f"{share:.0%} of the CPU time is in {name}"
        if function.callee:
            text += f", which calls {function.callee}"
        if share < NOTABLE_SHARE:
            if found:
                break
            text = f"No single function stands out: {text}"
        place = location if location.file else None
        found.append(DiagnosisEvidence(kind="cpu", text=text, location=place))
    return found


def wait_evidence(
    seen: Observation, waits: Waits, requests: int, share: float
) -> list[DiagnosisEvidence]:
    """Describe the waits of some requests for one peer, with the queries that ran for them."""
    first = waits[0][1]
    kind, subject, unit = _WORDING[first.kind]
    peer = seen.databases.get(first.port, first.peer)
    text = f"{share:.0%} of the time is spent waiting for {subject.format(peer)}"
    count = sum(wait.count for _, wait in waits)
    if unit and (each := round(count / requests)) > 1:
        text += f", in {each} {unit} per request"
    if failed := sum(wait.failed for _, wait in waits):
        text += f"; {failed} of {count} failed"
    frames = (process.frames[wait.site] for process, wait in waits if wait.site)
    sites = Counter(frame.location for frame in frames if frame.is_own)
    site = max(sites, key=sites.__getitem__, default=None)
    found = [DiagnosisEvidence(kind=kind, text=text, location=site)]
    if first.kind not in ("socket", "addon"):
        return found
    queries = [query for query in seen.queries if first.port in (0, query.server_port)]
    if own := _queries_on_connections(queries, waits):
        return [*found, *(query.evidence for query in own)]
    if count >= MANY_ROUND_TRIPS * requests:
        frequent = sorted(queries, key=lambda query: -len(query.executions))
        return [*found, *map(concurrent_query, frequent[:1])]
    seconds = sum(wait.ms for _, wait in waits) / 1000 / requests
    return [*found, *map(concurrent_query, queries_lasting(queries, seconds)[:1])]


def _queries_on_connections(queries: Sequence[ObservedQuery], waits: Waits) -> list[ObservedQuery]:
    """Return the main statements that began on a connection while these requests were using it."""
    spans = defaultdict[int, list[tuple[float, float]]](list)
    for process, wait in waits:
        origin = process.recording.time_origin
        for port, start, end in wait.spans:
            spans[port].append((origin + start - CLOCK_SLACK_MS, origin + end))

    def weight(query: ObservedQuery) -> float:
        return sum(
            run.seconds * 1000 + 1
            for run in query.executions
            if any(start <= run.started * 1000 <= end for start, end in spans[run.client_port])
        )

    weighted = sorted(((weight(query), query) for query in queries), key=lambda pair: -pair[0])
    least = NOTABLE_SHARE * sum(ms for ms, _ in weighted)
    return [query for ms, query in weighted[:LINES_MAX] if ms > least]


def queries_lasting(queries: Iterable[ObservedQuery], seconds: float) -> list[ObservedQuery]:
    """Return the statements that take about ``seconds``, within a factor of two."""
    return [query for query in queries if seconds / 2 <= query.median_seconds <= seconds * 2]


def stuck_queries(queries: Iterable[ObservedQuery]) -> list[DiagnosisEvidence]:
    """Describe the statement that may fill a pool, although its requests began before the trace."""
    stuck = (query for query in queries if query.median_seconds >= STUCK_SECONDS)
    return [*map(concurrent_query, stuck)][:1]


def concurrent_query(query: ObservedQuery) -> DiagnosisEvidence:
    """Describe a statement that ran during a route's requests, but perhaps not for them."""
    text = query.evidence.text
    return DiagnosisEvidence(
        kind=query.evidence.kind, text=f"At the same time, {text[:1].lower()}{text[1:]}"
    )


def lock_remedy(seen: Observation, lines: Sequence[DiagnosisEvidence]) -> Remedy | None:
    """Return the remedy for the first blocked statement that ``lines`` describe."""
    named = (one for one in seen.queries if one.evidence in lines or concurrent_query(one) in lines)
    return next((query.remedy for query in named if query.remedy), None)


def describe_contention(contention: Contention) -> tuple[str, DiagnosisEvidence]:
    """Return the main reason why workers couldn't run, and its measurement."""
    lost = f"The workers waited for a CPU for {contention.share:.0%} of their working time"
    paged = f"The workers had to read their memory back from disk {contention.faults} times"
    _, reason, text = max(
        (contention.queued - contention.throttled, "the server's CPUs are busy", lost),
        (contention.throttled, "the app has reached its cpuLimit", lost),
        (contention.stolen, "other virtual machines take the CPU (steal time)", lost),
        (contention.paging, "the server is short of memory, and swapping", paged),
    )
    return reason, DiagnosisEvidence(kind="server", text=text)
