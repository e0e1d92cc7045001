"""``ood delete --erase-backups``."""

from __future__ import annotations

from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError
from ood.cli.console.output import Output
from ood.cli.console.progress import StepDisplay
from ood.cli.console.text import pluralize
from ood.cli.session import CommandContext
from ood.errors import NotFoundError


async def erase(session: CommandContext, app: str, *, purge: bool, if_exists: bool) -> None:
    """Delete an app if it still exists, erase its backups, and print what remains."""
    steps: StepDisplay[responses.Erasure] = StepDisplay(session.output, session.client.clock)
    session.invocation.if_interrupted = "The erasure continues in the background."
    try:
        with steps.progress:
            await session.client.follow(routes.erase_app(app), {"purge": purge}, steps)
        result = steps.finished()
    except ApiError as error:
        if not if_exists or error.code != NotFoundError.code:
            raise
        session.output.result({"deleted": app, "changed": False}, f"There is no app {app}.")
        return
    if result["remnants"]:
        session.invocation.is_incomplete = True
    if session.output.json:
        changed = bool(result["deleted"] or result["purged"] or result["backups"])
        session.output.value({**result, "deleted": app, "changed": changed})
    else:
        _show(session.output, app, result)


def _show(output: Output, app: str, result: responses.Erasure) -> None:
    if result["deleted"]:
        output.say(f"{app} was deleted{' with its releases, data and logs' * result['purged']}.")
    elif result["purged"]:
        output.say(f"The releases, data and logs of {app} were removed.")
    if result["backups"]:
        output.say(
            f"Erased {pluralize(result['backups'], 'backup')} of {', '.join(result['apps'])}."
        )
    for repository in result["repositories"]:
        output.say(f"Checked {repository}: nothing is left of this server's backups of {app}.")
    if result["remnants"]:
        output.say_coloured("Not erased:", "yellow")
    elif not result["repositories"]:
        output.say("This server has no backups.")
    for remnant in result["remnants"]:
        output.sentence(f"  {remnant['text']}", hang=2)
        for remedy in remnant["remedies"]:
            output.sentence(f"  - {remedy['text']}", remedy["command"])
