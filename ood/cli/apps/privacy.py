"""``ood private`` and ``ood publish``."""

from __future__ import annotations

from shlex import quote

import click

from ood.cli.connection import responses, routes
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext
from ood.cli.settings.config import show_app_trouble
from ood.cli.status.describe import shown_state
from ood.model.access.privacy import with_password_hint

CERTIFICATE_SECONDS = 20.0
"""Wait for a first certificate, which usually takes a few seconds."""
POLL_SECONDS = 0.5


@command("private", "ood private blog.example", "ood private blog.example --new-link")
@click.argument("app", type=APP)
@click.option("--new-link", is_flag=True, help="Revoke the link, and lock out all who used it.")
async def private_command(session: CommandContext, app: str, *, new_link: bool) -> None:
    """Close an app to visitors who don't have its link, and print that link.

    The link sets a cookie, so it works alongside the app's own login. See: ood help access-rules
    """
    status = await session.client.ask(routes.get_app(app))
    if changed := new_link or not status["private"]:
        await session.client.ask(routes.make_private(app), {"newLink": new_link})
    if session.output.json:
        link = await session.client.ask(routes.private_link(app))
        session.output.value({**link, "changed": changed})
        return
    await show_private_status(session, status)
    if changed and status["workers"]:
        session.output.advise("To end WebSockets that are still open", f"ood restart {quote(app)}")


async def show_private_status(session: CommandContext, status: responses.AppStatus) -> None:
    """Print a private app's state and link, and how to publish it."""
    name, output = status["name"], session.output
    obstacle = await _wait_for_certificate(session, name) if status["certificate"] else ""
    found = await session.client.ask(routes.private_link(name))
    step = "Create your account" if found["needsAccount"] else "Open it"
    output.say(f"{name} is {shown_state(status)}, and private. {step}: {found['link']}")
    if obstacle and found["link"].startswith("http:"):
        output.say(f"  Without HTTPS, its key and your password travel unencrypted: {obstacle}")
    if note := with_password_hint(found["note"], found.get("password", "")):
        output.say(f"  {note.replace('{app}', quote(name))}")
    if not found["ownLogin"]:
        output.say("It has no login of its own, so anyone with this link can administer it.")
    elif not status["cloneOf"]:
        text = "Then" if found["needsAccount"] else "To open it to everyone"
        output.advise(text, f"ood publish {quote(name)}")


async def _wait_for_certificate(session: CommandContext, name: str) -> str:
    """Wait briefly while an app's certificate is being obtained; return why it has none."""
    deadline = session.client.clock.seconds() + CERTIFICATE_SECONDS
    with session.waiting(f"obtaining a certificate for {name}"):
        while certificate := (await session.client.ask(routes.get_app(name)))["certificate"]:
            if certificate["state"] != "pending":
                is_wanted = certificate["state"] in {"terms", "failed"}
                return "; ".join(certificate["trouble"]) if is_wanted else ""
            if session.client.clock.seconds() > deadline:
                return f"the certificate isn't ready yet; then run: ood private {quote(name)}"
            await session.sleep(POLL_SECONDS)
    return ""


@command("publish", "ood publish blog.example")
@click.argument("app", type=APP)
@click.option("--force", is_flag=True, help="Even if the app has no login, or can't be checked.")
async def publish_command(session: CommandContext, app: str, *, force: bool) -> None:
    """Open a private app to everyone.

    ood refuses while anyone could administer the app, for example through its setup page.
    """
    status = await session.client.ask(routes.publish_app(app), {"force": force})
    where = f": {status['urls'][0]}" if status["urls"] else "."
    state = "published" if status["changed"] else "already public"
    session.output.result(status, f"{app} is {state}{where}")
    if not session.output.json:
        show_app_trouble(session, status)
