"""The options and prompts that describe an SMTP server."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, TypeVar

import click

from ood.cli.console.input import read_line
from ood.cli.console.output import Output
from ood.cli.console.prompts import ask_secret, interruptible_prompt, is_interactive
from ood.model.monitoring.mail import NO_TLS, TLS_MODES, is_loopback

F = TypeVar("F", bound=Callable[..., Any])

_SERVER = re.compile(r"(?:\[([^]]+)\]|([^:]+))(?::([0-9]{1,5}))?")
_OPTIONS = (
    click.option("--smtp", metavar="HOST[:PORT]", help="SMTP server (default port: 587)."),
    click.option(
        "--tls",
        type=click.Choice(TLS_MODES),
        help="Encryption (default: tls on port 465, otherwise starttls). Use none for a relay "
        "without authentication.",
    ),
    click.option("--user", metavar="NAME", help="User name for the mail server."),
    click.option(
        "--password-file", metavar="FILE", help="Read the password from a file; - is stdin."
    ),
    click.option("--from", "sender", metavar="ADDRESS", help="Sender address."),
)


def smtp_options(function: F) -> F:
    for option in reversed(_OPTIONS):
        function = option(function)
    return function


def _address(text: str) -> dict[str, Any]:
    found = _SERVER.fullmatch(text.strip())
    if found is None:
        raise click.UsageError(
            "specify the mail server as HOST or HOST:PORT, such as smtp.example.org:587"
        )
    return {"host": found[1] or found[2], **({"port": int(found[3])} if found[3] else {})}


def given_server(output: Output, options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the parts of a server that the options name; prompt for a missing password."""
    server = _address(options["smtp"]) if options["smtp"] else {}
    server |= {key: options[key] for key in ("tls", "user") if options[key]}
    if options["password_file"]:
        server["password"] = read_line(options["password_file"])
    elif options["user"] and is_interactive(output):
        server["password"] = ask_secret(f"Password for {options['user']}: ")
    elif options["user"]:
        raise click.UsageError("without a terminal, --user needs --password-file")
    return server


def ask_server(sender: str | None, fallback_sender: str | None) -> dict[str, Any]:
    """Prompt for ``smtp`` and ``sender``, which defaults to the user name if that is an address."""
    ask: Callable[..., Any] = partial(click.prompt, err=True)
    with interruptible_prompt():
        server = ask("SMTP server of your mail provider (HOST or HOST:PORT)", value_proc=_address)
        user = ask("User name (empty for no login)", default="", show_default=False).strip()
        if user:
            server |= {"user": user, "password": ask_secret("Password: ")}
        elif is_loopback(server["host"]):
            server["tls"] = NO_TLS
        usual = sender or (user if "@" in user else fallback_sender)
        return {"smtp": server, "sender": ask("Sender's address", default=usual)}
