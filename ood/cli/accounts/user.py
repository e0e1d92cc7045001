"""``ood user``: users of the web interface."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from shlex import quote

import click

from ood.api.types import LOOPBACK, UI_PATH, unnamed_administrator_error
from ood.cli.connection import responses, routes
from ood.cli.console.prompts import read_password
from ood.cli.names import APP
from ood.cli.root import command, group
from ood.cli.session import CommandContext
from ood.model.access.restored_users import RESUME

user = group(
    "user",
    "Manage user names and passwords for the web interface.\n\nRead-only users see status, logs "
    "and events, but not settings, which may contain passwords. You don't need a user if you can "
    "run this command: use ood web",
    "ood user add ann --whole-server",
    "ood user add bob --read-only",
    "ood user add dev --app example.com",
    "ood user invite dev --app example.com",
    "ood user remove ann",
)
subcommand = partial(command, parent=user)
read_only_option = click.option(
    "--read-only/--read-write", default=None, help="Grant read-only or full access."
)
SHELL_HELP = "Let a developer run commands and reach files; see: ood help shell-access"
shell_option = click.option("--shell/--no-shell", default=None, help=SHELL_HELP)
apps_option = click.option(
    "-a",
    "--app",
    "apps",
    type=APP,
    multiple=True,
    help="Limit the user to this app; may be repeated.",
)
whole_server_option = click.option(
    "--whole-server",
    is_flag=True,
    help="Grant access to the whole server: root's power, unless read-only.",
)


@subcommand("list", "ood user list", "ood user list --json")
async def list_users(session: CommandContext) -> None:
    """List all users."""
    answer = await session.client.ask(routes.list_users())
    if session.output.json:
        session.output.value(answer)
    elif answer["users"]:
        rows = [[one["name"], describe_access(one), _second_factor(one)] for one in answer["users"]]
        session.output.table(("user", "access", "second factor"), rows)
        report_suspended(session, answer["users"])
    else:
        session.output.advise("There are no users yet. To add one", "ood user add NAME --app APP")


def report_suspended(session: CommandContext, users: Sequence[responses.User]) -> None:
    if names := [user["name"] for user in users if user.get("suspended")]:
        text = f"Suspended since a restore: {', '.join(names)}. To let one log in again"
        session.output.sentence(text, RESUME)


def _second_factor(user: responses.User) -> str:
    if "recoveryCodesLeft" in user:
        return "blocked" if user.get("codesBlocked") else "set up"
    if "invitationExpires" in user:
        return "invitation expired" if user.get("invitationExpired") else "invitation pending"
    return "-"


def _access(
    read_only: bool | None, apps: tuple[str, ...], shell: bool | None, whole_server: bool
) -> dict[str, object]:
    """Return the fields of a request that changes a user's access as the options say."""
    if apps and whole_server:
        raise click.UsageError("--app can't be combined with --whole-server")
    given = {"readOnly": read_only, "apps": apps or None, "shell": shell}
    access: dict[str, object] = {key: value for key, value in given.items() if value is not None}
    return {**access, "apps": None} if whole_server else access


def describe_access(user: responses.User | responses.Token) -> str:
    """Describe the role and apps of a user or token, such as ``viewer of shop``."""
    if "apps" in user:
        role = "viewer" if user["readOnly"] else "developer"
        shell = ", with files and commands" if user.get("shell") else ""
        scope = [*user["apps"], *(["the metrics"] if user.get("metrics") else [])]
        return f"{role} of {', '.join(scope) or 'no app'}{shell}"
    return "read-only" if user["readOnly"] else "full"


@subcommand(
    "add",
    "ood user add ann --whole-server",
    "ood user add bob --read-only",
    "ood user add dev --app example.com",
    "pwgen -s 20 1 | tee bob.txt | ood user add bob --read-only",
)
@click.argument("name")
@read_only_option
@apps_option
@shell_option
@whole_server_option
@click.option("--keep-password", is_flag=True, help="Change only the access, not the password.")
async def add(
    session: CommandContext,
    name: str,
    *,
    read_only: bool | None,
    apps: tuple[str, ...],
    shell: bool | None,
    whole_server: bool,
    keep_password: bool,
) -> None:
    """Add or change a user; the password is prompted for or read from stdin.

    A new user needs --app, --read-only or --whole-server.
    """
    wanted = _access(read_only, apps, shell, whole_server)
    if not (apps or read_only or whole_server):  # fail before somebody types a password twice
        users = (await session.client.ask(routes.list_users()))["users"]
        if all(known["name"] != name for known in users):
            raise unnamed_administrator_error(name, "add")
    if not keep_password:
        wanted["password"] = read_password(name)
    saved = await session.client.ask(routes.put_user(name), wanted)
    if session.output.json:
        session.output.value(saved)
    else:
        needs_invitation = saved.get("needsInvitation")
        where = " on loopback only" if needs_invitation else ""
        session.output.say(
            f"{saved['name']} can log in to the web interface{where} "
            f"(access: {describe_access(saved)})."
        )
        port = session.client.port
        session.output.remark(
            f"The address is http://{LOOPBACK}:{port:d}{UI_PATH} on this server. To open it "
            "on your computer, first run this there, with any SSH account:"
        )
        session.output.remark(f"  ssh -N -L {port:d}:{LOOPBACK}:{port:d} USER@SERVER")
        if needs_invitation:
            session.output.remark("For the public domain", f"ood user invite {quote(name)}")


@subcommand("invite", "ood user invite dev --app example.com", "ood user invite ann --whole-server")
@click.argument("name")
@read_only_option
@apps_option
@shell_option
@whole_server_option
async def invite(
    session: CommandContext,
    name: str,
    *,
    read_only: bool | None,
    apps: tuple[str, ...],
    shell: bool | None,
    whole_server: bool,
) -> None:
    """Invite a user to the public web interface, or reset their second factor.

    Prints a link where the user chooses a password and sets up an authenticator app. An existing
    user is logged out, and keeps their access unless you change it. See: ood help access
    """
    wanted = _access(read_only, apps, shell, whole_server)
    answer = await session.client.ask(routes.invite_user(name), wanted)
    session.output.result(answer, answer["url"])
    if not session.output.json:
        session.output.remark(
            f"Send this link privately to {name} (access: {describe_access(answer['user'])}). "
            f"It works once, within {answer['seconds'] // 3600} hours."
        )


@subcommand("remove", "ood user remove ann")
@click.argument("name")
async def remove(session: CommandContext, name: str) -> None:
    """Remove a user and log them out."""
    await session.client.ask(routes.remove_user(name))
    text = f"{name} can no longer log in."
    session.output.result({"name": name, "removed": True}, text)
