"""``ood preview``: clones that follow an app's branches."""

from __future__ import annotations

from shlex import quote
from typing import Any

import click

from ood.cli.connection import responses, routes
from ood.cli.console.prompts import confirm, is_interactive, read_token
from ood.cli.console.text import format_time
from ood.cli.deploying.deploy import show_webhook, unisolated_option
from ood.cli.names import APP
from ood.cli.root import command, group
from ood.cli.session import CommandContext
from ood.errors import OodError
from ood.model.deployment.clones import UnisolatedError
from ood.model.deployment.previews import USER

preview = group(
    "preview",
    "List, enable or disable previews: a clone for each branch that is pushed.\n\n"
    "See: ood help previews",
    "ood preview shop.example",
    "ood preview enable shop.example --from staging.shop.example --data",
    "ood preview disable shop.example",
)
preview.implied = "list"


@command("list", "ood preview list shop.example", parent=preview)
@click.argument("app", type=APP)
async def list_previews(session: CommandContext, app: str) -> None:
    """List an app's previews, with their password."""
    config, output = await session.client.ask(routes.get_app_config(app)), session.output
    apps = (await session.client.ask(routes.list_apps()))["apps"]
    found = [status for status in apps if status["previewOf"] == app]
    if output.json:
        output.value({"previews": found, **_login(config)})
    elif not config.get("previewBranches"):
        output.advise("Previews are off. To enable them", f"ood preview enable {quote(app)}")
    elif not found:
        output.sentence("There are no previews. If one is missing, see", f"ood log {quote(app)}")
    else:
        output.table(("branch", "address", "state", "expires"), [*map(_row, found)])
        _show_login(session, config)


def _row(status: responses.AppStatus) -> list[str]:
    address = next(iter(status["urls"]), status["name"])
    return [
        status["previewBranch"],
        address,
        status["state"],
        format_time(status["previewExpires"]),
    ]


def _login(config: responses.App) -> dict[str, str | None]:
    return {"user": USER, "password": config.get("previewPassword")}


def _show_login(session: CommandContext, config: responses.App) -> None:
    if not config.get("previewFrom") and (config.get("private") or config.get("setupPath")):
        session.output.advise("Each preview is private. To get its link", "ood private PREVIEW")
        return
    session.output.say(f"  User      {USER}")
    session.output.say(f"  Password  {config['previewPassword']}")


@command(
    "enable",
    "ood preview enable shop.example",
    "ood preview enable shop.example --branches 'feature/*' --data",
    "ood preview enable shop.example --forge-token",
    parent=preview,
)
@click.argument("app", type=APP)
@click.option(
    "--branches",
    metavar="PATTERNS",
    help="Branch patterns, such as 'feature/*,fix/*' (default: all).",
)
@click.option("--from", type=APP, help="The app to clone (default: APP).")
@click.option("--data/--no-data", default=None, help="Copy the app's files and databases.")
@click.option("--secrets/--no-secrets", default=None, help="Copy the app's environment variables.")
@click.option("--domain", metavar="DOMAIN", help="Parent domain of the previews.")
@click.option("--forge-token", is_flag=True, help="Ask for a token to post commit statuses.")
@unisolated_option
async def enable(session: CommandContext, app: str, *, forge_token: bool, **options: Any) -> None:
    """Create a preview for each pushed branch, and print the webhook.

    Options that you omit keep their current values.
    """
    client, output = session.client, session.output
    hook = await client.ask(routes.get_push_hook(app))
    config = await client.ask(routes.get_app_config(app))
    options["branches"] = options["branches"] or config.get("previewBranches") or "*"
    options["unisolated"] = options["unisolated"] or None
    changes = {
        f"preview{key.title()}": value for key, value in options.items() if value is not None
    }
    if forge_token:
        changes["forgeToken"] = read_token("Token: ")
    config = await _change(session, app, changes)
    if output.json:
        output.value({**hook, **_login(config), "changed": config["changed"]})
        return
    data, secrets = (
        "with" if is_cloned else "without"
        for is_cloned in (config["previewData"], config["previewSecrets"])
    )
    output.sentence(
        f"Branches that match {', '.join(config['previewBranches'])} get a clone of "
        f"{config['previewFrom'] or app}, {data} its data and {secrets} its secrets.",
        hang=0,
    )
    _show_login(session, config)
    show_webhook(session, hook, "push and delete")
    output.sentence("Previews need a wildcard DNS record; see", "ood help previews")


async def _change(session: CommandContext, app: str, changes: dict[str, Any]) -> responses.App:
    try:
        return await session.client.ask(routes.change_app(app), changes)
    except OodError as error:
        may_ask = error.code == UnisolatedError.code and is_interactive(session.output)
        if not (may_ask and confirm(f"{error.message}. Continue anyway?")):
            raise
    return await session.client.ask(routes.change_app(app), {**changes, "previewUnisolated": True})


@command("disable", "ood preview disable shop.example", parent=preview)
@click.argument("app", type=APP)
async def disable(session: CommandContext, app: str) -> None:
    """Turn previews off, and remove them with their data."""
    config = await session.client.ask(routes.change_app(app), {"previewBranches": None})
    text = f"Previews of {app} are off; any that exist are being removed."
    session.output.result({"changed": config["changed"]}, text)
