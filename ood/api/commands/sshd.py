"""Reads from sshd's effective configuration whether the SSH account's keys will work."""

from __future__ import annotations

import os
import shutil
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase

from ood.common.programs import program_output
from ood.common.system import SYSTEM_PATH
from ood.errors import ConflictError, Remedy
from ood.model.apps.run_protocol import APP_VARIABLE

KEYS_FILE = ".ssh/authorized_keys"
SFTP_SERVERS = ("/usr/lib/openssh/sftp-server", "/usr/libexec/openssh/sftp-server")
_CONNECTION = "host=client.invalid,addr=203.0.113.1,laddr=203.0.113.2"
"""A stranger's connection, for ``Match`` blocks; sshd fails if it lacks what one of them tests."""
_USUAL_PORT = 22


@dataclass(frozen=True)
class SshdSettings:
    """What sshd applies to an account.

    :ivar values: the words of each option, by its name in lower case.
    """

    user: str
    values: Mapping[str, Sequence[str]]

    @classmethod
    def parse(cls, user: str, output: str) -> SshdSettings:
        values: dict[str, list[str]] = defaultdict(list)
        for name, *words in filter(None, map(str.split, output.splitlines())):
            values[name.lower()] += words
        return cls(user, dict(values))

    @classmethod
    def read(cls, user: str) -> SshdSettings:
        """Ask sshd, which blocks.

        :raises ConflictError: it isn't installed, or doesn't say what it would do with a key.
        """
        sshd = shutil.which("sshd", path=SYSTEM_PATH)
        if sshd is None:
            remedy = Remedy("install it", "sudo apt install openssh-server")
            raise ConflictError("this server has no SSH server", remedy)
        return cls.ask([sshd], user)

    @classmethod
    def ask(cls, sshd: Sequence[str], user: str) -> SshdSettings:
        """Return what the command ``sshd`` applies to a connection to its own port."""

        def on_port(port: int) -> SshdSettings:
            query = (*sshd, "-T", "-C", f"user={user},{_CONNECTION},lport={port}")
            # Without -G, which OpenSSH 9.3 added, it needs a directory that exists while sshd runs.
            if output := program_output(*query) or program_output(*query, "-G"):
                return cls.parse(user, output)
            raise ConflictError(
                "sshd doesn't report its configuration, so a key might get more than its app",
                (Remedy("start it", "sudo systemctl start ssh"), Remedy("see", "sudo sshd -T")),
            )

        usual = on_port(_USUAL_PORT)
        return usual if usual.port == _USUAL_PORT else on_port(usual.port)

    @property
    def port(self) -> int:
        return int(self._first("port", str(_USUAL_PORT)))

    def check_confines(self) -> None:
        """Check that sshd would give a key nothing but its forced command.

        :raises ConflictError: it would.
        """
        if self._first("forcecommand", "none") != "none":
            raise ConflictError(
                f"sshd's ForceCommand applies to {self.user}, and would replace the app's sandbox",
                f"exempt the user {self.user} from it in /etc/ssh/sshd_config",
            )

    def obstacles(self, *, has_several_apps: bool) -> Iterator[str]:
        """Yield a sentence for each option that keeps the account's keys from working."""
        user, values = self.user, self.values
        for kind in ("Users", "Groups"):  # the account's only group has its name
            allowed, denied = (
                values.get(f"{verb}{kind.lower()}", ()) for verb in ("allow", "deny")
            )
            if allowed and not any(fnmatchcase(user, entry.partition("@")[0]) for entry in allowed):
                yield f"sshd's Allow{kind} lacks {user}"
            if any(fnmatchcase(user, entry.removesuffix("@*")) for entry in denied):
                yield f"sshd's Deny{kind} excludes {user}"
        if self._first("pubkeyauthentication", "yes") != "yes":
            yield "sshd's PubkeyAuthentication is off"
        if {"any", "publickey"}.isdisjoint(values.get("authenticationmethods", ["any"])):
            yield f"sshd's AuthenticationMethods asks {user} for more than a key"
        if {KEYS_FILE, f"%h/{KEYS_FILE}"}.isdisjoint(values.get("authorizedkeysfile", [KEYS_FILE])):
            yield f"sshd's AuthorizedKeysFile lacks {KEYS_FILE}"
        if self._first("chrootdirectory", "none") != "none":
            yield f"sshd's ChrootDirectory keeps {user} from reaching ood"
        accepted = values.get("acceptenv", ())
        if has_several_apps and not any(fnmatchcase(APP_VARIABLE, name) for name in accepted):
            yield f"sshd's AcceptEnv lacks {APP_VARIABLE}, which chooses among a key's apps"

    def _first(self, name: str, default: str) -> str:
        return next(iter(self.values.get(name, ())), default)


def sftp_server() -> str:
    return next(filter(os.path.exists, SFTP_SERVERS), SFTP_SERVERS[0])
