"""``ood dismiss`` and ``ood rotate-secrets``."""

from __future__ import annotations

from collections.abc import Sequence
from shlex import quote

import click

from ood.cli.connection import routes
from ood.cli.console.prompts import require_confirmation
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext
from ood.errors import OodError, Remedy


class NotRotatedError(OodError):
    """Some secrets weren't rotated, or aren't in use yet."""

    code = "some_failed"


@command("dismiss", "ood dismiss example.com", "ood dismiss example.com --expected")
@click.argument("app", type=APP)
@click.option("--expected", is_flag=True, help="Never report these programs again for this app.")
@click.option("--step", metavar="ID", help="Hide this step or warning of its plan instead.")
async def dismiss_command(
    session: CommandContext, app: str, *, expected: bool, step: str | None
) -> None:
    """Dismiss an app's intrusion alerts after you have investigated them.

    A program that reappears is reported again, unless you use --expected.
    """
    if expected and step is not None:
        raise click.UsageError("--expected and --step can't be combined")
    if step is not None:
        if not step.isalnum():
            raise click.UsageError("--step needs the ID of a step")
        await session.client.ask(routes.dismiss_step(app, step))
        session.output.result({"app": app}, f"Dismissed the step {step} of {app}.")
        return
    answer = await session.client.ask(routes.dismiss_signs(app), {"expected": expected})
    lines = [f"Dismissed: {app} {alert['cause']}" for alert in answer["signs"]]
    session.output.result(answer, *(lines or [f"{app} has no intrusion alerts."]))


@command(
    "rotate-secrets",
    "ood rotate-secrets example.com",
    "ood rotate-secrets example.com --keep APP_KEY --yes",
)
@click.argument("app", type=APP)
@click.option("--keep", metavar="VARIABLE", multiple=True, help="Don't rotate this variable.")
@click.option("--yes", is_flag=True, help="Don't ask for confirmation.")
async def rotate_secrets_command(
    session: CommandContext, app: str, keep: Sequence[str], *, yes: bool
) -> None:
    """Rotate the secrets that ood generated for an app, and restart the app if it is running.

    This covers generated environment variables, database passwords and the webhook secret. If a
    step fails, run the command again.
    """
    output = session.output
    again = " ".join(("ood rotate-secrets", quote(app), *(f"--keep {quote(key)}" for key in keep)))
    if not yes:
        await session.client.ask(routes.get_app(app))
        question = f"Rotate the secrets of {app}? Its visitors will probably be logged out."
        require_confirmation(output, question, again)
    with session.restarting(app, f"rotating the secrets of {app}"):
        answer = await session.client.ask(routes.renew_secrets(app), {"keep": keep})
    if output.json:
        output.value(answer)
    else:
        for secret in answer["renewed"]:
            output.say(f"Rotated for {secret}")
        if not answer["renewed"] and not answer["failed"]:
            output.say(f"{app} has no generated secrets to rotate.")
        for note in answer["notes"]:
            output.sentence(note)
        output.sentence("Passwords and keys set by you or in the app's own files are unchanged.")
    if answer["failed"]:
        raise NotRotatedError("; ".join(answer["failed"]), Remedy("fix the cause, then run", again))
