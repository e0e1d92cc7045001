"""``ood why``: explains why an app is failing, slow, leaking or crashing."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import takewhile
from shlex import quote

import click

from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError
from ood.cli.connection.concurrency import for_each
from ood.cli.console.output import Output, adapt_sudo
from ood.cli.console.text import binary_size, format_duration, one_line, pluralize
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext
from ood.cli.status.diagnoses import (
    is_diagnosed,
    recent_errors,
    show_diagnoses,
    show_errors,
    without_diagnosis,
)
from ood.cli.status.problems import Findings, ask_findings, remedies_in
from ood.cli.status.tables import unreachable_servers, warn_of_unreachable
from ood.model.monitoring.conditions import DOWN
from ood.model.remarks import not_ready_text
from ood.model.security.findings import INTRUSION

REQUESTS_SHOWN = 8
"""Requests in flight to show; --json has them all."""
GROWTH_SHOWN_BYTES = 1 << 20
"""Minimum growth of memory in a minute that may explain a death."""
LABEL_WIDTH = 11
DEATHS_DEFAULT = 3
"""Deaths to show: a screenful."""
DEATHS_MAX = 20
"""Deaths that the service remembers for each app."""


@command("why", "ood why", "ood why example.com", "ood why example.com -n 1", "ood why --json")
@click.argument("app", type=APP, required=False)
@click.option(
    "-n",
    "--number",
    type=click.IntRange(1, DEATHS_MAX),
    metavar="N",
    help=f"Number of crashes (default: {DEATHS_DEFAULT}; with --json, all).",
)
async def why_command(session: CommandContext, app: str | None, number: int | None) -> None:
    """Explain why an app is failing, slow, leaking or crashing, and what to do about it.

    Also shows the app's problems, recent errors, intrusion alerts, sandbox denials and autoscaling
    events, and the environment variables that ood has set. Without APP, shows the diagnoses and the
    latest crashes of all apps.
    """
    limit = number or (DEATHS_MAX if session.output.json else DEATHS_DEFAULT)
    await (_latest(session, limit) if app is None else _of_one(session, app, limit))


async def _of_one(session: CommandContext, app: str, number: int) -> None:
    found = await session.client.ask(routes.list_deaths(app))
    deaths = _most_informative(found["deaths"], number)
    output = session.output
    warn_of_unreachable(output, found.get("silent", ()), "crashes")
    status = await session.client.ask(routes.get_app(app))
    alerts = _alerts_in(status)
    findings = (await ask_findings(session)).about([status["name"], *status["parts"]])
    variables = await _variables_of_ood(session, app) if status["release"] else []
    name = status["name"]
    diagnostics = await _diagnostics_of(session, (name, *status["parts"]))
    own = diagnostics[name]
    if output.json:
        output.value(
            {
                **found,
                "deaths": deaths,
                "signs": alerts,
                "problems": findings.problems,
                "advice": findings.advice,
                "variables": variables,
                "diagnoses": _flatten(diagnostics),
                "errors": own["errors"],
            }
        )
        return
    _show_worst_first(output, findings, diagnostics, implied=name)
    _show_alerts(output, app, alerts)
    _show_scaling_events(output, app, found["resizings"][:number])
    _show_denials(output, app, found["refusals"])
    for text in found["needs"]:
        if not findings.mentions(text):
            output.sentence(not_ready_text(text, app))
    grouped = found["lastErrors"] if recent_errors(own) else []
    for text in found["symptoms"]:
        if text not in grouped and not findings.mentions(text):
            output.sentence(f"{app}: {text}")
    show_errors(output, app, own, deaths)
    _show_deaths(output, app, deaths, found)
    if not own["enabled"]:
        output.advise("To turn diagnostics on", f"ood config -a {quote(app)} -s diagnostics true")
    _show_variables(output, app, variables)


def _flatten(diagnostics: Mapping[str, responses.AppDiagnostics]) -> list[dict[str, object]]:
    return [
        {"app": app, **diagnosis}
        for app, found in diagnostics.items()
        for diagnosis in found["diagnoses"]
    ]


async def _variables_of_ood(session: CommandContext, app: str) -> list[str]:
    """Return the names of the variables that neither the user nor the project has set."""
    from ood.model.document import FOUND

    try:
        settings = await session.client.ask(routes.get_app_config(app))
    except ApiError:  # read-only users see no settings
        return []
    origins = settings.get("origins", {})
    return sorted(name for name in settings["env"] if origins.get(f"env.{name}") == FOUND)


def _show_variables(output: Output, app: str, names: Sequence[str]) -> None:
    if names:
        quoted = quote(app)
        output.sentence(f"Environment variables that ood has set: {', '.join(names)}")
        output.sentence("  For the reasons", f"ood plan {quoted} --current")
        output.sentence("  To remove one", f"ood env {quoted} --unset NAME && ood restart {quoted}")


def _show_deaths(
    output: Output, app: str, deaths: Sequence[responses.DeathReport], found: responses.DeathList
) -> None:
    if not deaths:
        output.say(f"No worker of {app} has crashed.")
        return
    for death in deaths:
        _show(output, app, death)
        output.say()
    if found["pattern"]:
        output.say_coloured(f"{found['pattern']}.", "yellow")
    others = len(found["deaths"]) - len(deaths)
    if others:
        command = f"ood why {quote(app)} -n {len(found['deaths'])}"
        output.advise(pluralize(others, "earlier crash", "earlier crashes"), command)


def _show_worst_first(
    output: Output,
    findings: Findings,
    diagnostics: Mapping[str, responses.AppDiagnostics],
    *,
    implied: str = "",
) -> None:
    """Show the diagnoses after the problems that are worse than those that they explain."""

    def is_worse(problem: responses.Problem) -> bool:
        return not is_diagnosed(problem, diagnostics)

    problems = findings.problems
    first = [*takewhile(is_worse, problems)]
    if len(first) == len(problems):
        first = [problem for problem in problems if problem.get("condition") == DOWN]
    _show_findings(output, Findings(first), diagnostics)
    show_diagnoses(output, diagnostics, implied=implied)
    others = [problem for problem in problems if problem not in first]
    _show_findings(output, Findings(others, findings.advice), diagnostics)


def _show_findings(
    output: Output, findings: Findings, diagnostics: Mapping[str, responses.AppDiagnostics]
) -> None:
    """Show the list, without what this command shows in more detail."""
    problems = [_without_pointer(each) for each in findings.problems if each["kind"] != INTRUSION]
    problems = [
        without_diagnosis(one, diagnostics[one["subject"]])
        if is_diagnosed(one, diagnostics)
        else one
        for one in problems
    ]
    advice = [
        _without_pointer(note)
        for note in findings.advice
        if note["kind"] != INTRUSION and not is_diagnosed(note, diagnostics)
    ]
    Findings(problems, advice).show(output)
    if problems or advice:
        output.say()


def _without_pointer(finding: responses.Problem) -> responses.Problem:
    others = (each for each in remedies_in(finding) if not each.command.startswith("ood why"))
    remedies: list[responses.Remedy] = [
        {"text": remedy.text, "command": remedy.command, "actions": []} for remedy in others
    ]
    return {**finding, "command": "", "remedies": remedies}


def _alerts_in(status: responses.AppStatus) -> list[responses.SecurityFinding]:
    return [finding for finding in status["findings"] if finding["kind"] == INTRUSION]


def _show_alerts(output: Output, app: str, alerts: Sequence[responses.SecurityFinding]) -> None:
    """Show intrusion alerts, and what to do about them."""
    if not alerts:
        return
    for alert in alerts:
        output.say_coloured(f"{alert['since']}  {app}: {alert['cause']}", "red")
    for line in (
        "If you can't explain this, see: ood help incident-response",
        f"If the programs belong to the app: ood dismiss {quote(app)} --expected",
    ):
        output.sentence(f"  {line}", hang=4)
    output.say()


def _show_scaling_events(
    output: Output, app: str, events: Sequence[responses.ScalingEvent]
) -> None:
    """Show how ood has changed the number of an app's workers."""
    for one in events:
        what = (
            f"{one['before']} → {pluralize(one['workers'], 'worker')}"
            if one["workers"]
            else "asleep"
        )
        where = f" on {one['machine']}" if "machine" in one else ""
        output.sentence(f"{one['time']}  {app}{where}: {what}, {one['reason']}")
    if events:
        output.say()


def _show_denials(output: Output, app: str, denials: Sequence[responses.SandboxDenial]) -> None:
    """Show the operations that the sandbox has denied."""
    for denial in denials:
        where = f" on {denial['machine']}" if "machine" in denial else ""
        output.say_coloured(f"{denial['time']}  {app}{where}: {denial['explanation']}", "yellow")
        advice = adapt_sudo(denial["advice"])
        output.sentence(f"  {'what to do':<{LABEL_WIDTH}} {advice}", hang=LABEL_WIDTH + 3)
        output.say()


def _most_informative(
    deaths: Sequence[responses.DeathReport], number: int
) -> list[responses.DeathReport]:
    """Return the newest deaths, preferring different causes.

    An app that can't start dies every few seconds, and the cause may have changed since.
    """
    first: dict[tuple[str, str, str], int] = {}
    for position, death in enumerate(deaths):
        first.setdefault((death["release"], death["cause"], death["reason"]), position)
    rest = (position for position in range(len(deaths)) if position not in {*first.values()})
    return [deaths[position] for position in sorted([*first.values(), *rest][:number])]


async def _diagnostics_of(
    session: CommandContext, apps: Sequence[str]
) -> dict[str, responses.AppDiagnostics]:
    found = await for_each(apps, lambda app: session.client.ask(routes.get_diagnostics(app)))
    return dict(zip(apps, found, strict=True))


async def _latest(session: CommandContext, number: int) -> None:
    """Show the diagnoses of all apps, and their last deaths, newest first."""
    apps = await session.client.ask(routes.list_apps())
    warn_of_unreachable(session.output, unreachable_servers(apps), "crashes")
    findings = (await ask_findings(session)).about()
    names = [app["name"] for app in apps["apps"]]
    diagnostics = await _diagnostics_of(session, names)
    if not session.output.json:
        _show_worst_first(session.output, findings, diagnostics)
        for status in apps["apps"]:
            _show_alerts(session.output, status["name"], _alerts_in(status))
    answers = await for_each(names, lambda name: session.client.ask(routes.list_deaths(name)))
    found = [
        (death["time"], name, death)
        for name, answer in zip(names, answers, strict=True)
        for death in answer["deaths"]
    ]
    found = sorted(found, key=lambda one: one[:2], reverse=True)[:number]
    if session.output.json:
        deaths = [{"app": name, **death} for _, name, death in found]
        session.output.value(
            {
                "deaths": deaths,
                "problems": findings.problems,
                "advice": findings.advice,
                "diagnoses": _flatten(diagnostics),
            }
        )
    elif not found:
        session.output.say("No worker has crashed.")
    else:
        for _, name, death in found:
            _show(session.output, name, death)
            session.output.say()


def _show(output: Output, app: str, death: responses.DeathReport) -> None:
    who = death["task"] or f"worker {death['instance']}"
    if "machine" in death:
        who += f" on {death['machine']}"
    if death["pid"] is not None:
        who += f" (process {death['pid']})"
    output.say_coloured(f"{death['time']}  {app}: {who} {one_line(death['reason'])}", "red")
    for label, text in (
        ("cause", death["explanation"]),
        ("error", death["error"]),
        ("what to do", adapt_sudo(death["advice"])),
    ):
        if text:
            output.sentence(f"  {label:<{LABEL_WIDTH}} {text}", hang=LABEL_WIDTH + 3)
    for label, texts in _details(death):
        for position, text in enumerate(texts):
            begin = label if position == 0 else ""
            output.say(f"  {begin:<{LABEL_WIDTH}} {text}")


def _details(death: responses.DeathReport) -> Iterable[tuple[str, list[str]]]:
    """Yield labels with their lines."""
    if death["pid"] is not None:
        yield "uptime", [format_duration(death["uptimeMs"])]
    if death["release"]:
        yield "release", [death["release"]]
    if death["memoryBytes"]:
        yield "memory", [_memory(death)]
    if death["requests"]:
        yield "in flight", _requests(death["requests"])
    if death["stack"]:
        yield "stack", list(death["stack"])
    if death["log"]:
        yield "last lines", list(death["log"])


def _memory(death: responses.DeathReport) -> str:
    text = binary_size(death["memoryBytes"])
    growth = death["memoryGrowth"]
    if growth is None or abs(growth) < GROWTH_SHOWN_BYTES:
        return text
    how = "growing" if growth > 0 else "shrinking"
    return f"{text}, {how} by {binary_size(round(abs(growth)))} a minute"


def _requests(requests: list[responses.RequestInFlight]) -> list[str]:
    lines = [_request(one) for one in requests[:REQUESTS_SHOWN]]
    rest = len(requests) - len(lines)
    return [*lines, f"and {pluralize(rest, 'other')}"] if rest else lines


def _request(request: responses.RequestInFlight) -> str:
    age = request["ageMs"]
    since = (
        ""
        if age is None
        else f" (for {age} ms)"
        if age < 1000
        else f" (for {format_duration(age)})"
    )
    return f"{request['method']} {request['path']}{since}"
