"""``ood doctor``: runs the checks, and shows findings with their fixes."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import TypeVar

from ood.cli.cluster.risks import fetch_risks
from ood.cli.connection import routes
from ood.cli.connection.access import ApiError
from ood.cli.connection.concurrency import for_each
from ood.cli.connection.requests import Request
from ood.cli.console.output import Output, adapt_sudo
from ood.cli.console.text import pluralize
from ood.cli.doctor import apps, cluster, firewall, machine, sandbox, service
from ood.cli.doctor.facts import FAIL, OK, WARN, CheckResult, MachineFacts, ServiceAnswers
from ood.cli.doctor.gather import gather_facts
from ood.cli.root import command
from ood.cli.session import CommandContext, Invocation
from ood.errors import OodError, remedies_of
from ood.model.remarks import CHECKUP

T = TypeVar("T")

CHECKS: tuple[Callable[[MachineFacts], Iterator[CheckResult]], ...] = (
    service.check_service,
    service.check_unit,
    service.check_problems,
    cluster.check_quorum,
    cluster.check_single_points,
    cluster.check_floating_ips,
    service.check_document,
    service.check_permissions,
    service.check_privileges,
    service.check_ports,
    firewall.check_firewall,
    machine.check_node,
    machine.check_npm,
    apps.check_apps,
    service.check_app_states,
    service.check_notify,
    service.check_backups,
    service.check_database_connections,
    service.check_redis,
    sandbox.check_sandbox,
    machine.check_sshd,
    apps.check_stickiness,
    apps.check_upstreams,
    apps.check_dns,
    service.check_certificates,
    machine.check_disk,
    machine.check_open_files_limit,
    machine.check_clock,
    cluster.check_machines,
    cluster.check_local_data,
    machine.check_kernel,
)
"""All checks, the most important first."""


def run_checks(facts: MachineFacts) -> list[CheckResult]:
    """Run all checks of ``ood doctor``, and return their results, each fault only once."""
    results = [finding for check in CHECKS for finding in check(facts)]
    found = [result.text for result in results if result.code]
    return [
        result
        for result in results
        if result.check != CHECKUP or not any(text in result.text for text in found)
    ]


COLOURS = {OK: "", WARN: "yellow", FAIL: "red"}
LABELS = {
    "address": "floating IP",
    "confinement": "sandbox",
    "hole": "security",
    "machine": "server",
    "newer_version": "update",
    "no_password": "security",
    "forward_auth": "security",
    "several_ports": "ports",
    "unchecked": "security",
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
GAPS_SECONDS = 60.0
"""Timeout for what backups lack, for which the service may first analyse each app's code."""


class UnhealthyError(OodError):
    """A check found a problem that keeps ood from working."""

    code = "unhealthy"


class ServiceQuery:
    """Fetches the service's state. The service may lack any route but the first two.

    :ivar answers: the responses so far.
    """

    def __init__(self, session: CommandContext, answers: ServiceAnswers) -> None:
        self._session, self.answers = session, answers

    async def run(self) -> None:
        self.answers["version"] = (await self._get(routes.get_version()))["ood"]
        self.answers["settings"] = await self._get(routes.get_settings())
        parts = (self._backups, self._apps, self._connections, self._sandbox, self._sshd)
        with self._session.waiting("checking the apps and their backups"):
            await for_each(parts, lambda part: part())

    async def _get(self, request: Request[T], seconds: float = ANSWER_SECONDS) -> T:
        return await self._session.client.ask(request, timeout=seconds)

    async def _apps(self) -> None:
        answers, is_cluster = self.answers, False
        with suppress(ApiError):
            listed = await self._get(routes.list_problems())
            answers["problems"], answers["advice"] = listed["problems"], listed.get("advice", [])
        with suppress(ApiError):
            apps = await self._get(routes.list_apps())
            answers["apps"], is_cluster = apps["apps"], "machines" in apps
        with suppress(ApiError):
            answers["certificates"] = (await self._get(routes.list_certificates()))["certificates"]
        if is_cluster:
            answers["cluster"] = await self._get(routes.list_machines())
            answers["addresses"] = (await self._get(routes.list_addresses()))["addresses"]
            answers["risks"] = await fetch_risks(self._session)

    async def _backups(self) -> None:
        answers = self.answers
        try:
            answers["backups"] = await self._get(routes.get_backups())
            answers["gaps"] = (await self._get(routes.list_backup_gaps(), GAPS_SECONDS))["gaps"]
        except OodError as error:
            is_unsupported = isinstance(error, ApiError) and "backups" not in answers
            answers["backups_fault"] = "" if is_unsupported else error.message

    async def _connections(self) -> None:
        with suppress(OodError):
            listed = await self._get(routes.list_connections())
            self.answers["connections"] = listed["connections"]

    async def _sshd(self) -> None:
        with suppress(OodError):
            self.answers["ssh_faults"] = (await self._get(routes.list_ssh_faults()))["faults"]

    async def _sandbox(self) -> None:
        with suppress(OodError):
            self.answers["confinement"] = await self._get(routes.get_confinement())


def query_service(invocation: Invocation) -> tuple[ServiceAnswers, OodError | None]:
    """Fetch the service's state for ``ood doctor``; return the responses and any error."""
    answers: ServiceAnswers = {}
    try:
        invocation.run(lambda session: ServiceQuery(session, answers).run())
    except OodError as error:
        return {}, error
    return answers, None


def report_findings(output: Output, facts: MachineFacts) -> None:
    """Run the checks of ``ood doctor``, and print their results and a summary.

    :raises UnhealthyError: a check failed.
    """
    findings = run_checks(facts)
    failed = sum(one.level == FAIL for one in findings)
    warned = sum(one.level == WARN for one in findings)
    if output.json:
        plain = [one.json_fields() for one in findings]
        output.value({"ok": not failed, "findings": plain})
    else:
        for finding in findings:
            _write(output, finding)
        output.say()
    if failed:
        raise UnhealthyError(f"{pluralize(failed, 'failure')} and {pluralize(warned, 'warning')}")
    if not output.json:
        output.say(
            f"No failures, {pluralize(warned, 'warning')}." if warned else "No problems found."
        )


def _write(output: Output, finding: CheckResult) -> None:
    label = LABELS.get(finding.check, finding.check)
    output.say_coloured(
        adapt_sudo(f"{finding.level:<4}  {label:<11}  {finding.text}"),
        COLOURS[finding.level],
    )
    if finding.level != OK:
        for fix in remedies_of(finding.hint):
            output.advise(f"{'':<19}→ {fix}")


@command("doctor", "ood doctor", "sudo ood doctor", "ood doctor --json")
def doctor_command(invocation: Invocation) -> None:
    """Check the service, its apps and the server, and suggest fixes.

    Also works while the service is down. The exit status is 1 if a check fails.
    """
    invocation.require_local("doctor")
    answers, fault = query_service(invocation)
    report_findings(invocation.output, gather_facts(invocation.home_path, answers, fault))
