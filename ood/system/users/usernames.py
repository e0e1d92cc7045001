"""System users for apps: their names, and the commands that create and remove them."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Iterator

from ood.common.system import ETCD_USER, PROXY_USER, USER_PREFIX

PREFIX = USER_PREFIX
NAME_LENGTH_MAX = 31
"""Longest name that all tools accept."""
_HASH_LENGTH = 6
"""Length of the hash that distinguishes apps with the same truncated name, or in different homes.
"""


def candidate_usernames(app: str, home: str) -> Iterator[str]:
    """Yield names for the user of ``app``, the best one first.

    The last name contains a hash of the user's ``home``, because several ood services on one
    machine may have apps with the same name.
    """
    labels = app.removeprefix("www.").split(".")
    whole = re.sub(r"[^a-z0-9_-]+", "-", "-".join(labels))
    for word in (labels[0], whole):
        name = PREFIX + word
        if len(name) <= NAME_LENGTH_MAX and name not in (PROXY_USER, ETCD_USER):
            yield name
    room = NAME_LENGTH_MAX - len(PREFIX) - _HASH_LENGTH - 1
    for seed in (app, home):
        digest = hashlib.sha256(seed.encode()).hexdigest()
        yield f"{PREFIX}{whole[:room].rstrip('-')}-{digest[:_HASH_LENGTH]}"


def choose_username(app: str, home: str, home_of: Callable[[str], str | None]) -> tuple[str, bool]:
    """Return the name of the user of ``app``, and whether it exists already.

    :param home: the app's data directory; a user with that home was created for this app.
    :param home_of: returns a user's home; None if there is no such user.
    """
    names = list(candidate_usernames(app, home))
    for name in names:
        if home_of(name) == home:
            return name, True
    return next((name for name in names if home_of(name) is None), names[-1]), False


def create_commands(
    name: str, number: int, home: str, shell: str, comment: str, *, busybox: bool
) -> tuple[tuple[str, ...], ...]:
    """Return the commands that create a system user and its group, both with the ID ``number``.

    The home directory isn't created. Except with BusyBox, the account is also expired, to block
    logins.
    """
    given = str(number)
    if busybox:
        options = ("-S", "-D", "-H", "-u", given, "-h", home, "-s", shell, "-g", comment)
        return ("addgroup", "-S", "-g", given, name), ("adduser", *options, "-G", name, name)
    ids = ("--uid", given, "--gid", given, "--key", f"SYS_UID_MAX={given}")
    account = ("--no-create-home", "--home-dir", home, "--shell", shell, "--comment", comment)
    return (
        ("groupadd", "--system", "--gid", given, name),
        # The log-in records are indexed by ID: an entry would make them huge sparse files.
        ("useradd", "--system", "--no-log-init", *ids, *account, name),
        expire_command(name),
    )


def expire_command(name: str) -> tuple[str, ...]:
    """Return the command that expires a user's account, so that nobody can log in to it.

    Without a shell, sshd still opens a session and tunnels for a key in the user's home.
    """
    return ("usermod", "--expiredate", "1", name)


def remove_command(name: str, *, busybox: bool) -> tuple[str, ...]:
    """Return the command that removes a user, even if a container's processes have its ID."""
    return ("deluser", name) if busybox else ("userdel", "--force", name)


def remove_group_command(name: str, *, busybox: bool) -> tuple[str, ...]:
    return ("delgroup" if busybox else "groupdel", name)
