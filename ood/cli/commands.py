"""Assembles the ``ood`` group from its commands, their aliases, and suggestions."""

from __future__ import annotations

from collections.abc import Mapping

from ood.cli.help import OodGroup
from ood.cli.root import ood
from ood.cli.sections import SECTIONS

ALIASES: Mapping[str, str] = {
    "add": "init",
    "apps": "status",
    "certs": "cert",
    "copies": "snapshots",
    "create": "init",
    "databases": "database",
    "db": "database",
    "describe": "status",
    "destroy": "delete",
    "exec": "run",
    "info": "status",
    "inspect": "status",
    "list": "status",
    "logs": "log",
    "ls": "status",
    "ps": "status",
    "pull": "update",
    "reload": "restart",
    "remove": "delete",
    "renew-secrets": "rotate-secrets",
    "rm": "delete",
    "show": "status",
    "snapshot": "snapshots",
    "ssl": "cert",
    "stats": "monit",
    "tail": "log",
    "tokens": "token",
    "top": "monit",
    "upgrade": "update",
    "users": "user",
}
"""Other spellings, and equivalents of PM2, systemd, Docker, Heroku and git commands."""

ALTERNATIVES: Mapping[str, str] = {
    "conf": "ood config",
    "daemon-reload": "ood config --reload: applies edits made in config.json",
    "disable": "ood stop NAME",
    "domains": "ood config -a NAME -s domains example.com,www.example.com",
    "down": "ood stop all",
    "edit": "ood config -a NAME: shows the settings, and -s KEY VALUE changes one",
    "enable": "ood start NAME: running apps start at boot",
    "flush": "ood log NAME: old lines are removed automatically",
    "get": "ood config -a NAME -g KEY",
    "gracefulReload": "ood restart NAME",
    "jlist": "ood status --json",
    "kill": "ood stop NAME",
    "prettylist": "ood status --json",
    "push": "ood deploy NAME",
    "resurrect": "sudo systemctl start ood: apps that were running start automatically",
    "revert": "ood rollback NAME",
    "save": "ood status: running apps are always remembered",
    "sendSignal": "ood signal APP USR2",
    "set": "ood config -a NAME -s KEY VALUE",
    "startOrReload": "ood restart NAME",
    "startOrRestart": "ood restart NAME",
    "startup": "sudo ood install",
    "uninstall": "ood delete NAME, or for ood itself: sudo ood install --uninstall",
    "unset": "ood config -a NAME --unset KEY",
    "unstartup": "sudo ood install --uninstall",
    "up": "ood start all",
    "version": "ood --version",
}
"""Suggestions for other tools' commands that have no equivalent; NAME stands for the app."""


def all_commands() -> OodGroup:
    """Return the top-level ``ood`` group, set up with its commands, aliases and help topics."""
    assert isinstance(ood, OodGroup)
    ood.sections = SECTIONS
    ood.aliases = ALIASES
    ood.alternatives = ALTERNATIVES
    ood.notes = _topics
    return ood


def _topics() -> dict[str, str]:
    from ood.cli.topics import GUIDES, REFERENCE, topics

    return {
        "Guides, as in: ood help getting-started": _without_broken_names(topics(GUIDES)),
        "Reference, as in: ood help reference/limits": _without_broken_names(topics(REFERENCE)),
    }


def _without_broken_names(names: list[str]) -> str:
    """Return a wrapped list; click would break its lines at hyphens."""
    from textwrap import fill

    return "\b\n" + fill(", ".join(names), break_on_hyphens=False)
