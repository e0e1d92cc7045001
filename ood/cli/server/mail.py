"""``ood mail``: stores a mail server, and gives it to apps."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from shlex import join, quote
from typing import Any

import click

from ood.cli.connection import responses, routes
from ood.cli.console.prompts import confirm, is_interactive
from ood.cli.names import APP
from ood.cli.root import command, group
from ood.cli.server.smtp_options import ask_server, given_server, smtp_options
from ood.cli.session import CommandContext, Invocation
from ood.cli.status.describe import one_line_status
from ood.model.remarks import PENDING_REBUILD, restart_remedy

TO = click.option(
    "--to",
    metavar="ADDRESS",
    help="Recipient of the test message (default: that of the alerts, or else the sender).",
)

mail = group(
    "mail",
    "Store a mail server (SMTP), and give it to the apps that may send mail.",
    "ood mail",
    "ood mail set",
    "ood mail enable blog.example",
    default="show",
)
subcommand = partial(command, parent=mail)


@subcommand("show", "ood mail show")
async def show(session: CommandContext) -> None:
    """Show the mail server, and the apps that use one."""
    output, status = session.output, await session.client.ask(routes.get_mail())
    if output.json:
        output.value(status)
        return
    accounts = {"(default)": status["default"]} if status["default"] else {}
    if rows := [[name, *_cells(each)] for name, each in (accounts | status["apps"]).items()]:
        output.table(("app", "server", "user", "sender"), rows)
    if status["default"] is None:
        output.advise("There is no mail server for apps yet. To set one", "ood mail set")
    else:
        output.advise("To change it", "ood mail set")
        output.advise("To give it to an app", "ood mail enable APP")


def _cells(account: responses.MailAccount | None) -> list[str]:
    cells = [account["server"], account["user"], account["sender"]] if account else [""] * 3
    return [cell or "-" for cell in cells]


@subcommand(
    "set",
    "ood mail set",
    "ood mail set --smtp smtp.example.org --user ann --from news@example.org",
    "ood mail set --like-alerts",
)
@smtp_options
@click.option("--like-alerts", is_flag=True, help="Copy the server and login of ood notify.")
@TO
def set_server(invocation: Invocation, **options: Any) -> None:
    """Store the mail server for apps, after sending a test message.

    Without options, you are prompted for it. No app gets it until you run ood mail enable; those
    that have it already are restarted.
    """
    order = _order(invocation, options)

    async def work(session: CommandContext) -> None:
        status = await session.client.ask(routes.get_mail())
        before = [await session.client.ask(routes.get_app(app)) for app in status["apps"]]
        await _save(session, None, order if _names_account(order) else _ask(session, status, order))
        for app in before:
            if app["pendingRestart"]:  # other changes wait, and may be unfinished
                session.output.remark(str(restart_remedy(app["name"])))
            else:
                await _apply(session, app["name"])

    invocation.run(work)


@subcommand(
    "enable",
    "ood mail enable blog.example",
    "ood mail enable shop.example --user shop --from orders@shop.example",
)
@click.argument("app", type=APP)
@smtp_options
@TO
def enable(invocation: Invocation, app: str, **options: Any) -> None:
    """Give an app the mail server, after sending a test message, and restart it.

    The app's code and its developers can read the login; the options give it one of its own. See:
    ood help mail
    """
    order = _order(invocation, options)

    async def work(session: CommandContext) -> None:
        await session.client.ask(routes.get_app(app))
        status = await session.client.ask(routes.get_mail())
        has_server = status["default"] or status["apps"].get(app) or "host" in order.get("smtp", {})
        if not has_server and is_interactive(session.output):
            recipient = {key: order[key] for key in order if key == "to"}
            await _save(session, None, _ask(session, status, recipient))
        result = await _save(session, app, order)
        if result["isMapped"] or await _set_variables(session, app, result["proposed"]):
            await _apply(session, app)

    invocation.run(work)


@subcommand("disable", "ood mail disable blog.example")
@click.argument("app", type=APP)
async def disable(session: CommandContext, app: str) -> None:
    """Take the mail server away from an app, and restart it."""
    await session.client.ask(routes.change_app(app), dict.fromkeys(("mail", "smtp", "mailFrom")))
    session.output.result({"app": app, "mail": False}, f"{app} no longer gets a mail server.")
    await _apply(session, app)


def _order(invocation: Invocation, options: Mapping[str, Any]) -> dict[str, Any]:
    values = {
        "smtp": given_server(invocation.output, options),
        "likeAlerts": options.get("like_alerts"),
        "sender": options["sender"],
        "to": options["to"],
    }
    return {key: value for key, value in values.items() if value}


def _names_account(order: Mapping[str, Any]) -> bool:
    return bool(order.keys() - {"to"})


def _ask(
    session: CommandContext, status: responses.MailStatus, order: Mapping[str, Any]
) -> Mapping[str, Any]:
    """Complete an order on a terminal; elsewhere it only tests the present server."""
    if not is_interactive(session.output):
        return order
    if offer := status["ofAlerts"]:
        login = f" as {offer['user']}" if offer["user"] else ""
        if confirm(f"Use {offer['server']}{login}, like the alerts?", default=True):
            return {**order, "likeAlerts": True}
    return {**order, **ask_server(None, status["recipient"] or None)}


async def _save(
    session: CommandContext, app: str | None, order: Mapping[str, Any]
) -> responses.MailResult:
    with session.waiting("sending a test message"):
        result = await session.client.ask(
            routes.enable_mail(app) if app else routes.set_mail(), order
        )
    output, account = session.output, result["account"]
    if output.json:
        output.value(result)
        return result
    output.sentence(
        f"{account['server']} accepted a test message from {account['sender']} to "
        f"{result['recipient']}. Check that it arrives, and look in the spam folder too.",
        hang=0,
    )
    output.sentence(
        f"{app} gets this mail server." if app else "It is saved as the mail server for apps."
    )
    return result


async def _set_variables(session: CommandContext, app: str, proposed: Mapping[str, str]) -> bool:
    """Offer the variables that pass the mail server to an app; return whether they were set."""
    output = session.output
    words = [f"{name}={value}" for name, value in proposed.items()]
    if words and is_interactive(output):
        output.say("\n  ".join((f"{app} reads these variables:", *words)))
        if confirm("Set them?", default=True):
            changes = {f"env.{name}": value for name, value in proposed.items()}
            await session.client.ask(routes.change_app(app), changes)
            return True
    setting = join(("ood", "env", app, *(words or ["NAME={smtp.url}"])))
    what = "those that it reads" if words else "the one that its manual names; see ood help mail"
    output.remark(
        f"It can't use the server until its variables refer to it. Set {what}",
        f"{setting} && ood restart {quote(app)}",
    )
    return False


async def _apply(session: CommandContext, app: str) -> None:
    """Restart an app if its workers lack the change."""
    status = await session.client.ask(routes.get_app(app))
    if status["pendingRestart"]:
        with session.waiting(f"restarting {app}"):
            status = await session.client.ask(routes.restart_app(app))
        if not session.output.json:
            session.output.sentence(one_line_status(status))
    for remark in status["remarks"]:
        if remark["kind"] == PENDING_REBUILD or remark["code"] == "mail_blocked":
            remedy = remark["remedies"][0]
            session.output.remark(f"{app}: {remark['cause']}; {remedy['text']}", remedy["command"])
