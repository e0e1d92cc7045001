"""All commands of ``ood``, with their modules and one-line descriptions.

A command's module is imported only when it is used.
"""

from __future__ import annotations

from collections.abc import Mapping

from ood.cli.help import OodGroup
from ood.cli.root import ood

SECTIONS: Mapping[str, Mapping[str, tuple[str, str]]] = {
    "Apps": {
        "init": ("init", "Add an app"),
        "start": ("apps.lifecycle", "Start apps"),
        "stop": ("apps.lifecycle", "Stop apps"),
        "restart": ("apps.lifecycle", "Restart apps without interruption"),
        "signal": ("apps.lifecycle", "Send a signal to an app"),
        "scale": ("apps.lifecycle", "Change the number of workers"),
        "status": ("status.command", "Show the status of all apps, or of one"),
        "config": ("settings.config", "Show or change settings"),
        "env": ("settings.env", "Show or change an app's variables"),
        "run": ("apps.run", "Run a command as an app, such as npm run seed"),
        "shell": ("apps.run", "Open a shell as an app"),
        "cron": ("apps.tasks", "Run an app's commands on a schedule"),
        "worker": ("apps.tasks", "Keep an app's background workers running"),
        "clone": ("deploying.clone", "Copy an app with its data, as for staging"),
        "preview": ("deploying.preview", "Give each branch a clone of its own"),
        "rename": ("apps.rename", "Change an app's name or domain"),
        "delete": ("apps.lifecycle", "Stop and remove an app"),
        "import": ("pm2.command", "Import apps from PM2"),
    },
    "Releases": {
        "plan": ("deploying.plan", "Show what a deployment will do"),
        "deploy": ("deploying.deploy", "Deploy a new release"),
        "update": ("deploying.deploy", "Deploy the latest version of an app's source"),
        "rollback": ("data.rollback", "Return to an earlier release"),
        "releases": ("deploying.deploy", "List an app's releases"),
    },
    "Data": {
        "database": ("data.database", "Manage the databases of sites"),
        "snapshots": ("data.snapshots", "List, take or remove snapshots of an app's data"),
        "backup": ("data.backup", "Make and manage backups"),
        "restore": ("data.backup", "Restore sites, also on a new machine"),
        "move": ("move.command", "Move a site to another machine"),
    },
    "Monitoring": {
        "problems": ("status.problems_command", "Show what is wrong, or silence a problem"),
        "log": ("status.logs", "Show logs"),
        "why": ("status.why", "Show why workers died"),
        "dismiss": ("security.incidents", "Dismiss signs of a break-in"),
        "monit": ("status.monit", "Monitor workers and logs live"),
        "audit": ("security.audit", "Check packages for known holes"),
        "doctor": ("doctor.command", "Find problems and how to fix them"),
        "web": ("accounts.web", "Open the web interface"),
    },
    "Sites": {
        "maintenance": ("apps.visitors", "Show a maintenance page instead of an app"),
        "password": ("apps.visitors", "Protect a site with a password"),
        "renew-secrets": ("security.incidents", "Replace the secrets that ood made for an app"),
        "cert": ("certs.commands", "Manage certificates"),
        "cache": ("apps.visitors", "Empty apps' caches"),
    },
    "Service": {
        "install": ("server.install", "Install ood as a system service"),
        "nginx": ("nginx.command", "Print an app's server block for nginx"),
        "user": ("accounts.user", "Manage users of the web interface"),
        "token": ("accounts.token", "Manage API tokens for CI and developers"),
        "node": ("server.node", "Show or update versions of Node"),
        "notify": ("server.notify", "Choose who is told of problems"),
        "cluster": ("cluster.commands", "Run sites on several machines"),
        "lb": ("lb.commands", "Manage the TCP and UDP load balancer"),
    },
    "Help": {
        "completion": ("manual.topics", "Print shell completion"),
        "help": ("manual.topics", "Show help, or a page of the manual"),
    },
}
"""Commands by the headings of ``ood help``: name, module below ``ood.cli``, description."""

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
"""Equivalents of PM2, systemd, Docker, Heroku and git commands."""

ALTERNATIVES: Mapping[str, str] = {
    "conf": "ood config",
    "daemon-reload": "ood config --reload: applies edits made in config.json",
    "disable": "ood stop NAME",
    "domains": "ood config -a NAME -s domains example.com,www.example.com",
    "down": "ood stop all",
    "edit": "ood config -a NAME: shows the settings, and -s KEY VALUE changes one",
    "enable": "ood start NAME: apps that run are started with the service",
    "flush": "ood log NAME: old lines are removed automatically",
    "get": "ood config -a NAME -g KEY",
    "gracefulReload": "ood restart NAME",
    "jlist": "ood status --json",
    "kill": "ood stop NAME",
    "prettylist": "ood status --json",
    "push": "ood deploy NAME",
    "resurrect": "sudo systemctl start ood: apps that ran are started with the service",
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
    assert isinstance(ood, OodGroup)
    ood.sections = SECTIONS
    ood.aliases = ALIASES
    ood.alternatives = ALTERNATIVES
    ood.notes = _topics
    return ood


def _topics() -> dict[str, str]:
    from ood.cli.manual.topics import TOPICS

    return {"Topics, as in: ood help https": ", ".join(TOPICS)}
