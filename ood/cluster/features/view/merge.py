"""Merges the machines' states of an app, as plain JSON values."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, TypeAlias

from ood.model.monitoring.conditions import DOWN, PARTLY_FAILING
from ood.model.remarks import HELD
from ood.model.status import RECENT_RUNS_MAX
from ood.procmon.status import WORST_FIRST

Plain: TypeAlias = dict[str, Any]

STATES = (*WORST_FIRST, "online", "scheduled", "idle", "asleep")
"""States by precedence: an app has the first one that it is in on any machine."""
_RANKS = {state: rank for rank, state in enumerate(STATES)}
UNKNOWN = "unknown"
"""State of an app on a machine that doesn't answer."""
SUMS = ("wanted", "requestsPerSecond", "errorsPerSecond")
HIGHEST = ("latencyP50Ms", "latencyP95Ms", "latencyP99Ms", "loopLagMs")
LISTS = ("urls", "proxiedBecause")
"""Lists whose entries are merged without duplicates."""
UPSTREAM_SUMS = ("busy", "requests", "failures")
POINT_SUMS = ("requestsPerSecond", "errorsPerSecond", "cpuPercent", "memoryBytes")
POINT_HIGHEST = ("latencyP50Ms", "latencyP95Ms")
DEATHS_MAX = 20
"""Maximum number of deaths, as on a single machine."""


def _merged_app(here: Plain, reports: Mapping[str, Plain], silent: Iterable[str]) -> Plain:
    """Return an app's state on all machines.

    :param here: this machine's state, for values that are equal everywhere.
    :param reports: the states of machines that run the app, by name.
    :param silent: machines that should run it and don't answer.
    """
    entries = list(reports.values())
    machines = [_on_machine(name, report) for name, report in reports.items()]
    unknown = [{"name": name, "state": UNKNOWN, "online": 0, "wanted": 0} for name in silent]
    updates = [report["update"] for report in entries if report.get("update")]
    first = entries[0] if entries else {**here, "state": UNKNOWN if unknown else "stopped"}
    return {
        **first,
        **({"state": _worst(report["state"] for report in entries)} if entries else {}),
        **{key: sum(report[key] for report in entries) for key in SUMS},
        **{key: _highest(report[key] for report in entries) for key in HIGHEST},
        **{key: _unique(report[key] for report in entries) for key in LISTS},
        "condition": _condition(entries) if entries else here.get("condition") and DOWN,
        "running": any(report["running"] for report in entries),
        "pendingRestart": any(report["pendingRestart"] for report in entries),
        "trouble": _problems(reports),
        "advice": _advice(entries),
        "remarks": _unique(report["remarks"] for report in entries),
        "update": max(updates, key=lambda update: str(update["checked"]), default=None),
        "findings": _findings(entries or [here]),
        "problems": [
            {**problem, "machine": name}
            for name in sorted(reports)
            for problem in reports[name]["problems"]
        ],
        "upstreams": _upstreams([report["upstreams"] for report in entries]),
        **_processes(reports),
        "tasks": _tasks(reports),
        "machines": sorted([*machines, *unknown], key=lambda one: str(one["name"])),
    }


def _condition(entries: Iterable[Plain]) -> str | None:
    """Return the condition on all machines; if they differ, some visitors get errors."""
    found: set[str] = {report["condition"] for report in entries if report.get("condition")}
    return PARTLY_FAILING if len(found) > 1 else next(iter(found), None)


def _processes(reports: Mapping[str, Plain]) -> Plain:
    """Merge the workers and runs of an app or a task."""
    return {
        "workers": [
            {**worker, "machine": name}
            for name in sorted(reports)
            for worker in reports[name]["workers"]
        ],
        "job": _latest_job([report["job"] for report in reports.values() if report["job"]]),
    }


def _tasks(reports: Mapping[str, Plain]) -> list[Plain]:
    found: dict[tuple[str, str], dict[str, Plain]] = {}
    for machine, report in reports.items():
        for task in report["tasks"]:
            found.setdefault((task["kind"], task["name"]), {})[machine] = task
    return [
        {
            "name": name,
            "kind": kind,
            "state": _worst(task["state"] for task in tasks.values()),
            "running": any(task["running"] for task in tasks.values()),
            "trouble": _problems(tasks),
            **_processes(tasks),
        }
        for (kind, name), tasks in sorted(found.items())
    ]


def _on_machine(name: str, report: Plain) -> Plain:
    """Return a summary of an app on a machine."""
    servers = report["upstreams"]
    workers = servers or report["workers"]
    online = sum(one["state"] == "online" and one["reasonCode"] != HELD for one in workers)
    has_workers = report["type"] != "static" and report["running"]
    wanted = (len(servers) or report["wanted"]) if has_workers else 0
    return {"name": name, "state": report["state"], "online": online, "wanted": wanted}


def _worst(states: Iterable[str]) -> str:
    return min(states, key=lambda state: _RANKS.get(state, len(STATES)))


def _highest(values: Iterable[float | None]) -> float | None:
    return max((value for value in values if value is not None), default=None)


def _unique(lists: Iterable[Sequence[Any]]) -> list[Any]:
    found: list[Any] = []
    for one in lists:
        found += [value for value in one if value not in found]
    return found


def _problems(reports: Mapping[str, Plain]) -> list[str]:
    """Return the problems, naming the affected machines unless all are affected."""
    texts = _unique(report["trouble"] for report in reports.values())
    return [
        _named(text, [name for name in reports if text in reports[name]["trouble"]], reports)
        for text in texts
    ]


def _advice(entries: Iterable[Plain]) -> list[Plain]:
    """Return each piece of advice once."""
    found = (advice for report in entries for advice in report["advice"])
    return list({(one["text"], one["key"], one["value"]): one for one in found}.values())


def _findings(entries: Iterable[Plain]) -> list[Plain]:
    """Return each finding once, from the machine that saw it first."""
    findings = [finding for report in entries for finding in report["findings"]]
    earliest: dict[str, Plain] = {}
    for finding in sorted(findings, key=lambda finding: str(finding["since"])):
        earliest.setdefault(finding["cause"], finding)
    return list(earliest.values())


def _named(text: str, names: Sequence[str], all_names: Mapping[str, Plain]) -> str:
    return text if len(names) == len(all_names) else f"{', '.join(names)}: {text}"


def _upstreams(lists: Sequence[Sequence[Plain]]) -> list[Plain]:
    """Merge the machines' states of upstreams."""
    found: dict[str, list[Plain]] = {}
    for one in lists:
        for upstream in one:
            found.setdefault(upstream["address"], []).append(upstream)
    return [
        {
            **entries[0],
            "state": _worst(report["state"] for report in entries),
            "reason": next((report["reason"] for report in entries if report["reason"]), ""),
            **{key: sum(report[key] for report in entries) for key in UPSTREAM_SUMS},
        }
        for entries in found.values()
    ]


def _latest_job(jobs: Sequence[Plain]) -> Plain | None:
    """Return the job's state on the machine with the latest run, and the runs on all machines."""
    if not jobs:
        return None
    latest = max(jobs, key=lambda job: (job["lastRun"] or {}).get("started", ""))
    runs = [run for job in jobs for run in job["recentRuns"]]
    runs.sort(key=lambda run: run["started"], reverse=True)
    return {**latest, "recentRuns": runs[:RECENT_RUNS_MAX]}


def merge_deaths(reports: Mapping[str, Plain]) -> Plain:
    """Return the deaths of an app's workers on all machines, newest first."""
    patterns = {name: report["pattern"] for name, report in reports.items() if report["pattern"]}
    distinct = dict.fromkeys(patterns.values())
    texts = [
        _named(text, [name for name in patterns if patterns[name] == text], reports)
        for text in distinct
    ]
    return {
        "deaths": _newest(reports, "deaths"),
        "pattern": "; ".join(texts),
        "resizings": _newest(reports, "resizings"),
        "refusals": _newest(reports, "refusals"),
        **{
            key: sorted({text for report in reports.values() for text in report[key]})
            for key in ("needs", "symptoms", "lastErrors")
        },
    }


def _newest(reports: Mapping[str, Plain], key: str) -> list[Plain]:
    """Return the newest entries of the machines' lists ``key``, each with its machine."""
    entries: list[Plain] = [
        {**entry, "machine": name} for name, report in reports.items() for entry in report[key]
    ]
    return sorted(entries, key=lambda entry: str(entry["time"]), reverse=True)[:DEATHS_MAX]


def merge_history(reports: Sequence[Plain]) -> Plain:
    """Merge the machines' time series of an app: sum the load, and take the highest latencies."""
    points: dict[int, list[Plain]] = {}
    for report in reports:
        for point in report["points"]:
            points.setdefault(point["time"], []).append(point)
    current = [report["current"] for report in reports if report.get("current")]
    return {
        "stepSeconds": reports[0]["stepSeconds"],
        "points": [_merged_point(entries) for _, entries in sorted(points.items())],
        "current": _merged_point(current) if current else None,
    }


def _merged_point(entries: Sequence[Plain]) -> Plain:
    return {
        "time": entries[0]["time"],
        **{key: sum(point[key] for point in entries) for key in POINT_SUMS},
        **{key: _highest(point[key] for point in entries) for key in POINT_HIGHEST},
    }


def merge_app_statuses(
    here: Iterable[Plain],
    reports: Mapping[str, Mapping[str, Plain]],
    silent: Sequence[str],
    runs: Callable[[str, str], bool],
) -> Iterator[Plain]:
    """Yield each app's state on all machines.

    :param here: this machine's states.
    :param reports: the states on each answering machine, by app.
    :param silent: the other machines.
    :param runs: whether an app should run on a machine.
    """
    for app in here:
        name = app["name"]
        entries = {machine: apps[name] for machine, apps in reports.items() if name in apps}
        concerned = {
            machine: report
            for machine, report in entries.items()
            if report["workers"] or runs(name, machine)  # while it is removed, it still has workers
        }
        yield _merged_app(app, concerned, [one for one in silent if runs(name, one)])
