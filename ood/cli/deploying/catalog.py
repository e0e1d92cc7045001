"""``ood catalog``."""

from __future__ import annotations

from ood.cli.connection import routes
from ood.cli.root import command
from ood.cli.session import CommandContext
from ood.text.sizes import format_size


@command("catalog", "ood catalog")
async def catalog_command(session: CommandContext) -> None:
    """List the well-known apps that ood can install with one command.

    Each stays private until you have set it up. See: ood help well-known-apps
    """
    output, answer = session.output, await session.client.ask(routes.get_catalog())
    if output.json:
        output.value(answer)
        return
    rows = [
        (
            app["source"],
            format_size(app["memoryBytes"]),
            format_size(app["installMemoryBytes"]),
            app["database"] or "-",
            app["license"].partition(";")[0] or "-",
            app["description"],
        )
        for app in answer["apps"]
    ]
    headers = ("source", "memory", "to install", "database", "licence", "description")
    output.table(headers, rows, {"memory", "to install"})
    if large := [app["title"] for app in answer["apps"] if not app["fits"]]:
        output.sentence(f"This server has too little memory available for {', '.join(large)}.")
    output.advise("For an app's login, files, mail and licence terms", "ood help NAME")
    output.advise("To install one", "ood init DOMAIN SOURCE")
