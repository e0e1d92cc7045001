"""``ood --host``: uses the API of another machine through ssh.

A single ssh connection reads the API's address and token, and forwards a unix socket that only this
user can open.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from ood.api.types import LOOPBACK
from ood.cli.connection.access import KERNEL_SOCKETS, ApiAccess, find_socket_owner
from ood.common.paths import ADDRESS_FILE, SYSTEM_HOME, TOKEN_FILE
from ood.errors import OodError, Remedy, UnavailableError

CONNECT_SECONDS = 15
"""Timeout of ssh's connection; the user may type a password after that."""
ALIVE_SECONDS = 15
"""Interval of ssh's keepalive messages."""
PROGRAM_SECONDS = 30.0
"""Timeout of reading two small files after the login."""
POLL_SECONDS = 0.02
"""Polling interval while waiting for ssh to log in."""
END_SECONDS = 5.0
"""Timeout for ssh to exit."""
DIRECTORY_BYTES_MAX = 70
"""Socket paths are limited to 107 bytes; the directory and ssh's temporary name take 34."""
SHORT_DIRECTORY = "/tmp"  # noqa: S108 - the directory made there is this user's alone

NO_TOKEN, NOT_RUNNING = 3, 4
"""Exit statuses of :data:`SCRIPT`."""
SCRIPT = f"""\
home=$1
[ -n "$home" ] || home=$OOD_HOME
[ -n "$home" ] || if [ "$(id -u)" = 0 ]; then home={SYSTEM_HOME}; else home=$HOME/.ood; fi
printf "%s\\n" "$home"
cat "$home/{TOKEN_FILE}" || exit {NO_TOKEN}
address=$home/{ADDRESS_FILE}
[ -L "$address" ] && readlink "$address" || cat "$address" || exit {NOT_RUNNING}
echo
stat -c %u "$home/{TOKEN_FILE}"
grep -e sl -e " 0A " {KERNEL_SOCKETS} || :
"""
"""Prints the state directory, token, API address, token's owner and listening sockets.

Run by sh on the remote machine.
"""

WAIT = "cat"
"""Remote command that runs until this process exits, even if killed; ssh then exits too."""

KNOWN_ERRORS = (
    ("Permission denied", "access denied", "try it: ssh {host}; see: ssh-copy-id"),
    ("Could not resolve", "the host name can't be resolved", "check the name"),
    ("Connection refused", "no SSH server responds", "check that sshd is running, and its port"),
    (
        "timed out",
        "the connection timed out",
        "check that the server is running, and that its firewall allows SSH",
    ),
    ("No route to host", "there is no route to the host", "check the server and the network"),
    ("REMOTE HOST IDENTIFICATION", "its host key has changed", "see: ssh {host}"),
    ("Host key verification", "its host key is unknown", "log in once manually: ssh {host}"),
)
"""ssh's messages, with explanations and hints."""


class SshError(OodError):
    """A remote server can't be reached over SSH, or refuses access."""

    code = "ssh"


class UnreadableTokenError(SshError):
    """The SSH user can't read the token of the other server's ood."""

    def __init__(self, message: str, home_syntax: str = "with --home") -> None:
        """Create the error with its remedies.

        :param home_syntax: how the command is given the other server's state directory.
        """
        login = "log in as the user who runs ood there, such as root"
        super().__init__(message, (login, f"specify its state directory {home_syntax}"))


def check_host(host: str) -> None:
    """Refuse a host that ssh would take for an option.

    :raises SshError: the host is empty, begins with a dash, or contains whitespace.
    """
    if not host or host.startswith("-") or any(one.isspace() for one in host):
        raise SshError(f"{host!r} is not a valid host", "write it as for ssh: --host user@server")


class SshTunnel:
    """An SSH connection that forwards a local Unix socket to a remote server's API.

    :param directory: a private directory for the tunnel's sockets.
    :param ssh: the path of the ssh program.
    :ivar host: the server as ssh takes it, such as ``user@server``.
    :ivar socket: the local end of the tunnel.
    """

    def __init__(self, host: str, directory: Path, ssh: str) -> None:
        self.host = host
        self.socket = directory / "api"
        self._ssh = ssh
        self._control = directory / "ssh"
        self._stderr = directory / "said"
        self._master: subprocess.Popen[bytes] | None = None
        self._home = ""
        self._port = 0
        self._checked = False

    def open(self, home: str) -> ApiAccess:
        """Log in and forward the API; return its port and token.

        :raises OodError: the machine, or ood on it, can't be reached.
        """
        self._log_in()
        access = self._read(home)
        self._home, self._port, self._checked = home, access.port, True
        self._forward(f"{self.socket}:{LOOPBACK}:{access.port}")
        return access

    def check(self) -> None:
        """Check that ood still owns the remote port. Called before every request but the first.

        :raises OodError: ood has stopped, and another program may have taken the port.
        """
        checked, self._checked = self._checked, False
        if not checked and self._read(self._home).port != self._port:
            raise UnavailableError(f"the API port of ood on {self.host} has changed", "try again")

    def command(self, *words: str) -> list[str]:
        """Return the command line that runs a program on the other machine."""
        return [self._ssh, "-S", str(self._control), *self._remote_arguments(words)]

    def _remote_arguments(self, words: Sequence[str]) -> tuple[str, ...]:
        # ssh passes the words to the remote shell, so they must be quoted.
        return "-T", "--", self.host, shlex.join(words)

    def check_owner(self, directory: str) -> None:
        """Check that the SSH user owns a directory on the remote server.

        :raises SshError: the remote directory isn't owned by the login user.
        """
        if self._run(*self._remote_arguments(("test", "-O", directory))).returncode != 0:
            raise SshError(
                f"{directory} on {self.host} belongs to another user",
                "log in as the user that ood runs as there",
            )

    def client_address(self) -> str:
        """Return this machine's address as the other one sees it; empty if that isn't known."""
        done = self._run(*self._remote_arguments(("sh", "-c", "echo $SSH_CONNECTION")))
        return done.stdout.partition(" ")[0].strip()

    def address(self) -> str:
        """Return the remote machine's address according to ssh's configuration."""
        for line in self._run("-G", "--", self.host).stdout.splitlines():
            key, _, value = line.partition(" ")
            if key == "hostname":
                return value
        return self.host.rpartition("@")[2]

    def forward_port(self, port: int) -> None:
        """Forward the API's port on this machine's loopback, for a browser.

        :raises SshError: the port is in use here.
        """
        self._forward(f"{LOOPBACK}:{port}:{LOOPBACK}:{port}")

    def close(self) -> None:
        if self._master is None:
            return
        assert self._master.stdin is not None
        self._master.stdin.close()
        self._master.terminate()
        try:
            self._master.wait(END_SECONDS)
        except subprocess.TimeoutExpired:
            self._master.kill()
            self._master.wait()

    def _log_in(self) -> None:
        options = {
            "ControlMaster": "yes",
            "ControlPersist": "no",
            "ConnectTimeout": str(CONNECT_SECONDS),
            "ServerAliveInterval": str(ALIVE_SECONDS),
            "LogLevel": "ERROR",
            "StreamLocalBindMask": "0177",
        }
        words = [f"-o{name}={value}" for name, value in options.items()]
        with self._stderr.open("wb") as stderr:
            self._master = subprocess.Popen(  # noqa: S603 - words, no shell; the host is checked
                [self._ssh, "-S", str(self._control), "-T", *words, "--", self.host, WAIT],
                stdin=subprocess.PIPE,  # never written to
                stdout=subprocess.DEVNULL,
                stderr=stderr,
            )
        while not self._control.exists():
            try:
                self._master.wait(POLL_SECONDS)
            except subprocess.TimeoutExpired:
                continue
            raise self._refused()

    def _refused(self) -> SshError:
        """Translate ssh's error message to an SshError."""
        stderr = self._stderr.read_text("utf-8", "replace").strip()
        for part, meaning, hint in KNOWN_ERRORS:
            if part in stderr:
                return SshError(
                    f"can't log in to {self.host}: {meaning}", hint.format(host=self.host)
                )
        last = stderr.splitlines()[-1] if stderr else "ssh exited without a message"
        return SshError(
            f"can't log in to {self.host}: {last}",
            Remedy("try it", f"ssh {shlex.quote(self.host)}"),
        )

    def _run(self, *words: str) -> subprocess.CompletedProcess[str]:
        try:
            return subprocess.run(  # noqa: S603 - words, no shell; the host is checked
                [self._ssh, "-S", str(self._control), *words],
                check=False,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                encoding="utf-8",
                errors="replace",
                timeout=PROGRAM_SECONDS,
            )
        except subprocess.TimeoutExpired:
            raise SshError(f"{self.host} no longer responds") from None

    def _read(self, home: str) -> ApiAccess:
        """Read port and token on the other machine.

        :raises OodError: they can't be read there.
        """
        done = self._run(*self._remote_arguments(("sh", "-c", SCRIPT, "ood", home)))
        where, *rest = list(filter(None, done.stdout.splitlines())) or [""]
        if done.returncode == NOT_RUNNING:
            raise self._not_running(where)
        if done.returncode == NO_TOKEN:
            stderr = (done.stderr.strip().splitlines() or ["it can't be read"])[-1]
            reason = stderr.rpartition(": ")[2]
            raise UnreadableTokenError(f"{self.host}: {where}/{TOKEN_FILE}: {reason}")
        try:
            token, address = rest[0].strip(), json.loads(rest[1])  # noqa: TID251 - the service's file
            access = ApiAccess(Path(f"{self.host}:{where}"), int(address["port"]), token)
            owner, sockets = int(rest[2]), rest[3:]
        except (IndexError, ValueError, KeyError, TypeError):
            hint = Remedy("try it", f"ssh {shlex.quote(self.host)} ood status")
            raise SshError(f"can't find ood on {self.host}", hint) from None
        # As on this machine, another program on the port must not get the token.
        if sockets and find_socket_owner(sockets, access.port) not in {owner, 0}:
            raise self._not_running(where)
        return access

    def _not_running(self, home: str) -> UnavailableError:
        hint = Remedy("start it there", f"ssh {shlex.quote(self.host)} sudo systemctl start ood")
        return UnavailableError(
            f"ood is not running on {self.host} (state directory: {home})", hint
        )

    def _forward(self, what: str) -> None:
        done = self._run("-O", "forward", "-L", what, "--", self.host)
        if done.returncode == 0:
            return
        stderr = done.stderr.strip() or "ssh gave no reason"
        hint = (
            "check AllowTcpForwarding in sshd's configuration, and whether the port is in use here"
        )
        raise SshError(f"can't open a tunnel to {self.host}: {stderr.splitlines()[-1]}", hint)


def _socket_parent() -> str:
    """Return the parent of the sockets' directory: TMPDIR, unless its path is too long."""
    default = tempfile.gettempdir()
    return default if len(os.fsencode(default)) <= DIRECTORY_BYTES_MAX else SHORT_DIRECTORY


@contextmanager
def open_tunnel(host: str, home: str) -> Iterator[tuple[SshTunnel, ApiAccess]]:
    """Open an SSH tunnel to the API of ``host``; yield it with the API's port and token.

    :param home: the remote state directory; empty for the remote user's default.
    :raises OodError: the connection failed.
    """
    check_host(host)
    ssh = shutil.which("ssh")
    if ssh is None:
        raise SshError(
            "ssh is not installed on this computer",
            Remedy("install it", "apt install openssh-client"),
        )
    with tempfile.TemporaryDirectory(prefix="ood-", dir=_socket_parent()) as directory:
        ssh_tunnel = SshTunnel(host, Path(directory), ssh)
        try:
            yield ssh_tunnel, ssh_tunnel.open(home)
        finally:
            ssh_tunnel.close()
