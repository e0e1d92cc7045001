"""``ood token``: API tokens for some apps."""

from __future__ import annotations

from functools import partial

import click

from ood.api.types import TOKEN_SECONDS_MAX
from ood.cli.accounts.user import SHELL_HELP, describe_access
from ood.cli.connection import responses, routes
from ood.cli.console.input import duration_callback
from ood.cli.console.text import format_time
from ood.cli.names import APP
from ood.cli.root import command, group
from ood.cli.session import CommandContext

token = group(
    "token",
    "Manage API tokens for CI jobs and developers.\n\nA token is limited to the apps that you "
    "specify. To use one, see: ood help ci",
    "ood token add github --app example.com --expires 90d",
    "ood token revoke github",
    default="list",
)
subcommand = partial(command, parent=token)


def _expiry(found: responses.Token) -> str:
    if found["expired"]:
        return "expired"
    return format_time(found["expires"]) if found["expires"] else "never"


@subcommand("list", "ood token list")
async def list_tokens(session: CommandContext) -> None:
    """List the tokens, without their secrets."""
    answer = await session.client.ask(routes.list_tokens())
    if session.output.json:
        session.output.value(answer)
    elif answer["tokens"]:
        rows = [
            [found["name"], describe_access(found), _expiry(found)] for found in answer["tokens"]
        ]
        session.output.table(("token", "access", "expires"), rows)
    else:
        session.output.advise("There are no tokens yet. To add one", "ood token add NAME --app APP")


@subcommand(
    "add",
    "ood token add github --app example.com --expires 90d",
    "ood token add dashboard --app example.com --read-only",
    "ood token add prometheus --metrics",
)
@click.argument("name")
@click.option(
    "-a",
    "--app",
    "apps",
    type=APP,
    multiple=True,
    help="Grant access to this app; may be repeated.",
)
@click.option("--read-only", is_flag=True, help="Grant the viewer role instead of developer.")
@click.option("--shell", is_flag=True, help=SHELL_HELP)
@click.option("--metrics", is_flag=True, help="Grant access to /metrics; needs no --app.")
@click.option(
    "--expires",
    metavar="TIME",
    callback=duration_callback(TOKEN_SECONDS_MAX),
    help="Lifetime, such as 90d (default: unlimited).",
)
async def add(
    session: CommandContext,
    name: str,
    apps: tuple[str, ...],
    *,
    read_only: bool,
    shell: bool,
    metrics: bool,
    expires: int | None,
) -> None:
    """Create a token, and print it once."""
    if not (apps or metrics):
        raise click.UsageError("--app or --metrics is missing")
    lifetime = {} if expires is None else {"seconds": expires}
    wanted = {"name": name, "apps": apps, "readOnly": read_only, **lifetime}
    if shell:
        wanted["shell"] = True
    if metrics:
        wanted["metrics"] = True
    made = await session.client.ask(routes.add_token(), wanted)
    session.output.result(made, made["token"])
    if not session.output.json:
        session.output.flush()
        session.output.remark(
            f"The token {name} is a {describe_access(made)}; expires: {_expiry(made)}."
        )
        page = "ood help ci" if apps else "ood help metrics"
        session.output.remark("Copy it now: it won't be shown again. To use it, see", page)


@subcommand("change", "ood token change dev-laptop --shell")
@click.argument("name")
@click.option("--shell/--no-shell", default=None, help=SHELL_HELP)
async def change(session: CommandContext, name: str, shell: bool | None) -> None:
    """Allow or forbid an existing token to run commands and reach files."""
    if shell is None:
        raise click.UsageError("--shell or --no-shell is missing")
    changed = await session.client.ask(routes.change_token(name), {"shell": shell})
    session.output.result(changed, f"The token {name} is a {describe_access(changed)}.")


@subcommand("revoke", "ood token revoke github")
@click.argument("name")
async def revoke(session: CommandContext, name: str) -> None:
    """Revoke a token and close its open requests."""
    await session.client.ask(routes.revoke_token(name))
    session.output.result({"name": name, "revoked": True}, f"The token {name} is revoked.")
