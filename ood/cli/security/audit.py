"""``ood audit``: known vulnerabilities in apps' packages."""

from __future__ import annotations

from collections.abc import Sequence
from shlex import quote

import click
import msgspec

from ood.cli.connection import routes
from ood.cli.console.output import Output
from ood.cli.console.text import pluralize, shorten_middle
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext, DegradedError
from ood.errors import NotFoundError, Remedy
from ood.model.apps.types import PROGRAMS
from ood.model.security.vulnerabilities import AuditReport, Vulnerability, malware_advice

COLUMNS = ("severity", "package", "version", "fixed in", "advisory", "title")
TITLE_CHARACTERS = 70


def _statuses() -> dict[str, dict[str, str]]:
    return {
        "Exit status": {
            "0": "all packages were scanned, and no critical vulnerability is open",
            "3": "a critical vulnerability is open, or a scan failed",
        }
    }


@command(
    "audit",
    "ood audit",
    "ood audit example.com",
    "ood audit example.com --acknowledge GHSA-9qr9-h5gf-34mp",
    notes=_statuses,
)
@click.argument("app", type=APP, required=False)
@click.option(
    "--acknowledge",
    metavar="ADVISORY",
    multiple=True,
    help="Ignore a vulnerability that doesn't affect the app; may be repeated.",
)
async def audit_command(
    session: CommandContext, app: str | None, acknowledge: tuple[str, ...]
) -> None:
    """Scan the packages of one app, or of all apps, for known vulnerabilities.

    Package names and versions are sent to each app's npm registry.
    """
    if acknowledge:
        if app is None:
            raise click.UsageError("--acknowledge needs an APP")
        await _acknowledge(session, app, acknowledge)
        return
    names = [app] if app else await _programs(session)
    reports = []
    for name in names:
        with session.waiting(f"scanning {name}"):
            answer = await session.client.ask(routes.audit_app(name), {})
        reports.append(msgspec.convert(answer, AuditReport))
        if not session.output.json:
            _show(session.output, reports[-1])
    if session.output.json:
        session.output.value({"audits": msgspec.to_builtins(reports)})
    elif not reports:
        session.output.say("There are no apps with packages.")
    if any(
        report.fault or any(vulnerability.is_urgent for vulnerability in report.holes)
        for report in reports
    ):
        raise DegradedError


async def _programs(session: CommandContext) -> list[str]:
    apps = (await session.client.ask(routes.list_apps()))["apps"]
    return [app["name"] for app in apps if app["type"] in PROGRAMS or app["release"]]


async def _acknowledge(session: CommandContext, app: str, typed: Sequence[str]) -> None:
    report = msgspec.convert(await session.client.ask(routes.get_audit(app)), AuditReport)
    known = {
        vulnerability.advisory.lower(): vulnerability.advisory for vulnerability in report.holes
    }
    for name in typed:
        if name.lower() not in known:
            raise NotFoundError(
                f"{app} has no vulnerability {name}",
                Remedy("to list them", f"ood audit {quote(app)}"),
            )
    names = [known[name.lower()] for name in typed]
    before = (await session.client.ask(routes.get_app_config(app))).get("acknowledged", ())
    after = list(dict.fromkeys((*before, *names)))
    answer = await session.client.ask(routes.change_app(app), {"acknowledged": after})
    if session.output.json:
        session.output.value({"acknowledged": after, "changed": answer["changed"]})
    else:
        session.output.sentence(
            f"{app}: acknowledged {', '.join(names)}. To report all vulnerabilities again",
            f"ood config -a {quote(app)} --unset acknowledged",
        )


def _show(output: Output, report: AuditReport) -> None:
    app, packages = report.app, pluralize(report.packages, "package")
    found = [vulnerability for vulnerability in report.holes if vulnerability.is_open]
    if report.fault:
        output.sentence(f"{app}: {report.unchecked}.")
    elif not report.packages:
        output.sentence(f"{app}: no packages are installed.")
    elif report.holes:
        total = pluralize(len(found), "open vulnerability", "open vulnerabilities")
        output.sentence(f"{app}: {total} in {packages}.")
    else:
        output.sentence(f"{app}: no known vulnerabilities in {packages}.")
    if report.skipped:
        scopes = ", ".join(report.skipped)
        output.sentence(
            f"{app}: {scopes} not scanned, because the registry provides no advisories."
        )
    if rows := [
        _row(vulnerability) for vulnerability in report.holes if not vulnerability.development
    ]:
        output.table(COLUMNS, rows)
    for vulnerability in found:
        if vulnerability.is_urgent and vulnerability.remedy:
            output.sentence(
                f"{vulnerability.package}: {vulnerability.remedy}. {vulnerability.url}".rstrip()
            )
    if tools := sorted(
        {vulnerability.package for vulnerability in report.holes if vulnerability.development}
    ):
        output.sentence(f"Not counted (development dependencies only): {', '.join(tools)}.")
    if report.fixes:
        names = ", ".join(dict.fromkeys(fix.package for fix in report.fixes))
        output.sentence(f"To update {names}", f"ood update {quote(app)} --security")
    if any(vulnerability.malware for vulnerability in found):
        output.sentence(f"Once the malware is gone, {malware_advice(app)}")


def _row(vulnerability: Vulnerability) -> list[str]:
    severity = (
        "acknowledged"
        if vulnerability.acknowledged
        else "malware"
        if vulnerability.malware
        else vulnerability.severity
    )
    title = shorten_middle(vulnerability.title, TITLE_CHARACTERS)
    return [
        severity,
        vulnerability.package,
        vulnerability.version,
        vulnerability.fixed_in,
        vulnerability.advisory,
        title,
    ]
