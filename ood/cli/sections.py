"""All commands of ``ood``, with their modules and one-line descriptions.

A command's module is imported only when it is used.
"""

from __future__ import annotations

from collections.abc import Mapping

SECTIONS: Mapping[str, Mapping[str, tuple[str, str]]] = {
    "Apps": {
        "init": ("init", "Create an app"),
        "catalog": ("deploying.catalog", "List well-known apps that are ready to install"),
        "start": ("apps.lifecycle", "Start apps"),
        "stop": ("apps.lifecycle", "Stop apps"),
        "restart": ("apps.lifecycle", "Restart apps without downtime"),
        "signal": ("apps.lifecycle", "Send a signal to an app"),
        "scale": ("apps.lifecycle", "Change the number of workers"),
        "status": ("status.command", "Show the status of all apps, or of one"),
        "config": ("settings.config", "Show or change settings"),
        "env": ("settings.env", "Show or change an app's environment variables"),
        "run": ("apps.run", "Run a one-off command in an app's environment"),
        "shell": ("apps.run", "Open a shell in an app's environment"),
        "cron": ("apps.tasks", "Manage an app's cron jobs"),
        "worker": ("apps.tasks", "Manage an app's background workers"),
        "clone": ("deploying.clone", "Clone an app with its data, for example for staging"),
        "preview": ("deploying.preview", "Manage preview deployments of branches"),
        "rename": ("apps.rename", "Change an app's name or domain"),
        "delete": ("apps.lifecycle", "Stop and remove an app"),
        "takeover": ("takeover.command", "Take over running apps from PM2 or systemd"),
        "import": ("pm2.command", "Import apps from PM2"),
    },
    "Releases": {
        "plan": ("deploying.plan", "Show what a deployment will do"),
        "deploy": ("deploying.deploy", "Deploy a new release from any source"),
        "update": ("deploying.deploy", "Deploy an app's source if it has changed"),
        "rollback": ("data.rollback", "Roll back to an earlier release or snapshot"),
        "releases": ("deploying.deploy", "List an app's releases"),
    },
    "Data": {
        "database": ("data.database", "Manage databases"),
        "chown": ("data.chown", "Give an app the files that were copied in with another owner"),
        "snapshots": ("data.snapshots", "List, take or remove snapshots of an app's data"),
        "backup": ("data.backup", "Create and manage backups"),
        "restore": ("restore.command", "Restore from a backup, on this server or a new one"),
        "move": ("move.command", "Move an app to another server"),
    },
    "Monitoring": {
        "problems": ("status.problems_command", "List or silence current problems"),
        "log": ("status.logs", "Show logs"),
        "why": ("status.why", "Explain why an app is failing, slow or crashing"),
        "report": ("status.report", "Write an HTML report for an app's developer"),
        "traffic": ("status.traffic", "Show an app's requests by route, client and crawler"),
        "usage": ("status.usage", "Show what each app has used in a month"),
        "profile": ("status.profile", "Record where an app spends its CPU time"),
        "dismiss": ("security.incidents", "Dismiss alerts or steps"),
        "monit": ("status.monit", "Monitor workers and logs live"),
        "audit": ("security.audit", "Scan packages for known vulnerabilities"),
        "doctor": ("doctor.command", "Check the server's setup and suggest fixes"),
        "web": ("accounts.web", "Open the web interface"),
    },
    "Traffic and security": {
        "maintenance": ("apps.visitors", "Show a maintenance page instead of an app"),
        "password": ("apps.visitors", "Protect an app with a password"),
        "private": ("apps.privacy", "Close an app to visitors without its link"),
        "publish": ("apps.privacy", "Open a private app to everyone"),
        "rotate-secrets": ("security.incidents", "Rotate an app's generated secrets"),
        "cert": ("certs.commands", "Manage HTTPS certificates"),
        "cache": ("apps.visitors", "Clear cached responses"),
    },
    "Service": {
        "install": ("server.install", "Install ood as a system service"),
        "export": ("server_file.export", "Print the server's apps and settings as a file"),
        "apply": ("server_file.apply", "Make the server match a file"),
        "nginx": ("nginx.command", "Print an app's server block for nginx"),
        "user": ("accounts.user", "Manage users of the web interface"),
        "token": ("accounts.token", "Manage API tokens for CI and developers"),
        "ssh-key": ("accounts.ssh_key", "Give a developer SSH and SFTP access to an app"),
        "node": ("server.node", "Show or update Node.js versions"),
        "notify": ("server.notify", "Manage notification channels for alerts"),
        "mail": ("server.mail", "Give apps a mail server"),
        "cluster": ("cluster.commands", "Run apps on several servers"),
        "standby": ("cluster.standby", "Keep a second copy of an app's data, for failover"),
        "lb": ("lb.commands", "Manage the TCP and UDP load balancer"),
    },
    "Help": {
        "completion": ("manual.commands", "Print a shell completion script"),
        "help": ("manual.commands", "Show help, or a page of the manual"),
    },
}
"""Commands by the headings of ``ood help``: name, module below ``ood.cli``, description."""
