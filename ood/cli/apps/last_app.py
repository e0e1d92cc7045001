"""Warns when deleting an app makes the remaining one public.

A server's only web app answers to any host name, so deleting the others can publish it.
"""

from __future__ import annotations

from shlex import quote
from urllib.parse import urlsplit

from ood.cli.connection import routes
from ood.cli.session import CommandContext
from ood.model.apps.types import HTTP_TYPES


async def warn_of_last_web_app(session: CommandContext) -> None:
    """Warn if deleting an app has left a single web app without a public host name.

    A server's only web app answers to any host name, so it has just become public.
    """
    apps = (await session.client.ask(routes.list_apps()))["apps"]
    web_apps = [app for app in apps if app["type"] in HTTP_TYPES and not app.get("cloneOf")]
    if len(web_apps) != 1:
        return
    name = web_apps[0]["name"]
    if {urlsplit(url).hostname for url in web_apps[0]["urls"]} <= {
        f"{name}.localhost",
        "127.0.0.1",
    }:
        session.output.remark(
            f"{name} is now the only web app, so anybody can reach it under any host name. To "
            "restrict access",
            f"ood config -a {quote(name)} -s allow 127.0.0.1,::1",
        )
