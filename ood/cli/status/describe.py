"""Describes an app's state in words."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import Literal

from ood.cli.connection import responses
from ood.cli.console.text import (
    binary_size,
    format_duration,
    format_milliseconds,
    format_time,
    pluralize,
    restart_advice,
)
from ood.cli.status.problems import is_reported
from ood.model.apps.types import PROGRAMS
from ood.model.remarks import (
    HELD,
    NOT_SERVING,
    OLDER_SETTINGS,
    OPEN_PORTS,
    reason_code,
    trouble_with,
)

UNKNOWN = "unknown"
"""State of an app on a machine that doesn't answer."""
NAMES_SHOWN = 3
"""Maximum number of apps to name for a shared problem."""
LOOP_DEATHS = 3
"""Number of deaths after which an online worker may soon die again."""
LOOP_MILLISECONDS = 15_000
"""Uptime after which a worker isn't in a crash loop."""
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
    return "in sync" if standby["inSync"] else f"not in sync: {standby['reason']}"


def app_details(app: responses.AppStatus) -> list[tuple[str, str]]:
    """Return the ``(label, text)`` rows that ``ood status APP`` shows about an app."""
    standby = app.get("standby")
    pairs = (
        ("version", app["version"]),
        ("release", app["release"]),
        *_update_details(app.get("update")),
        ("preview of", app.get("previewOf", "")),
        ("branch", app.get("previewBranch", "")),
        ("clone of", app.get("cloneOf", "")),
        ("standby", f"{standby['standby']}, {standby_state(standby)}" if standby else ""),
        ("directory", app["cwd"]),
        ("user", app["user"]),
        ("port", str(app["port"] or "")),
        ("addresses", "  ".join(app["urls"])),
        (
            "servers",
            "  ".join(f"{one['name']} {machine_summary(one)}" for one in app.get("machines", ())),
        ),
        ("proxied for", ", ".join(app["proxiedBecause"])),
        ("https", _https(app.get("certificate"))),
        ("traffic", _traffic(app)),
        ("cache", _cache(app.get("cache"))),
        *job_details(app),
        *((task["kind"], f"{task['name']}: {task_sentence(app, task)}") for task in tasks_of(app)),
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
    yield "updates", update["error"]


def _traffic(app: responses.AppStatus) -> str:
    """Return rate and latency, if they are measured."""
    if app.get("latencyP50Ms") is None:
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
    components = app.get("parts")  # absent on a machine with an older ood
    return f"{app['name']} (with {', '.join(components)})" if components else str(app["name"])


def one_line_status(app: responses.AppStatus) -> str:
    """Return an app's state in a sentence."""
    name = name_with_components(app)
    if app["state"] == "stopped":
        return f"{name} is stopped."
    if app["type"] == "job":
        return f"{name}: {job_sentence(app)}."
    where = f": {app['urls'][0]}" if app["urls"] else "."
    if app["state"] == "asleep":
        return f"{name} is asleep until the next request{where}"
    if app["type"] == "static":
        return f"{name} is {app['state']}{where}"
    noun = "upstream" if app["upstreams"] else "worker"
    backends = app["upstreams"] or app["workers"]
    wanted = len(app["upstreams"]) or app["wanted"]
    online = sum(
        backend["state"] == "online" and reason_code(backend) != HELD for backend in backends
    )
    workers = (
        pluralize(online, noun) if online == wanted else f"{online} of {pluralize(wanted, noun)}"
    )
    if app["state"] == "online" and trouble_with(app, *NOT_SERVING):
        return f"{name} is running, {workers}{where}"
    return f"{name} is {app['state']}, {workers}{where}"


def is_healthy(app: responses.AppStatus, problems: Sequence[responses.Problem] = ()) -> bool:
    """Whether an app is fully reachable (online or asleep), or was stopped on purpose.

    :param problems: known problems; warnings that merely repeat them are ignored.
    """
    if not app["running"]:
        return True
    trouble = [text for text in app["trouble"] if not is_reported(text, problems)]
    if app["type"] == "job":
        return app["state"] != "errored" and not trouble
    secure = not app["certificate"] or app["certificate"]["state"] != "failed"
    asleep = app["state"] == "asleep"
    served = app["type"] not in PROGRAMS or bool(app["workers"]) or asleep
    return (app["state"] == "online" or asleep) and served and not trouble and secure


def apps_without_problems(
    apps: Iterable[responses.AppStatus], problems: Sequence[responses.Problem]
) -> list[responses.AppStatus]:
    """Return the apps that aren't affected by any of ``problems``.

    Their state still counts for exit statuses: they may be starting, or the service may be older.
    """
    named = {name for problem in problems for name in problem["apps"]}
    return [app for app in apps if app["name"] not in named]


def app_remarks(
    app: responses.AppStatus, problems: Sequence[responses.Problem] = ()
) -> Iterable[str]:
    """Yield an app's warnings and advice, except those that ``problems`` already report."""
    own = [problem for problem in problems if app["name"] in (problem["apps"] or [app["name"]])]
    return (text for text in _remarks(app, own) if not is_reported(text, own))


def _remarks(app: responses.AppStatus, problems: Sequence[responses.Problem]) -> Iterable[str]:
    if app["maintenance"]:
        yield f"in maintenance mode; to turn it off: ood maintenance {shlex.quote(app['name'])} off"
    yield from app["trouble"]
    if app["certificate"]:
        yield from app["certificate"]["trouble"]
    others = (one for one in app.get("advice", ()) if one["key"] != OPEN_PORTS)
    yield from (advice_line(app["name"], one) for one in others)
    if (update := app.get("update")) and update["newer"]:
        yield f"version {update['newer']} is available; to deploy it: {update['command']}"
    if app["pendingRestart"]:
        yield restart_advice(app["name"])
    for worker in app["workers"]:
        if reason_code(worker) == HELD:
            yield f"{_named(worker)} is on standby: other workers serve the requests"
        elif worker["reason"] and reason_code(worker) != OLDER_SETTINGS:  # this was just shown
            yield f"{_named(worker)} is {worker['state']}: {worker['reason']}"
    for worker in app["workers"]:
        if worker["state"] == "online" and _in_crash_loop(worker):
            yield f"{_named(worker)} has crashed {worker['restarts']} times: {_why(app)}"
    explained = any(problem["command"] == _why(app) for problem in problems)
    if app["running"] and _fails_to_start(app) and not explained:
        yield f"to see why: {_why(app)}"


def grouped_remarks(
    apps: Iterable[responses.AppStatus], problems: Sequence[responses.Problem] = ()
) -> Iterable[str]:
    """Yield each of the apps' warnings once, prefixed with the names of the affected apps.

    :param problems: known problems; warnings that merely repeat them are omitted.
    """
    apps_by_text: dict[str, list[str]] = {}
    for app in apps:
        for text in dict.fromkeys(app_remarks(app, problems)):
            apps_by_text.setdefault(text, []).append(app["name"])
    for text, names in apps_by_text.items():
        shown = ", ".join(names[:NAMES_SHOWN])
        more = len(names) - NAMES_SHOWN
        yield f"{shown}{f' and {more} more' if more > 0 else ''}: {text}"


def _named(worker: responses.WorkerStatus) -> str:
    where = f" on {worker['machine']}" if "machine" in worker else ""
    return f"worker {worker['instance']}{where}"


def machine_summary(entry: responses.AppStatusMachine) -> str:
    """Format an app's workers on one machine as ``online/wanted``, or its state if it has none."""
    if entry["state"] == UNKNOWN:
        return "?"
    return f"{entry['online']}/{entry['wanted']}" if entry["wanted"] else str(entry["state"])


def closed_port_advice(app: responses.AppStatus) -> Iterable[str]:
    """Yield advice on opening the app's ports, which may be closed on purpose."""
    found = (one for one in app.get("advice", ()) if one["key"] == OPEN_PORTS)
    yield from (advice_line(app["name"], one) for one in found)


def advice_line(name: str, advice: responses.Advice) -> str:
    """Format a recommendation for an app, with the ``ood config`` command that applies it."""
    if not advice["key"]:
        return str(advice["text"])
    quoted = shlex.join((advice["key"], advice["value"]))
    return f"{advice['text']}: ood config -a {shlex.quote(name)} -s {quoted}"


def _why(app: responses.AppStatus) -> str:
    verb = "why" if app["type"] in PROGRAMS else "log"  # other types have no workers
    return f"ood {verb} {app['name']}"


def _in_crash_loop(worker: responses.WorkerStatus) -> bool:
    """Whether an online worker seems to be in a crash loop."""
    return bool(worker["restarts"] >= LOOP_DEATHS and worker["uptimeMs"] < LOOP_MILLISECONDS)


def _fails_to_start(app: responses.AppStatus) -> bool:
    """Whether workers exit before they start responding."""
    if app["state"] == "launching":
        return any(worker["restarts"] and worker["reason"] for worker in app["workers"])
    return app["state"] in {"errored", "waiting-restart"}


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


def tasks_of(app: responses.AppStatus) -> Sequence[responses.TaskStatus]:
    """Return an app's cron jobs and background workers; an older service reports none."""
    return app.get("tasks", ())


def task_sentence(app: responses.AppStatus, task: responses.TaskStatus) -> str:
    """Describe the state of a cron job or a background worker, without its name."""
    if app["running"] and task["state"] == "stopped":
        return "off (runTasks is false)"
    if task["job"] is not None:
        return "; ".join((job_sentence(task).removeprefix("is "), *task["trouble"]))
    reasons = dict.fromkeys(worker["reason"] for worker in task["workers"] if worker["reason"])
    return "; ".join((task["state"], *reasons))


def task_lines(apps: Iterable[responses.AppStatus]) -> Iterable[str]:
    """Yield a status line for each cron job and background worker of the running apps."""
    for app in apps:
        for task in tasks_of(app) if app["running"] else ():
            yield f"{app['name']}, {task['kind']} {task['name']}: {task_sentence(app, task)}"


def _run_outcome(run: responses.JobRun) -> str:
    elapsed = run["durationMs"]
    took = format_duration(elapsed) if elapsed >= SHORT_MS else f"{elapsed / 1000:.1f}s"
    reason = f": {run['reason']}" if run["reason"] else ""
    return f"{run['outcome']} ({format_time(run['started'])}, {took}){reason}"


def _in_schedule_zone(text: str) -> str:
    return f"{datetime.fromisoformat(text):%Y-%m-%d %H:%M %Z}"
