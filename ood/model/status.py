"""The state of apps, workers and certificates, and apps' statistics over time."""

from __future__ import annotations

import msgspec

from ood.model.cluster.standbys import StandbyStatus
from ood.model.data.snapshots import ReplacementResult
from ood.model.monitoring.conditions import AppCondition
from ood.model.monitoring.derived_fields import Advice, Remark, derived_fields
from ood.model.monitoring.findings import Finding
from ood.model.monitoring.problems import Problem
from ood.model.security.findings import SecurityFinding
from ood.model.values.revisions import UpdateStatus

CERTIFICATE_STATES = ("valid", "due", "expired", "pending", "failed")
"""``valid``; ``due``: will be renewed soon, or a renewal failed; ``expired``; ``pending``: is being
obtained for the first time; ``failed``: there is none, and the last attempt failed.
"""

APP_CERTIFICATE_STATES = ("valid", "partial", "pending", "failed", "terms", "none")
"""``valid``: every public name of the app has one; ``partial``: some have; ``pending``: they are
being obtained; ``failed``: they couldn't be; ``terms``: the CA's terms haven't been accepted;
``none``: the app has no public name, or it is stopped.
"""


class CertificateStatus(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The state of a TLS certificate, which may still be missing. Never contains a key.

    :ivar name: the name for which it was requested, or the first one in a file.
    :ivar names: the host names for which it is valid.
    :ivar source: ``acme``, ``file`` or ``self-signed``.
    :ivar state: one of :data:`CERTIFICATE_STATES`.
    :ivar apps: the apps that can use it.
    :ivar not_after: time of expiry, RFC 3339; ``None`` if there is none yet.
    :ivar issuer: the issuer's name.
    :ivar fingerprint: SHA-256 of the certificate, in hexadecimal.
    :ivar trouble: a problem, in words.
    :ivar next_try: time of the next attempt, RFC 3339.
    :ivar files: the files from which it is read.
    :ivar needs_terms: whether the trouble is that the CA's terms haven't been accepted.
    """

    name: str
    names: tuple[str, ...]
    source: str
    state: str
    apps: tuple[str, ...] = ()
    not_after: str | None = None
    issuer: str = ""
    fingerprint: str = ""
    trouble: str = ""
    next_try: str | None = None
    files: tuple[str, ...] = ()
    needs_terms: bool = False


class AppCertificate(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """HTTPS state of an app.

    :ivar state: one of :data:`APP_CERTIFICATE_STATES`.
    :ivar names: its public names that have a certificate.
    :ivar not_after: earliest expiry, RFC 3339.
    :ivar trouble: why names have none, in words.
    :ivar needs_terms: whether a name is waiting for the CA's terms to be accepted.
    """

    state: str
    names: tuple[str, ...] = ()
    not_after: str | None = None
    trouble: tuple[str, ...] = ()
    needs_terms: bool = False


WORKER_STATES = (
    "launching",
    "online",
    "draining",
    "stopping",
    "stopped",
    "waiting-restart",
    "errored",
)
"""States of a worker; an app also has ``stopped``.

``launching``: started, doesn't answer yet. ``online``: gets requests. ``draining``: gets no new
connections, finishes its requests. ``stopping``: was told to exit. ``waiting-restart``: died soon
after its start, and is restarted after a pause. ``errored``: died repeatedly in this way; restarts
continue at the longest interval.
"""


ACCESS_STREAM = "access"
"""Stream of the access log, beside those of the app's own log."""


class WorkerStatus(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The state, resource usage and request statistics of one worker.

    :ivar instance: the worker's number within the app, from 0 (``NODE_APP_INSTANCE``).
    :ivar pid: process id; ``None`` while there is no process.
    :ivar state: one of :data:`WORKER_STATES`.
    :ivar via: how connections reach it: ``guard``, ``cluster``, ``port`` or ``""``.
    :ivar uptime_ms: milliseconds since its start.
    :ivar restarts: number of restarts of this instance after a death.
    :ivar cpu_percent: recent CPU usage of the whole process tree.
    :ivar memory_bytes: resident memory of the whole process tree.
    :ivar requests: number of answered requests, if the preload module counts them.
    :ivar requests_per_second: the same over the last second.
    :ivar errors_per_second: responses with a status of 500 or more, over the last 10 s.
    :ivar latency_p50_ms: median duration of requests in the last 10 s; None without any.
    :ivar latency_p95_ms: 95th percentile.
    :ivar latency_p99_ms: 99th percentile.
    :ivar loop_lag_ms: longest delay of its event loop in the last reported second; None without a
        preload module.
    :ivar unacknowledged: connections handed over that it has not acknowledged.
    :ivar dropped: connections that it refused for lack of file descriptors; others got them.
    :ivar reason: why it is not online, for people; may be empty.
    :ivar reason_code: the reason for programs: ``standby``, ``older_settings``, or empty.
    """

    instance: int
    pid: int | None
    state: str
    via: str = ""
    uptime_ms: int = 0
    restarts: int = 0
    cpu_percent: float = 0.0
    memory_bytes: int = 0
    requests: int = 0
    requests_per_second: float = 0.0
    errors_per_second: float = 0.0
    latency_p50_ms: float | None = None
    latency_p95_ms: float | None = None
    latency_p99_ms: float | None = None
    loop_lag_ms: float | None = None
    unacknowledged: int = 0
    dropped: int = 0
    reason: str = ""
    reason_code: str = ""


class UpstreamStatus(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The state and request counts of an upstream server.

    :ivar address: as configured.
    :ivar state: ``online``, ``launching`` (unknown yet) or ``errored``.
    :ivar weight: its share of the requests.
    :ivar backup: whether it gets requests only while no other server is available.
    :ivar busy: unanswered requests.
    :ivar requests: requests to which it responded.
    :ivar failures: lost requests and failed connections.
    :ivar reason: why it is not online; may be empty.
    :ivar ejected: whether it is out for lost requests, although no check fails.
    """

    address: str
    state: str
    weight: int = 1
    backup: bool = False
    busy: int = 0
    requests: int = 0
    failures: int = 0
    reason: str = ""
    ejected: bool = False


RECENT_RUNS_MAX = 10
"""Runs of a job to keep: over a week of a daily one, yet few enough to send with each status."""


class JobRun(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A completed run of a job.

    :ivar started: RFC 3339 in UTC with milliseconds.
    :ivar duration_ms: how long it ran.
    :ivar outcome: ``succeeded``, ``failed``, ``stopped`` by a user, or ``ended``: unknown, because
        ood was killed and restarted meanwhile.
    :ivar reason: why it failed, for people.
    :ivar log_until: its lines in the app's log are from ``started`` until before this time, and a
        cron job's begin with ``[cron.NAME]``. Empty if an earlier ood recorded the run.
    """

    started: str
    duration_ms: int
    outcome: str
    reason: str = ""
    log_until: str = ""


class JobStatus(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A job's schedule, with its next and last run.

    :ivar schedule: its cron expression; empty if it only runs on demand.
    :ivar next_run: RFC 3339 in the time zone of its schedule; None if nothing is planned.
    :ivar last_run: the last completed run.
    :ivar recent_runs: the last ten completed runs, newest first.
    """

    schedule: str = ""
    next_run: str | None = None
    last_run: JobRun | None = None
    recent_runs: tuple[JobRun, ...] = ()


class TaskStatus(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A cron job or a background worker of an app.

    :ivar kind: ``cron`` or ``worker``.
    :ivar state: as for an app of type job or worker.
    :ivar workers: its processes.
    :ivar job: the runs of a cron job.
    :ivar trouble: why a run is late or was skipped, for people.
    """

    name: str
    kind: str
    state: str
    running: bool
    workers: tuple[WorkerStatus, ...] = ()
    job: JobStatus | None = None
    trouble: tuple[str, ...] = ()


class CacheStatus(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The statistics of an app's response cache.

    :ivar hits: requests served from the cache since the service started.
    :ivar misses: cacheable requests that were passed to the app.
    :ivar responses: number of cached responses.
    :ivar memory_bytes: memory used by the cache across all processes.
    """

    hits: int
    misses: int
    responses: int
    memory_bytes: int


class AppStatus(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The current state of an app, with its workers, traffic and problems.

    :ivar state: ``stopped``, ``online`` (all wanted workers answer), or the state of the least
        healthy worker. A job is ``online`` while it runs; otherwise ``scheduled``, ``idle`` if it
        has no schedule, or ``errored`` if its last run failed. ``asleep``: without workers until
        its next visitor.
    :ivar type: the type of the app.
    :ivar wanted: desired number of workers.
    :ivar version: the version in its package.json, if it has one.
    :ivar release: the active release; empty if it runs in its ``cwd``.
    :ivar urls: its addresses for visitors.
    :ivar pending_restart: whether changed settings wait for a restart.
    :ivar requests_per_second: responses over the last 10 s, proxied or not.
    :ivar errors_per_second: those with a status of 500 or more.
    :ivar latency_p50_ms: median duration of requests in the last 10 s; None without any.
    :ivar latency_p95_ms: 95th percentile.
    :ivar latency_p99_ms: 99th percentile.
    :ivar loop_lag_ms: longest delay of an event loop among its workers; None if unknown.
    :ivar proxied_because: keys that make ood proxy every request, instead of handing off
        connections.
    :ivar trouble: why it doesn't answer everywhere it should, for people.
    :ivar coded_trouble: the entries of ``trouble`` that have a code.
    :ivar upstreams: its servers, if it is of type proxy.
    :ivar certificate: its HTTPS state; ``None`` if HTTPS is off.
    :ivar maintenance: set during maintenance.
    :ivar private: whether visitors need its private link.
    :ivar access: who has access, such as "only /admin needs a password"; empty without visitors.
    :ivar has_access_log: whether its requests are logged.
    :ivar unicode_hosts: its international host names as people write them, by their ASCII form.
    :ivar recipe: its name in the catalog, if it was installed from there.
    :ivar advice: recommendations.
    :ivar parts: its components.
    :ivar node: the version of Node that it gets, or ``system`` if unknown; only for programs.
    :ivar standby: the state of its standby, if it has one.
    :ivar update: what it follows, and any newer version; null unless it comes from git or npm.
    :ivar clone_of: the app that it is a clone of; empty if it is none.
    :ivar preview_of: the app that it is a preview of; empty if it is none.
    :ivar preview_branch: the branch that a preview shows.
    :ivar preview_expires: when a preview is removed unless there is a push, as RFC 3339 in UTC.
    :ivar replaced: only in the answer to a rollback: remarks on its data, and how to undo it.
    :ivar job: its runs, if it is of type job.
    :ivar tasks: its cron jobs and background workers.
    :ivar cache: the use of its cache, if it has one.
    :ivar findings: known critical vulnerabilities, and intrusion alerts.
    :ivar problems: the problems that affect it.
    :ivar condition: what its visitors get; null for a job, or if it is out of service on purpose.
    :ivar remarks: the findings behind ``trouble`` and ``advice``, with their remedies. A command's
        response also has the results of its own checks.
    """

    name: str
    state: str
    running: bool
    wanted: int
    port: int
    user: str
    version: str = ""
    cwd: str = ""
    release: str = ""
    urls: tuple[str, ...] = ()
    pending_restart: bool = False
    proxied_because: tuple[str, ...] = ()
    requests_per_second: float = 0.0
    errors_per_second: float = 0.0
    latency_p50_ms: float | None = None
    latency_p95_ms: float | None = None
    latency_p99_ms: float | None = None
    loop_lag_ms: float | None = None
    trouble: tuple[str, ...] = ()
    certificate: AppCertificate | None = None
    workers: tuple[WorkerStatus, ...] = ()
    type: str = "node"
    upstreams: tuple[UpstreamStatus, ...] = ()
    maintenance: bool = False
    private: bool = False
    access: str = ""
    has_access_log: bool = True
    unicode_hosts: dict[str, str] = {}
    recipe: str = ""
    job: JobStatus | None = None
    tasks: tuple[TaskStatus, ...] = ()
    cache: CacheStatus | None = None
    advice: tuple[Advice, ...] = ()
    parts: tuple[str, ...] = ()
    node: str = ""
    standby: StandbyStatus | None = None
    update: UpdateStatus | None = None
    clone_of: str = ""
    preview_of: str = ""
    preview_branch: str = ""
    preview_expires: str = ""
    replaced: ReplacementResult | None = None
    findings: tuple[SecurityFinding, ...] = ()
    problems: tuple[Problem, ...] = ()
    condition: AppCondition | None = None
    coded_trouble: tuple[Remark, ...] = ()
    remarks: tuple[Finding, ...] = ()

    def with_findings(self, *findings: Finding) -> AppStatus:
        """Return this status with more findings."""
        fields = {**derived_fields(findings), "remarks": findings}
        return msgspec.structs.replace(
            self, **{name: getattr(self, name) + more for name, more in fields.items()}
        )

    @property
    def all_workers(self) -> tuple[WorkerStatus, ...]:
        """The app's own workers, and those of its tasks."""
        return (*self.workers, *(worker for task in self.tasks for worker in task.workers))


class LogLine(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A line of an app's log.

    :ivar time: RFC 3339 in UTC with milliseconds.
    :ivar instance: the worker's number; -1 for ood's own messages.
    :ivar stream: ``out``, ``err``, ``ood`` for ood's own messages, or ``access``.
    :ivar text: the line without its end.
    """

    time: str
    instance: int
    stream: str
    text: str


HOURS_MAX = 31 * 24
"""Retention of the history."""
STEPS_SECONDS = ((3, 60), (24, 300), (7 * 24, 1800), (HOURS_MAX, 7200))
"""Seconds between points by hours of history: 372 points at most, which suits a chart."""


class HistoryPoint(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Statistics of an app for a period.

    :ivar time: its start, in seconds since 1970.
    :ivar requests_per_second: responses.
    :ivar errors_per_second: responses with a status of 500 or more.
    :ivar latency_p50_ms: median duration of requests; None without any.
    :ivar latency_p95_ms: 95th percentile in the worst minute.
    :ivar cpu_percent: CPU usage of all workers.
    :ivar memory_bytes: maximum memory of all workers.
    """

    time: int
    requests_per_second: float
    errors_per_second: float
    latency_p50_ms: float | None
    latency_p95_ms: float | None
    cpu_percent: float
    memory_bytes: int


class StatsHistory(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A time series of an app's request and resource statistics.

    :ivar step_seconds: length of each point's period.
    :ivar points: oldest first; periods in which nothing ran are left out.
    :ivar current: the seconds since the last full minute; None if nothing ran.
    """

    step_seconds: int
    points: tuple[HistoryPoint, ...]
    current: HistoryPoint | None = None


def history_step_seconds(hours: int) -> int:
    """Return the seconds between points for a history of ``hours``."""
    return next(seconds for most, seconds in STEPS_SECONDS if hours <= most)
