"""``ood dismiss`` and ``ood renew-secrets``."""

from __future__ import annotations

from collections.abc import Sequence
from shlex import quote

import click

from ood.api.types import app_path
from ood.cli.console.prompts import require_confirmation
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext
from ood.errors import OodError


class NotRenewedError(OodError):
    """Some secrets weren't renewed, or aren't in use yet."""

    code = "some_failed"


@command("dismiss", "ood dismiss example.com", "ood dismiss example.com --expected")
@click.argument("app", type=APP)
@click.option("--expected", is_flag=True, help="The programs are the app's own; never report them.")
async def dismiss_command(session: CommandContext, app: str, *, expected: bool) -> None:
    """Dismiss the signs of a break-in, after you have dealt with them.

    A program that comes back is reported again, unless it is expected.
    """
    answer = await session.client.ask("POST", app_path(app, "dismiss"), {"expected": expected})
    lines = [f"Dismissed: {app} {sign['cause']}" for sign in answer["signs"]]
    session.output.result(answer, *(lines or [f"{app} has no signs of a break-in."]))


@command(
    "renew-secrets",
    "ood renew-secrets example.com",
    "ood renew-secrets example.com --keep APP_KEY --yes",
)
@click.argument("app", type=APP)
@click.option("--keep", metavar="VARIABLE", multiple=True, help="Leave this variable as it is.")
@click.option("--yes", is_flag=True, help="Don't ask for confirmation.")
async def renew_secrets_command(
    session: CommandContext, app: str, keep: Sequence[str], *, yes: bool
) -> None:
    """Replace the secrets that ood has made for an app, and restart it if it is running.

    These are its generated variables, its database passwords and the secret of its webhook. If a
    step fails, repeat the command.
    """
    output = session.output
    again = " ".join(("ood renew-secrets", quote(app), *(f"--keep {quote(key)}" for key in keep)))
    if not yes:
        await session.client.ask("GET", app_path(app))
        question = f"Renew the secrets of {app}? Its visitors will probably be logged out."
        require_confirmation(output, question, again)
    with session.restarting(app, f"renewing the secrets of {app}"):
        answer = await session.client.ask("POST", app_path(app, "renew-secrets"), {"keep": keep})
    if output.json:
        output.value(answer)
    else:
        for secret in answer["renewed"]:
            output.say(f"Renewed for {secret}")
        if not answer["renewed"] and not answer["failed"]:
            output.say(f"ood has made no secrets for {app}.")
        for note in answer["notes"]:
            output.sentence(note)
        output.sentence("Passwords and keys that you or the site's own files set are unchanged.")
    if answer["failed"]:
        raise NotRenewedError("; ".join(answer["failed"]), f"remove the cause, and repeat: {again}")
