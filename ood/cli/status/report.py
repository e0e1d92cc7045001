"""``ood report``."""

from __future__ import annotations

import click

from ood.cli.connection import routes
from ood.cli.connection.access import ApiError
from ood.cli.connection.requests import Request, segment
from ood.cli.files import save_file
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext
from ood.common.clock import to_rfc3339, wall_time
from ood.common.html_report import report_template


@command("report", "ood report shop.example", "ood report shop.example -o shop.html")
@click.argument("app", type=APP)
@click.option("-o", "--output", "file", metavar="FILE", help="Default: APP-report.html.")
async def report_command(session: CommandContext, app: str, file: str | None) -> None:
    """Write an HTML report for an app's developer.

    It has the diagnoses, errors, routes, charts, versions and the latest CPU profile, but no
    settings or client addresses. Error messages are masked, but names can remain in them. The file
    opens without a network.
    """
    name = (await session.client.ask(routes.get_app(app)))["name"]
    template = report_template()
    missing: list[str] = []
    data: dict[str, object] = {"app": name, "time": to_rfc3339(wall_time()), "missing": missing}
    for source in template.sources:
        request = Request[object]("GET", source.path.format(app=segment(name)))
        try:
            data[source.key] = source.select(await session.client.ask(request))
        except ApiError as error:  # a cluster member that is down
            missing.append(f"{source.key} ({error.message})")
            session.output.remark(f"Not included: {missing[-1]}")
    file = file or f"{name}-report.html"
    save_file(file, template.fill(data))
    session.output.result(
        {"file": file, "missing": missing},
        f"Saved the report as {file}. Its error messages are masked, but names can remain.",
    )
