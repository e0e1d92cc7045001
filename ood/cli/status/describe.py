"""Describes an app's state in words."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import Literal

from ood.cli.connection import responses
from ood.cli.console.text import (
    binary_size,
    format_duration,
    format_milliseconds,
    format_time,
    pluralize,
)
from ood.model.monitoring.conditions import DOWN, PARTLY_FAILING
from ood.model.remarks import (
    HELD,
    NOT_SERVING,
    OLDER_SETTINGS,
    trouble_with,
)

UNKNOWN = "unknown"
"""State of an app on a machine that doesn't answer."""
SHORT_MS = 10_000
"""Shorter runs are shown with tenths of a second."""

DURATIONS: Mapping[str, Literal["latencyP50Ms", "latencyP95Ms", "latencyP99Ms", "loopLagMs"]] = {
    "p50": "latencyP50Ms",
    "p95": "latencyP95Ms",
    "p99": "latencyP99Ms",
    "lag": "loopLagMs",
}
"""Columns that are empty without measurements."""
NO_CERTIFICATE = {
    "terms": "no certificate yet: the CA's terms must be accepted",
    "pending": "no certificate yet: it is being requested",
    "failed": "no certificate: it could not be obtained",
}
"""Descriptions of apps without any certificate, by state."""


def standby_state(standby: responses.StandbyStatus) -> str:
    """Say whether a standby is in sync, and why not."""
    if standby["inSync"] and (gap := standby["gap"]):
        return f"incomplete: {gap}"
    return "in sync" if standby["inSync"] else f"not in sync: {standby['reason']}"


def app_details(app: responses.AppStatus) -> list[tuple[str, str]]:
    """Return the ``(label, text)`` rows that ``ood status APP`` shows about an app."""
    standby = app["standby"]
    pairs = (
        ("version", app["version"]),
        ("release", app["release"]),
        *_update_details(app["update"]),
        ("preview of", app["previewOf"]),
        ("branch", app["previewBranch"]),
        ("clone of", app["cloneOf"]),
        ("standby", f"{standby['standby']}, {standby_state(standby)}" if standby else ""),
        ("directory", app["cwd"]),
        ("user", app["user"]),
        ("port", str(app["port"] or "")),
        ("addresses", "  ".join(app["urls"])),
        *(("domain", f"{name} is {host}") for host, name in app.get("unicodeHosts", {}).items()),
        ("access", app.get("access", "")),
        (
            "servers",
            "  ".join(f"{one['name']} {machine_summary(one)}" for one in app.get("machines", ())),
        ),
        ("proxied for", ", ".join(app["proxiedBecause"])),
        ("https", _https(app["certificate"])),
        ("traffic", _traffic(app)),
        ("cache", _cache(app["cache"])),
        *job_details(app),
        *((task["kind"], f"{task['name']}: {task_sentence(app, task)}") for task in app["tasks"]),
    )
    return [(label, text) for label, text in pairs if text]


def _update_details(update: responses.UpdateStatus | None) -> Iterable[tuple[str, str]]:
    if update is None:
        return
    ref, current = update["ref"] or "the default branch", update["current"]
    if current:
        text = ref if ref.startswith(current) else f"{ref}, now at {current}"
        yield "pinned to" if update["pinned"] else "follows", text
    if update["nextUpdate"]:
        skipped = f"; it skips {update['skipped']}" if update["skipped"] else ""
        yield "next update", _in_schedule_zone(update["nextUpdate"]) + skipped
    if until := update["waitingUntil"]:
        yield "waiting", f"{update.get('waiting')}, old enough from {_in_schedule_zone(until)}"


def _traffic(app: responses.AppStatus) -> str:
    """Return rate and latency, if they are measured."""
    if app["latencyP50Ms"] is None:
        return ""
    rates = f"{app['requestsPerSecond']:.1f} requests/s, {app['errorsPerSecond']:.1f} errors/s"
    cells = ((name, format_milliseconds(app.get(key))) for name, key in DURATIONS.items())
    return f"{rates}, {', '.join(f'{name} {cell}' for name, cell in cells if cell)}"


def _cache(use: responses.CacheStatus | None) -> str:
    """Describe cache usage; empty if the app has no cache."""
    if use is None:
        return ""
    total = use["hits"] + use["misses"]
    share = f" ({100 * use['hits'] // total} %)" if total else ""
    stored = f"{pluralize(use['responses'], 'response')} in {binary_size(use['memoryBytes'])}"
    return f"{use['hits']} hits{share}, {use['misses']} misses, {stored}"


def _https(certificate: responses.AppCertificate | None) -> str:
    """Return the state of HTTPS; empty if the app has no public name."""
    if certificate is None or certificate["state"] == "none":
        return ""
    if not certificate["names"]:
        state: str = certificate["state"]
        return NO_CERTIFICATE.get(state, state)
    until = (certificate["notAfter"] or "")[:10]
    names = ", ".join(certificate["names"])
    return f"{certificate['state']} for {names}{f' until {until}' if until else ''}"


def name_with_components(app: responses.AppStatus) -> str:
    """Return an app's name together with the names of its components."""
    components = app["parts"]
    return f"{app['name']} (with {', '.join(components)})" if components else str(app["name"])


def one_line_status(app: responses.AppStatus) -> str:
    """Return an app's state in a sentence."""
    name = name_with_components(app)
    if app["state"] == "stopped":
        return f"{name} is stopped."
    if app["type"] == "job":
        return f"{name}: {job_sentence(app)}."
    where = f": {app['urls'][0]}" if app["urls"] else "."
    if app["private"]:
        where = f", private{where}"
    if app["state"] == "asleep":
        return f"{name} is asleep until the next request{where}"
    if app["type"] == "static":
        return f"{name} is {app['state']}{where}"
    noun = "upstream" if app["upstreams"] else "worker"
    backends = app["upstreams"] or app["workers"]
    wanted = len(app["upstreams"]) or app["wanted"]
    online = sum(
        backend["state"] == "online" and backend.get("reasonCode") != HELD for backend in backends
    )
    workers = (
        pluralize(online, noun) if online == wanted else f"{online} of {pluralize(wanted, noun)}"
    )
    return f"{name} is {shown_state(app)}, {workers}{where}"


def failing_condition(app: responses.AppStatus) -> str:
    """Return "down" or "partly failing"; empty if an app is neither."""
    return {DOWN: "down", PARTLY_FAILING: "partly failing"}.get(app["condition"] or "", "")


def observed_status(app: responses.AppStatus) -> str:
    """Return :func:`one_line_status`, with what visitors get if the state would hide that.

    It isn't for the result of a command, which monitoring has yet to see.
    """
    condition = failing_condition(app)
    if condition and app["state"] in {"online", "asleep", "stopped", UNKNOWN}:
        app = {**app, "state": condition}
    return one_line_status(app)


def shown_state(app: responses.AppStatus) -> str:
    """Return an app's state; one that isn't ready is only "running"."""
    is_unready = app["state"] == "online" and trouble_with(app, *NOT_SERVING)
    return "running" if is_unready else app["state"]


def worker_lines(app: responses.AppStatus, *, spares: bool = False) -> Iterable[str]:
    """Yield the reasons for the states of an app's workers."""
    for worker in app["workers"]:
        if spares and worker["reasonCode"] == HELD:
            yield f"{_named(worker)} is on standby: other workers serve the requests"
        elif worker["reason"] and worker["reasonCode"] not in (HELD, OLDER_SETTINGS):
            yield f"{_named(worker)} is {worker['state']}: {worker['reason']}"


def _named(worker: responses.WorkerStatus) -> str:
    where = f" on {worker['machine']}" if "machine" in worker else ""
    return f"worker {worker['instance']}{where}"


def machine_summary(entry: responses.AppStatusMachine) -> str:
    """Format an app's workers on one machine as ``online/wanted``, or its state if it has none."""
    if entry["state"] == UNKNOWN:
        return "?"
    return f"{entry['online']}/{entry['wanted']}" if entry["wanted"] else str(entry["state"])


def advice_line(name: str, advice: responses.Advice) -> str:
    """Format a recommendation for an app, with the ``ood config`` command that applies it."""
    if not advice["key"]:
        return str(advice["text"])
    quoted = shlex.join((advice["key"], advice["value"]))
    return f"{advice['text']}: ood config -a {shlex.quote(name)} -s {quoted}"


def job_details(app: responses.AppStatus) -> list[tuple[str, str]]:
    """Return ``(label, text)`` rows about a job's schedule and runs; empty for other apps."""
    job = app.get("job")
    if job is None:
        return []
    return [
        ("schedule", job["schedule"]),
        ("next run", "" if job["nextRun"] is None else _in_schedule_zone(job["nextRun"])),
        ("last run", "" if job["lastRun"] is None else _run_outcome(job["lastRun"])),
    ]


def job_sentence(app: responses.AppStatus | responses.TaskStatus) -> str:
    """Describe a cron job's state or its last and next run, as text to follow its name."""
    job = app.get("job")
    if job is None or not app["running"]:
        return f"is {app['state']}"
    if app["state"] == "online":
        return "is running"
    last = "" if job["lastRun"] is None else f"last run {_run_outcome(job['lastRun'])}"
    if job["nextRun"] is None:
        following = "runs only when started"
    else:
        following = f"next run {_in_schedule_zone(job['nextRun'])}"
    return "; ".join(filter(None, (last, following)))


def task_sentence(app: responses.AppStatus, task: responses.TaskStatus) -> str:
    """Describe the state of a cron job or a background worker, without its name."""
    if app["running"] and task["state"] == "stopped":
        return "off (runTasks is false)"
    if task["job"] is not None:
        return "; ".join((job_sentence(task).removeprefix("is "), *task["trouble"]))
    reasons = dict.fromkeys(worker["reason"] for worker in task["workers"] if worker["reason"])
    return "; ".join((task["state"], *reasons))


def state_lines(apps: Iterable[responses.AppStatus]) -> Iterable[str]:
    """Yield what a table has no room for: conditions, workers' reasons, and the state of tasks."""
    for app in apps:
        if condition := failing_condition(app):
            yield f"{app['name']} is {condition}."
        yield from (f"{app['name']}: {line}" for line in worker_lines(app))
        for task in app["tasks"] if app["running"] else ():
            yield f"{app['name']}, {task['kind']} {task['name']}: {task_sentence(app, task)}"


def _run_outcome(run: responses.JobRun) -> str:
    elapsed = run["durationMs"]
    took = format_duration(elapsed) if elapsed >= SHORT_MS else f"{elapsed / 1000:.1f}s"
    reason = f": {run['reason']}" if run["reason"] else ""
    return f"{run['outcome']} ({format_time(run['started'])}, {took}){reason}"


def _in_schedule_zone(text: str) -> str:
    return f"{datetime.fromisoformat(text):%Y-%m-%d %H:%M %Z}"
