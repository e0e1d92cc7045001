"""``ood config --git-token``: replaces the token in an app's source URL."""

from __future__ import annotations

import re
from urllib.parse import quote

from ood.cli.connection import routes
from ood.cli.console.prompts import read_token
from ood.cli.session import CommandContext
from ood.errors import ConflictError, Fault, InvalidError

_URL = re.compile(r"((?:git\+)?https?://)(?:([^/:]*)[^/]*@)?(.+)")
DEFAULT_USER = "git"
"""GitHub, GitLab and Gitea accept a personal token with any user name."""


async def replace_git_token(session: CommandContext, app: str) -> None:
    """Ask for a token, and save it for an app and its components from the same repository."""
    client = session.client
    source = (await client.ask(routes.get_app_config(app))).get("source") or ""
    if not (url := _URL.fullmatch(source)):
        raise ConflictError(
            f"{app} doesn't come from an http:// or https:// URL, so it has no token"
        )
    user, _, token = read_token(f"Git token for {app}: ").rpartition(":")
    if not token:
        raise InvalidError([Fault("token", "is empty", "TOKEN or USER:TOKEN on standard input")])
    user = quote(user, safe="") or url[2] or DEFAULT_USER
    new = f"{url[1]}{user}:{quote(token, safe='')}@{url[3]}"
    # The app comes last, so that an interrupted command can be repeated.
    for name in (*(await client.ask(routes.get_app(app)))["parts"], app):
        if (await client.ask(routes.get_app_config(name))).get("source") == source:
            await client.ask(routes.change_app(name), {"source": new})
    session.output.result({"changed": new != source}, f"Saved the git token of {app}.")
