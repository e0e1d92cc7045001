"""``ood doctor``: runs the checks, and shows findings with their fixes."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import asdict
from typing import Any

from ood.cli.connection.access import ApiError
from ood.cli.console.output import Output, adapt_sudo
from ood.cli.console.text import count
from ood.cli.doctor import apps, cluster, confinement, exposure, firewall, machine, service
from ood.cli.doctor.facts import FAIL, OK, WARN, Finding, MachineFacts
from ood.cli.doctor.gather import gather
from ood.cli.root import command
from ood.cli.session import CommandContext, Invocation
from ood.errors import OodError

CHECKS: tuple[Callable[[MachineFacts], Iterator[Finding]], ...] = (
    service.check_service,
    service.check_unit,
    service.check_problems,
    cluster.check_majority,
    cluster.check_floating,
    service.check_document,
    service.check_permissions,
    service.check_privileges,
    service.check_ports,
    firewall.check_firewall,
    machine.check_node,
    machine.check_npm,
    apps.check_apps,
    service.check_states,
    service.check_error_pages,
    service.check_notify,
    service.check_backups,
    service.check_connections,
    exposure.check_exposure,
    confinement.check_confinement,
    apps.check_stickiness,
    apps.check_upstreams,
    apps.check_names,
    service.check_certificates,
    machine.check_disk,
    machine.check_files,
    machine.check_clock,
    cluster.check_machines,
    cluster.check_data,
    machine.check_kernel,
)
"""All checks, the most important first."""


def examine(facts: MachineFacts) -> list[Finding]:
    return [finding for check in CHECKS for finding in check(facts)]


COLOURS = {OK: "", WARN: "yellow", FAIL: "red"}
LABELS = {
    "address": "floating IP",
    "confinement": "sandbox",
    "hole": "security",
    "machine": "server",
    "processor": "cpu",
    "rights": "permissions",
    "spin": "event loop",
    "unready": "not ready",
    "unsaved": "config",
    "unwatched": "monitoring",
}
"""Display names for checks and kinds of problems; JSON output has the keys."""
ANSWER_SECONDS = 5.0
"""Timeout for the service's response; a healthy service takes a millisecond."""


class UnhealthyError(OodError):
    """A check found a problem that keeps ood from working."""

    code = "unhealthy"


def ask(invocation: Invocation) -> tuple[dict[str, Any], OodError | None]:
    """Query the service; return its answers, and the error if the query failed."""
    answers: dict[str, Any] = {}

    async def work(session: CommandContext) -> None:

        client = session.client
        version = await client.ask("GET", "/version", timeout=ANSWER_SECONDS)
        answers["version"] = version["ood"]
        answers["settings"] = await client.ask("GET", "/settings", timeout=ANSWER_SECONDS)
        for what in ("problems", "apps", "certificates"):
            with suppress(ApiError):  # the service may lack this route
                answers.update(await client.ask("GET", f"/{what}", timeout=ANSWER_SECONDS))
        with suppress(OodError):
            answers["backups"] = await client.ask("GET", "/backups", timeout=ANSWER_SECONDS)
            answers.update(await client.ask("GET", "/backups/gaps", timeout=ANSWER_SECONDS))
        with suppress(OodError):
            path = "/databases/connections"
            answers.update(await client.ask("GET", path, timeout=ANSWER_SECONDS))
        with suppress(OodError):
            answers["confinement"] = await client.ask("GET", "/confinement", timeout=ANSWER_SECONDS)
        if "machines" in answers:
            answers["cluster"] = await client.ask("GET", "/machines", timeout=ANSWER_SECONDS)
            answers.update(await client.ask("GET", "/cluster/addresses", timeout=ANSWER_SECONDS))

    try:
        invocation.run(work)
    except OodError as error:
        return {}, error
    return answers, None


def report(output: Output, facts: MachineFacts) -> None:
    """Show the findings.

    :raises UnhealthyError: a check failed.
    """
    findings = examine(facts)
    failed = sum(one.level == FAIL for one in findings)
    warned = sum(one.level == WARN for one in findings)
    if output.json:
        plain = [asdict(one) for one in findings]
        output.value({"ok": not failed, "findings": plain})
    else:
        for finding in findings:
            _write(output, finding)
        output.say()
    if failed:
        raise UnhealthyError(f"{count(failed, 'failure')} and {count(warned, 'warning')}")
    if not output.json:
        output.say(f"No failures, {count(warned, 'warning')}." if warned else "No problems found.")


def _write(output: Output, finding: Finding) -> None:
    label = LABELS.get(finding.check, finding.check)
    output.painted(
        adapt_sudo(f"{finding.level:<4}  {label:<11}  {finding.text}"),
        COLOURS[finding.level],
    )
    if finding.fix and finding.level != OK:
        output.advise(f"{'':<19}→ {finding.fix}")


@command("doctor", "ood doctor", "sudo ood doctor", "ood doctor --json")
def doctor_command(invocation: Invocation) -> None:
    """Check the service, its apps and the server, and suggest fixes.

    Also works while the service is down. The exit status is 1 if a check fails.
    """
    invocation.require_local("doctor")
    answers, fault = ask(invocation)
    report(invocation.output, gather(invocation.home_path, answers, fault))
