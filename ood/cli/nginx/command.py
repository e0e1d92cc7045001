"""``ood nginx``: prints the server block for an app behind nginx."""

from __future__ import annotations

from shlex import quote

import click

from ood.api.types import LOOPBACK
from ood.cli.connection import routes
from ood.cli.names import APP
from ood.cli.root import command
from ood.cli.session import CommandContext, Invocation
from ood.errors import ConflictError, Remedy
from ood.model.document import App
from ood.model.http.rules import Redirect
from ood.model.values.networks import is_in_networks

GUIDE = Remedy("see", "ood help behind-nginx")
SERVER_BLOCK = """\
server {{
    listen 80;
    listen [::]:80;
    server_name {names};

    location / {{
        proxy_pass http://127.0.0.1:{port};
        proxy_http_version 1.1;
        proxy_set_header Upgrade $http_upgrade;
        proxy_set_header Connection upgrade;

        # ood trusts these headers. Without one of the lines, visitors could forge it.
        proxy_set_header Host $host;
        proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
        proxy_set_header X-Forwarded-Proto $scheme;
        proxy_set_header X-Forwarded-Port $server_port;
        proxy_set_header X-Forwarded-Host "";
        proxy_set_header X-Forwarded-Prefix "";
        proxy_set_header X-Request-Id "";

        # Limits, timeouts and buffering are settings of the app.
        client_max_body_size 0;
        proxy_read_timeout 1d;
        proxy_request_buffering off;
        proxy_buffering off;
        proxy_buffer_size 32k;
        proxy_buffers 4 32k;
    }}
}}
"""


@command("nginx", "ood nginx example.com | sudo tee /etc/nginx/conf.d/example.com.conf")
@click.argument("app", type=APP)
def nginx_command(invocation: Invocation, app: str) -> None:
    """Print an nginx server block that proxies an app's requests to ood.

    For the whole setup, see: ood help behind-nginx
    """
    invocation.run(lambda session: _print_server_block(session, app))


async def _print_server_block(session: CommandContext, name: str) -> None:
    config = await session.client.ask(routes.get_app_config(name))
    settings = await session.client.ask(routes.get_settings())
    if not (settings["httpPort"] and is_in_networks(LOOPBACK, settings["trustedProxies"])):
        raise ConflictError(
            f"behind nginx, ood needs an httpPort, and {LOOPBACK} in trustedProxies", GUIDE
        )
    if config.get("clientCa") or config["tls"] == "passthrough":
        raise ConflictError(f"{name} needs direct TLS connections, but nginx terminates TLS", GUIDE)
    redirects = dict.fromkeys(config["redirects"], Redirect(""))  # only their host names matter
    app = App(type=config["type"], domains=tuple(config["domains"]), redirects=redirects)
    names = [host for host in app.hosts(name) if host != f"{name}.localhost"]
    if not names:
        raise ConflictError(
            f"{name} has no domain",
            Remedy("add one", f"ood config -a {quote(name)} -s domains DOMAIN"),
        )
    block = SERVER_BLOCK.format(names=" ".join(names), port=settings["httpPort"])
    session.output.result({"serverBlock": block}, *block.splitlines())
    if config["https"] == "auto" and not session.output.json:
        session.output.remark(
            "Once nginx has the app's certificate", f"ood config -a {quote(name)} -s https only"
        )
