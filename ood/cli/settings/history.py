"""``ood config --history``: who changed which settings, and when."""

from __future__ import annotations

from ood.cli.connection import responses, routes
from ood.cli.console.text import format_time, one_line
from ood.cli.session import CommandContext

_CHANNELS = {"page": "web interface", "command": "command line", "api": "API", "push": "git push"}


async def show_history(session: CommandContext, app: str | None) -> None:
    """Print the changes of an app's or the server's settings, with a row for each setting."""
    request = routes.list_app_changes(app) if app else routes.list_settings_changes()
    answer = await session.client.ask(request)
    if session.output.json or not answer["changes"]:
        session.output.result(answer, "No changes of settings are recorded.")
        return
    rows = []
    for change in answer["changes"]:
        lead = [change["id"], format_time(change["time"]), _who(change["by"])]
        for setting in change["settings"]:
            cells = (*lead, setting["key"], setting["before"], setting["after"])
            rows.append(["-" if cell is None else one_line(cell) for cell in cells])
            lead = ["", "", ""]
    session.output.table(("id", "time", "by", "setting", "before", "after"), rows)


def _who(actor: responses.Actor) -> str:
    channel = _CHANNELS.get(actor["via"], actor["via"])
    return f"{name} ({channel})" if (name := actor.get("name")) else channel
