"""Reads from sshd's effective configuration whether the SSH account's keys will work."""

from __future__ import annotations

import os
import shutil
import socket
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase

import msgspec

from ood.api.types import LOOPBACK
from ood.common.programs import program_output
from ood.common.system import SYSTEM_PATH
from ood.errors import ConflictError, Remedy
from ood.model.apps.run_protocol import APP_VARIABLE, SSH_PORT
from ood.net.socketowners import listening_user

KEYS_FILE = ".ssh/authorized_keys"
SFTP_SERVERS = ("/usr/lib/openssh/sftp-server", "/usr/libexec/openssh/sftp-server")
_CONNECTION = "host=client.invalid,addr=203.0.113.1,laddr=203.0.113.2"
"""A stranger's connection, for ``Match`` blocks; sshd fails if it lacks what one of them tests."""
START = Remedy("start it", "sudo systemctl start ssh")
RECONFIGURE = Remedy(
    "change that in /etc/ssh/sshd_config or sshd_config.d, and then run",
    "sudo systemctl reload ssh",
)


class UnconfinedError(ConflictError):
    """sshd would give a key more than its app."""


class SshFault(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Something about sshd that concerns the SSH keys.

    :ivar is_unsafe: whether it gives a key more than its app, instead of keeping it out.
    """

    text: str
    remedies: tuple[Remedy, ...]
    is_unsafe: bool = False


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
        """Return what the command ``sshd`` applies to a connection to its first port.

        A ``ForceCommand`` for any of its ports counts.
        """

        def on_port(port: int) -> SshdSettings:
            query = (*sshd, "-T", "-C", f"user={user},{_CONNECTION},lport={port}")
            # Without -G, which OpenSSH 9.3 added, it needs a directory that exists while sshd runs.
            if output := program_output(*query) or program_output(*query, "-G"):
                return cls.parse(user, output)
            raise ConflictError(
                "sshd is stopped or misconfigured, so ood can't check that it confines a key",
                (START, Remedy("see", "sudo sshd -T")),
            )

        usual = on_port(SSH_PORT)
        ports = dict.fromkeys(port for _, port in usual._addresses)
        each = [usual if port == SSH_PORT else on_port(port) for port in ports]
        return next((settings for settings in each if settings._forces_command), each[0])

    @property
    def _addresses(self) -> list[tuple[str, int]]:
        """Where sshd listens; a ``ListenAddress`` may have a port of its own."""
        listed = (word.rpartition(":") for word in self.values.get("listenaddress", ()))
        found = [(host.strip("[]"), int(port)) for host, _, port in listed if port.isdecimal()]
        return found or [(LOOPBACK, int(self._first("port", str(SSH_PORT))))]

    @property
    def port(self) -> int:
        return self._addresses[0][1]

    @property
    def _forces_command(self) -> bool:
        return self._first("forcecommand", "none") != "none"

    def is_running(self) -> bool:
        """Whether sshd listens, or systemd says so: a unit may set another port. This blocks."""
        for host, port in self._addresses:
            family = socket.AF_INET6 if ":" in host else socket.AF_INET
            try:
                if listening_user(family, host.partition("%")[0], port) is not None:
                    return True
            except OSError:
                return True  # there is no evidence against it
        systemctl = shutil.which("systemctl", path=SYSTEM_PATH)
        return bool(systemctl and program_output(systemctl, "is-active", "ssh", "ssh.socket"))

    def check_confines(self) -> None:
        """Check that sshd would give a key nothing but its forced command.

        :raises ConflictError: it would.
        """
        if self._forces_command:
            raise UnconfinedError(
                f"sshd's ForceCommand applies to {self.user}, and would replace the app's sandbox",
                f"exempt the user {self.user} from it in /etc/ssh/sshd_config",
            )

    def faults(self, *, has_several_apps: bool) -> list[SshFault]:
        """Return all that keeps the account's keys from logging in. This blocks."""
        options = self.obstacles(has_several_apps=has_several_apps)
        faults = [SshFault(text=text, remedies=(RECONFIGURE,)) for text in options]
        if not self.is_running():
            faults.append(SshFault(text="sshd is not running", remedies=(START,)))
        return faults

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


def ssh_host(apps: Sequence[str]) -> str:
    """Return a name under which the developers of some apps are likely to reach this server."""
    domains = (app for app in apps if "." in app and not app.endswith(".localhost"))
    return next(domains, socket.gethostname())


def sftp_server() -> str:
    return next(filter(os.path.exists, SFTP_SERVERS), SFTP_SERVERS[0])
