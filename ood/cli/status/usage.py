"""``ood usage``."""

from __future__ import annotations

import re

import click

from ood.cli.connection import responses, routes
from ood.cli.console.text import binary_size
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext
from ood.model.monitoring.usage import MONTH_PATTERN

_NUMBERS = ("requests", "sent", "cpu", "memory", "disk", "served")


@command("usage", "ood usage", "ood usage --month 2027-01 --csv shop blog")
@click.argument("apps", metavar="[APP]...", type=APP, nargs=-1)
@click.option("--month", metavar="YYYY-MM", help="The month (default: the current one).")
@click.option("--csv", is_flag=True, help="Print exact figures for a spreadsheet.")
async def usage_command(
    session: CommandContext, apps: tuple[str, ...], month: str | None, csv: bool
) -> None:
    """Show what each app has used in a month.

    CPU is hours, minutes and seconds, MEMORY an average, and SERVED the share of time in which the
    app was available. See: ood help metrics
    """
    output = session.output
    if month is not None and not re.fullmatch(MONTH_PATTERN, month):
        raise click.BadParameter(f"{month!r} is not a month such as 2027-01", param_hint="--month")
    if csv and output.json:
        raise click.UsageError("choose either --csv or --json")
    query = {"month": month, "apps": ",".join(apps), "csv": "true" if csv else ""}
    given = {key: value for key, value in query.items() if value}
    report = await session.client.ask(routes.get_usage().with_query(given))
    if output.json:
        output.value(report)
        return
    if csv:
        for line in (report.get("csv") or "").splitlines():
            output.say(line)
    elif report["apps"]:
        output.table(("app", *_NUMBERS), [*map(_row, report["apps"])], _NUMBERS)
    for note in report["notes"]:
        output.remark(note)


def _row(usage: responses.AppUsage) -> tuple[str, ...]:
    minutes, seconds = divmod(round(usage["cpuSeconds"]), 60)
    disk, served = usage["diskBytes"], usage["servedPercent"]
    return (
        f"{usage['app']} (deleted)" if usage["deleted"] else usage["app"],
        str(usage["requests"]),
        binary_size(usage["bytesSent"]),
        f"{minutes // 60}:{minutes % 60:02}:{seconds:02}",
        binary_size(usage["memoryBytes"]),
        "" if disk is None else binary_size(disk),
        "" if served is None else f"{served:g}%",
    )
