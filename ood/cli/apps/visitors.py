"""Commands about an app as its visitors see it: maintenance, passwords, and the cache."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from shlex import quote
from typing import Any, NoReturn

import click

from ood.cli.connection import routes
from ood.cli.console.prompts import read_password
from ood.cli.names import APP
from ood.cli.root import command, group
from ood.cli.session import CommandContext, Invocation
from ood.cli.settings.config import show_warnings
from ood.errors import ConflictError, NotFoundError, Remedy


@command(
    "maintenance",
    "ood maintenance example.com on",
    'ood maintenance example.com on --message "Back at noon." ',
    "ood maintenance example.com on --hold 30s",
    "ood maintenance example.com off",
)
@click.argument("app", type=APP)
@click.argument("state", type=click.Choice(("on", "off")))
@click.option("--message", metavar="TEXT", default="", help="Text for visitors.")
@click.option(
    "--hold",
    metavar="TIME",
    default="0",
    help="Hold requests until maintenance ends, for at most this long, such as 30s (default unit: "
    "seconds).",
)
def maintenance_command(
    invocation: Invocation, app: str, state: str, message: str, hold: str
) -> None:
    """Answer all requests to an app with a maintenance page (status 503).

    Clients listed in the maintenanceAllow setting still reach the app.
    """
    if state == "off" and (message or hold != "0"):
        raise click.UsageError("--message and --hold require on")

    invocation.run(
        lambda session: set_maintenance(session, app, on=state == "on", message=message, hold=hold)
    )


async def set_maintenance(
    session: CommandContext, app: str, *, on: bool, message: str, hold: str
) -> None:
    """Turn an app's maintenance mode on or off, and print the result.

    :param message: text for the maintenance page.
    :param hold: how long requests may wait for maintenance to end, such as ``30s``.
    """
    body: dict[str, Any] = {"on": on}
    if on:
        body |= {"message": message, "hold": f"{hold}s" if hold.isdigit() else hold}
    status = await session.client.ask(routes.maintain_app(app), body)
    if session.output.json:
        session.output.value(status)
    elif on:
        end = f"ood maintenance {quote(app)} off"
        session.output.advise(f"{app} is in maintenance mode; to turn it off", end)
        if body["hold"] != "0s":
            session.output.say(f"Requests are held for up to {body['hold']}.")
    else:
        session.output.say(f"{app} is no longer in maintenance mode.")


@command(
    "password",
    "ood password example.com ann",
    "pwgen -s 20 1 | tee ann.txt | ood password example.com ann",
    "ood password example.com ann --remove",
)
@click.argument("app", type=APP)
@click.argument("user")
@click.option("--remove", is_flag=True, help="Remove the user.")
def password_command(invocation: Invocation, app: str, user: str, remove: bool) -> None:
    """Protect an app with a user name and password (HTTP Basic authentication).

    The password is prompted for or read from stdin. Only its hash is stored, in the basicAuth
    setting. To protect only some paths, set basicAuthPaths.
    """
    secret = None if remove else read_password(user)
    invocation.run(lambda session: set_password(session, app, user, secret))


async def set_password(session: CommandContext, app: str, user: str, secret: str | None) -> None:
    """Set a user's Basic auth password for an app; remove the user if ``secret`` is None."""
    import secrets

    from ood.model.http.passwords import SALT_BYTES, make_hash

    if secret is None:
        config = await session.client.ask(routes.get_app_config(app))
        # The setting is hidden from developers; the service refuses their change below.
        users = config.get("basicAuth", [user])
        if user not in users:
            known = ", ".join(users) or "none"
            raise NotFoundError(f"there is no user {user}", f"users of {app}: {known}")
        if [*users] == [user] and (paths := config.get("basicAuthPaths")):
            _refuse_last_user(app, user, paths)
    stored = None if secret is None else make_hash(secret.encode(), secrets.token_bytes(SALT_BYTES))
    values = await session.client.ask(routes.change_app(app), {f"basicAuth.{user}": stored})
    if secret is None and user in values["basicAuth"]:
        raise ConflictError(
            f"{user} can still log in to {app}, with the password in the project's settings",
            Remedy(
                "remove the user there and deploy again, or set a password of your own, which "
                "replaces the project's users",
                f"ood password {quote(app)} USER",
            ),
        )
    if secret is not None:
        show_warnings(session.output, values)
    if session.output.json:
        session.output.value(
            {"app": app, "users": list(values["basicAuth"]), "changed": values.get("changed", True)}
        )
    elif secret is None:
        session.output.say(f"{user} can no longer log in to {app}.")
    else:
        session.output.say(f"{user} can log in to {app} with this password.")
    if session.output.json:
        return
    if secret is None and not values["basicAuth"]:
        session.output.say(f"There are no users left: {app} no longer requires a password.")
    elif access := (await session.client.ask(routes.get_app(app))).get("access"):
        session.output.say(f"Access: {access}.")


def _refuse_last_user(app: str, user: str, paths: Sequence[str]) -> NoReturn:
    reason = f"{user} is the last user of {app}, which needs a password for {', '.join(paths)}"
    unset = f"ood config -a {quote(app)} --unset basicAuth --unset basicAuthPaths"
    remedies = (
        Remedy(
            "to keep that protection, first add another user", f"ood password {quote(app)} USER"
        ),
        Remedy("to admit everybody there", unset),
    )
    raise ConflictError(reason, remedies)


cache = group(
    "cache",
    "Clear cached responses.\n\nCache statistics are in ood status APP. To turn caching on: ood "
    "config -a APP -s cache true",
    "ood cache clear example.com",
    "ood cache clear example.com /news",
)
subcommand = partial(command, parent=cache)


@subcommand("clear", "ood cache clear example.com", "ood cache clear example.com /news")
@click.argument("app", type=APP)
@click.argument("path", default="")
async def clear_command(session: CommandContext, app: str, path: str) -> None:
    """Clear an app's cached responses, or only those for PATH and the paths below it.

    Deployments and restarts also clear the cache.
    """
    query = {"path": path} if path else {}
    status = await session.client.ask(routes.clear_cache(app).with_query(query))
    done = (
        f"{path} is no longer in the cache of {app}." if path else f"The cache of {app} is empty."
    )
    session.output.result(status, done)
