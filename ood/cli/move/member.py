"""``ood move`` inside a cluster, where the service does the work."""

from __future__ import annotations

from ood.cli.connection import routes
from ood.cli.data.backup_api import run_with_progress
from ood.cli.omissions import NOT_MOVED, report_gaps
from ood.cli.session import CommandContext
from ood.model.cluster.advice import move_command


async def move_to_member(
    session: CommandContext, app: str, machine: str, *, overwrite: bool
) -> None:
    """Move an app with its data to a member of the cluster, and show the result."""
    output, order = session.output, {"machine": machine, "overwrite": overwrite}
    result = await run_with_progress(session, routes.move_to_member(app), order)
    if output.json:
        report_gaps(session.invocation, result["gaps"])
        output.value(result)
        return
    output.sentence(f"{app} is on {machine} now.")
    report_gaps(session.invocation, result["gaps"], NOT_MOVED)
    for note in result["notes"]:
        output.sentence(f"On {machine}: {note}")
    for part in (await session.client.ask(routes.get_app(app)))["parts"]:
        output.sentence(f"To move its component {part} as well", move_command(part, machine))
    if result["sources"]:
        output.advise(f"To back up the app in its new place, run on {machine}", "sudo ood backup")
