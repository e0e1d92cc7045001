"""Names in the state directory, for the service and the command line.

This module imports next to nothing, because ``ood`` has to start quickly.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

SYSTEM_HOME = Path("/var/lib/ood")
"""State directory of root's service."""

DOCUMENT_FILE = "config.json"
"""The document; previous ones are in :data:`VERSIONS_DIRECTORY`."""
VERSIONS_DIRECTORY = "versions"
"""Previous documents."""
TOKEN_FILE = "api-token"  # noqa: S105 - a file's name
"""The API's token."""
TOKENS_FILE = "tokens.json"
"""Hashes of the named API tokens."""
SSH_KEYS_FILE = "ssh-keys.json"
"""The public keys that may log in as apps."""
SSH_DIRECTORY = "ssh"
"""The home of the account for those logins."""
USERS_FILE = "users.json"
"""Users of the web page."""
UPLOADS_DIRECTORY = "run/uploads"
"""Uploads of the web page, kept for an hour."""
LOGS_DIRECTORY = "logs"
APPS_DIRECTORY = "apps"
SNAPSHOTS_DIRECTORY = "copies"
"""Snapshots of apps' data from before updates and replacements."""
MOVES_DIRECTORY = "moves"
"""Apps being moved to or from another machine."""
BUILDS_DIRECTORY = "builds"
"""Records of builds by app, with the commands' output."""
DEPLOYMENTS_FILE = "deployments.json"
"""Deployments that are running, or were interrupted."""
RENAMES_FILE = "renames.json"
"""The renames of apps, including one in progress."""
ALERTS_DIRECTORY = "signs"
"""Intrusion alerts, by app."""
ERRORS_DIRECTORY = "errors"
"""Error groups, by app."""
FAILURES_FILE = "failures.json"
"""The last errors of updates and other automated work."""
UPDATES_DIRECTORY = "updates"
"""The available, tried and announced versions of each app."""
AUDITS_DIRECTORY = "audits"
"""The known vulnerabilities of each app."""
NOTIFY_DIRECTORY = "notify"
"""Undelivered notifications, and the service's last sign of life."""
NODES_DIRECTORY = "nodes"
"""Downloaded versions of Node."""
ASSETS_DIRECTORY = "assets"
"""Which hashed files of each release are public."""
BALANCER_FILE = "balancer.json"
"""Which of the kernel's L4 services are ood's."""
DATABASES_FILE = "databases.json"
"""The apps' databases, with passwords."""
DATABASES_DIRECTORY = "databases"
"""Servers of databases that ood runs itself."""
CERTS_DIRECTORY = "certs"
UPLOADED_CERTS_DIRECTORY = "certs/uploaded"
"""Certificates uploaded through the web page."""
CLUSTER_DIRECTORY = "cluster"
"""Data about this machine's cluster."""
MEMBER_FILE = "cluster/member.json"
"""Only exists on machines in a cluster."""
CLUSTER_CERTIFICATES_FILE = "cluster/certificates.json"
"""The certificates that all machines had at their last synchronization."""
KEEPALIVED_DIRECTORY = "cluster/keepalived"
"""keepalived's files for floating IPs."""
HISTORY_FILE = "history.sqlite"
"""The apps' statistics over hours and days."""
USAGE_FILE = "usage.sqlite"
"""What each app has used, by day."""
FORMER_CLUSTER_FILE = "former-cluster.json"
PASSIVE_FILE = "passive.json"
"""Exists while this server is a member of a cluster from which another one has recovered."""
SUPERSEDED_FILE = "superseded-clusters.json"
FORMER_VALUES_FILE = "former-values.json"
"""Earlier values of variables, which notifications mask."""
PAGE_FILES_FILE = "page-files.json"
HOME_PAGES_FILE = "home-pages.json"
"""The apps whose home page has answered ood."""
PROBLEMS_FILE = "problems.json"
"""The problems, and what was announced about them."""
SETTINGS_DIRECTORY = "settings"
"""The history of settings, and the settings that were serving."""
ACTIONS_FILE = "actions.sqlite"
"""The history of actions, and who took them."""
BACKUPS_DIRECTORY = "backups"
"""Keys and state of backups; see :mod:`ood.backups`."""
SYSTEM_BACKUPS = Path("/var/backups/ood")
"""Default backup location for root's service."""
RUN_DIRECTORY = "run"
ADDRESS_FILE = "run/api.json"
"""``{"port", "pid"}`` of the running service, for the command line."""
COMMANDS_SOCKET = "run/commands/socket"
"""Where ``ood run`` reaches the service."""
PUBLIC_API_SOCKET = "run/public/socket"
"""Where proxy processes send the requests for ``webDomain``."""


@contextmanager
def short_socket_address(path: Path) -> Iterator[str]:
    """Yield an address for a Unix socket that fits the kernel's limit, however long ``path`` is."""
    directory = os.open(path.parent, os.O_PATH | os.O_DIRECTORY)
    try:
        yield f"/proc/self/fd/{directory}/{path.name}"
    finally:
        os.close(directory)


def default_home() -> Path:
    """Return the default state directory: OOD_HOME if set, else one that depends on the user."""
    named = os.environ.get("OOD_HOME")
    if named:
        return Path(named)
    return SYSTEM_HOME if os.geteuid() == 0 else Path.home() / ".ood"


def default_backup_location(home: Path) -> Path:
    """Return the default backup location for a service."""
    return SYSTEM_BACKUPS if home == SYSTEM_HOME else home / BACKUPS_DIRECTORY / "repository"


def recovery_key_path(home: Path, repository: str) -> Path:
    """Return the file with the recovery key for a backup repository.

    The default repository contains its own key, so that backups can be restored after the state
    directory is lost.
    """
    if repository == str(default_backup_location(home)):
        return Path(repository) / "recovery.key"
    name = hashlib.sha256(repository.encode()).hexdigest()[:16]
    return home / BACKUPS_DIRECTORY / "keys" / name
