"""Checks of the cluster."""

from __future__ import annotations

from collections.abc import Iterator

from ood.cli.connection import responses
from ood.cli.console.text import pluralize
from ood.cli.doctor.facts import FAIL, OK, WARN, CheckResult, MachineFacts
from ood.cli.status.problems import is_reported
from ood.errors import Remedy
from ood.model.cluster.advice import gather_remedy
from ood.model.cluster.risks import DOWN

CLOCK_SKEW_MS_MAX = 1000
"""Clock skew to report: it exceeds the response latency, and misorders merged logs."""
EXPIRY_WARNING_DAYS = 60
"""Machines renew their certificates half a year before they expire, so fewer days mean a
failure.
"""


def check_quorum(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that the cluster has a quorum, and would keep it if another machine failed."""
    machines = facts.members
    if facts.cluster is None or not machines:
        return
    total, needed = len(machines), len(machines) // 2 + 1
    unreachable = [one["name"] for one in machines if not one["answers"]]
    answering = total - len(unreachable)
    summary = f"{answering} of {pluralize(total, 'server')} reachable"
    if not facts.cluster["majority"]:
        if "the cluster" not in facts.problem_subjects("machine"):  # it has only just begun
            text = f"the cluster of {pluralize(total, 'server')} has no quorum: changes are refused"
            yield CheckResult(FAIL, "cluster", text, f"start servers until {needed} are reachable")
        return
    for one in machines:
        if one["name"] in unreachable and one["name"] not in facts.problem_subjects("machine"):
            text = f"{one['name']} ({one['address']}) doesn't respond"
            yield CheckResult(
                FAIL, "cluster", text, Remedy("start it, then run there", "ood doctor")
            )
    if answering > needed:
        yield CheckResult(OK, "cluster", f"{summary}; the quorum survives if one fails")
    else:
        text = f"{summary}: if one more fails, changes are refused, and apps with a standby stop"
        add = Remedy("add a server; a witness is enough", "ood help cluster join")
        yield CheckResult(
            WARN, "cluster", text, f"start {', '.join(unreachable)}" if unreachable else add
        )


def check_single_points(facts: MachineFacts) -> Iterator[CheckResult]:
    """Name the apps that the loss of one member would stop."""
    for machine in (member["name"] for member in facts.members if member["answers"]):
        apps = [
            risk["app"]
            for risk in facts.risks
            if risk["machine"] == machine and risk["outage"] == DOWN
        ]
        if apps:
            text = f"{', '.join(apps)} can't run without {machine}"
            yield CheckResult(
                WARN, "cluster", text, Remedy("to see the data at risk", "ood cluster")
            )


def check_local_data(facts: MachineFacts) -> Iterator[CheckResult]:
    """Warn about apps that run on several servers with separate persistent files on each."""
    servers = [one["name"] for one in facts.members if not one["witness"]]
    for name, app in facts.configured.items():
        machines = app.machines or servers
        risks = [risk for risk in facts.risks if risk["app"] == name]
        holders = [risk for risk in risks if risk["files"] and app.release]
        paths = app.shared or sorted({path for risk in holders for path in risk["files"]})
        if (
            app.is_program
            and paths
            and len(machines) > 1
            and name not in facts.problem_subjects("split_uploads")
        ):
            ranked = sorted(holders or risks, key=lambda risk: not risk["databases"])
            homes = [risk["machine"] or machines[0] for risk in ranked] or machines
            remedy = gather_remedy(name, homes if holders else homes[:1])
            text = f"{name} has separate files on each server: {', '.join(paths)}"
            yield CheckResult(WARN, "data", text, remedy)


def check_machines(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check each cluster member's reported faults, clock, ood version and certificate expiry."""
    for one in facts.members:
        listed = [problem for problem in facts.problems if problem["subject"] == one["name"]]
        for text in one.get("troubles", ()):
            if is_reported(text.partition("; ")[0], listed):
                continue
            fix = Remedy(f"on {one['name']}, see", "journalctl -u ood -n 50")
            yield CheckResult(FAIL, "cluster", f"{one['name']}: {text}", fix)
        if "time" in one:
            yield from _clock(one)
            yield from _version(one, facts)
            yield from _certificate(one, facts.days_until(one["certificateNotAfter"]))


def check_floating_ips(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that each floating IP is held by exactly one machine."""
    for one in facts.floating:
        address, machines = one["address"], one["machines"]
        if len(machines) == 1:
            yield CheckResult(OK, "address", f"{address} is on {machines[0]}")
        elif machines:
            text = f"{address} is on {' and '.join(machines)}: visitors may reach either"
            yield CheckResult(
                FAIL,
                "address",
                text,
                Remedy("check that they can reach each other", "ood cluster"),
                code="address_shared",
                subject=address,
            )
        else:
            yield CheckResult(
                FAIL,
                "address",
                f"{address} is not assigned to any server",
                Remedy("", "ood cluster address"),
                code="address_unassigned",
                subject=address,
            )


def _clock(one: responses.MachineListMachine) -> Iterator[CheckResult]:
    ahead = one["clockAheadMs"]
    if abs(ahead) > CLOCK_SKEW_MS_MAX:
        how = "ahead of" if ahead > 0 else "behind"
        text = f"the clock of {one['name']} is {abs(ahead) / 1000:.1f} s {how} this server's"
        yield CheckResult(
            WARN,
            "clock",
            text,
            Remedy("on both servers", "timedatectl set-ntp true"),
            code="clock_skew",
            subject=one["name"],
        )


def _version(one: responses.MachineListMachine, facts: MachineFacts) -> Iterator[CheckResult]:
    if facts.service_version and one["version"] != facts.service_version:
        text = (
            f"{one['name']} runs ood {one['version']}, but this server runs {facts.service_version}"
        )
        yield CheckResult(WARN, "version", text, "install the same version on all servers")


def _certificate(one: responses.MachineListMachine, days: int) -> Iterator[CheckResult]:
    if days < EXPIRY_WARNING_DAYS:
        text = f"the cluster certificate of {one['name']} expires in {pluralize(days, 'day')}"
        fix = Remedy(
            f"on {one['name']}, restart ood; if that doesn't renew it", "journalctl -u ood -n 50"
        )
        yield CheckResult(
            WARN if days >= 1 else FAIL,
            "certificate",
            text,
            fix,
            code="member_certificate",
            subject=one["name"],
        )
