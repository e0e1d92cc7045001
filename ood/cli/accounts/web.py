"""``ood web``: opens the web interface with a login link."""

from __future__ import annotations

import getpass
import os
import shutil
import subprocess
from collections.abc import Mapping
from html import escape
from pathlib import Path
from shlex import quote

import click
from twisted.internet.defer import Deferred

from ood.api.types import LOOPBACK
from ood.cli.connection import routes
from ood.cli.root import command
from ood.cli.session import CommandContext

OPENER = "xdg-open"
"""Opens the user's preferred browser."""
DESKTOPS = ("WAYLAND_DISPLAY", "DISPLAY")
"""Variables that a desktop sets."""
SSH = "SSH_CONNECTION"
"""Set by sshd to the client's address and port, then its own."""
SSH_WORDS = 4
RUNTIME = "XDG_RUNTIME_DIR"
"""Names a private directory that is emptied on logout."""


@command("web", "ood web", "ood web --no-open")
@click.option("--no-open", is_flag=True, help="Only print the link.")
async def web_command(session: CommandContext, no_open: bool) -> None:
    """Open the web interface with a short-lived, single-use login link."""
    login = await session.client.ask(routes.make_login_code())
    url = f"http://{LOOPBACK}:{session.client.port}{login['path']}"
    if session.output.json:
        session.output.value({"url": url, "seconds": login["seconds"]})
        return
    if session.tunnel is not None:
        session.tunnel.forward_port(session.client.port)
    session.output.say(url)
    opened = not no_open and open_page(url, os.environ)
    done = "Opened in your browser. " if opened else ""
    session.output.remark(f"{done}The link works once, within {login['seconds']} s.")
    option = None if opened or session.tunnel else ssh_command(session.client.port, os.environ)
    if option:
        session.output.remark("To open it on your own computer, run this there first:")
        session.output.remark(f"  {option}")
    if session.tunnel is not None:
        session.output.flush()
        session.output.remark("The tunnel stays open until you press Ctrl-C.")
        await Deferred()


def ssh_command(port: int, env: Mapping[str, str]) -> str | None:
    """Return the ssh command that forwards ``port`` to the user's own computer.

    Return None if the user isn't logged in over SSH.
    """
    words = env.get(SSH, "").split()
    if len(words) != SSH_WORDS:
        return None
    address, ssh_port = words[2:]
    quoted = "" if ssh_port == "22" else f"-p {ssh_port} "
    login = f"{getpass.getuser()}@{address}"
    return f"ssh {quoted}-N -L {port:d}:{LOOPBACK}:{port:d} {quote(login)}"


def open_page(url: str, env: Mapping[str, str]) -> bool:
    """Open ``url`` in the desktop's browser; return False if none could be launched.

    Everybody on this machine can see a command's arguments, so the browser gets the name of a file
    that only this user can read, and that redirects to the page.
    """
    opener = shutil.which(OPENER)
    runtime = env.get(RUNTIME)
    if opener is None or not runtime or not any(env.get(name) for name in DESKTOPS):
        return False
    try:
        page = _write(Path(runtime), url)
        nothing = subprocess.DEVNULL
        subprocess.Popen(  # noqa: S603 - the desktop's own program, and no shell
            [opener, str(page)],
            stdin=nothing,
            stdout=nothing,
            stderr=nothing,
            start_new_session=True,
        )
    except OSError:
        return False
    return True


def _write(directory: Path, url: str) -> Path:
    """Write the file that redirects to the page, creating it readable only by its owner."""
    path = directory / "ood-web.html"
    path.unlink(missing_ok=True)
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW
    text = f'<!doctype html><meta http-equiv="refresh" content="0; url={escape(url)}">\n'
    with os.fdopen(os.open(path, flags, 0o600), "w", encoding="utf-8") as file:
        file.write(text)
    return path
