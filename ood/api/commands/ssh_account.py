"""The one system account through which all SSH keys log in. Its files belong to root."""

from __future__ import annotations

import hashlib
import os
import pwd
import shlex
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import ood
from ood.api.commands.ssh_keys import StoredKey
from ood.api.commands.sshd import KEYS_FILE
from ood.common import userfiles
from ood.common.atomic import replace_file
from ood.common.programs import ensure_service_user
from ood.errors import ConflictError
from ood.system.programs.calling import module_argv

NAME = "ood"
LOGIN_MODULE = "ood.cli.ssh_login"
OPTIONS = "restrict,pty"
"""Allow a terminal, but no forwarding of any kind."""


class SshAccount:
    """Creates the account, its login shell and its ``authorized_keys``.

    :param home: the account's home, which no other user may enter.
    """

    def __init__(self, home: Path) -> None:
        self._home = home
        self._shell = home / "login"
        self.socket = home / "socket"

    def name(self) -> str:
        """Return ``ood``, or a longer name if that is somebody else's."""
        longer = f"{NAME}-{hashlib.sha256(bytes(self._home)).hexdigest()[:6]}"
        homes = {}
        for name in (NAME, longer):
            with suppress(KeyError):
                homes[name] = Path(pwd.getpwnam(name).pw_dir)
        return longer if longer in homes or homes.get(NAME, self._home) != self._home else NAME

    def create(self) -> pwd.struct_passwd:
        """Create or repair the account, which blocks.

        :raises OodError: that failed.
        :raises OSError: a file can't be written.
        """
        # Without PAM, sshd refuses an account whose password is locked rather than impossible.
        options = ("--home-dir", str(self._home), "--shell", str(self._shell), "--password", "*")
        user = ensure_service_user(self.name(), "SSH access", options)
        if (user.pw_dir, user.pw_shell) != (str(self._home), str(self._shell)):
            raise ConflictError(
                f"the home or shell of the user {user.pw_name} has been changed",
                f"set them to {self._home} and {self._shell}",
            )
        for directory in (self._home, (self._home / KEYS_FILE).parent):
            directory.mkdir(mode=0o700, exist_ok=True)
            os.chown(directory, 0, user.pw_gid)
            directory.chmod(0o750)
        command = shlex.join((*module_argv(LOGIN_MODULE), str(self.socket)))
        replace_file(self._shell, f'#!/bin/sh\nexec {command} "$@"\n'.encode(), mode=0o755)
        self._check_access(user)
        return user

    def _check_access(self, user: pwd.struct_passwd) -> None:
        with userfiles.acting_as(userfiles.identity_of(user.pw_uid)):
            for path in (self._shell, sys.executable, ood.__file__):
                if not os.path.exists(path):
                    raise ConflictError(
                        f"the user {user.pw_name}, through which keys log in, can't reach {path}",
                        "install ood, and its state directory, where all users can reach them",
                    )

    def write_keys(self, keys: Iterable[StoredKey]) -> None:
        lines = (f'{OPTIONS},command="{key.secret}" {key.public_key}\n' for key in keys)
        text = "".join(("# ood overwrites this file.\n", *lines))
        replace_file(self._home / KEYS_FILE, text.encode(), mode=0o644)
