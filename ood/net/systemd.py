"""systemd's protocols for services: notification of readiness, and storage of listening sockets.

Stored sockets outlive the process, so a visitor who comes during a restart waits a moment in the
accept queue instead of being refused. Without systemd nothing happens. The protocols, sd_notify(3)
and sd_listen_fds(3), are stable; libraries for them either need a compiler or can't send
descriptors.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Iterable, MutableMapping
from contextlib import suppress
from struct import Struct

from twisted.logger import Logger

FIRST_DESCRIPTOR = 3
"""The first descriptor that systemd passes (SD_LISTEN_FDS_START)."""

STOP_SECONDS_MAX = 120
"""The unit's timeout for stopping: above the default killTimeout of 30 s for draining and
stopping.
"""

_pack = Struct("i").pack


def fdstore_name(sock: socket.socket) -> str:
    """Return the name under which systemd stores ``sock``: letters, digits and hyphens."""
    family = "ipv6" if sock.family == socket.AF_INET6 else "ipv4"
    return f"ood-{family}-{sock.getsockname()[1]}"


class SystemdNotifier:
    """Reports the service's state to systemd, and stores listening sockets there.

    Without systemd, nothing is sent.

    :param environ: the process's environment; variables for this process only are removed.
    :param pid: this process; variables for another one are ignored.
    :param kept: inherited listening sockets.
    """

    log = Logger()

    def __init__(
        self, environ: MutableMapping[str, str], pid: int, kept: Iterable[int] = ()
    ) -> None:
        self._address = self._raw_address = environ.pop("NOTIFY_SOCKET", "")
        if self._address.startswith("@"):
            self._address = "\0" + self._address[1:]
        numbers = [environ.pop(name, "") for name in ("LISTEN_PID", "LISTEN_FDS")]
        environ.pop("LISTEN_FDNAMES", None)
        ours = numbers[0] == str(pid) and numbers[1].isdigit()
        passed = range(FIRST_DESCRIPTOR, FIRST_DESCRIPTOR + int(numbers[1])) if ours else ()
        self._kept = _listening((*passed, *kept))

    def environment(self) -> dict[str, str]:
        """Return the environment variables to pass on across an upgrade."""
        return {"NOTIFY_SOCKET": self._raw_address} if self._raw_address else {}

    def take(self, address: str, port: int) -> socket.socket | None:
        """Return the stored socket for ``address`` and ``port``, if there is one.

        A socket that has the port on another address of the family is closed, to free the port.
        """
        for other, number in list(self._kept):
            if number == port and other != address and (":" in other) == (":" in address):
                sock = self._kept.pop((other, port))
                with suppress(OSError):
                    sock.shutdown(socket.SHUT_RD)  # systemd closes its copy only later
                self._release(sock)
        return self._kept.pop((address, port), None) if port else None

    def keep(self, sock: socket.socket) -> None:
        """Store ``sock``; harmless if it is stored already."""
        self._notify(f"FDSTORE=1\nFDNAME={fdstore_name(sock)}", sock.fileno())

    def give_back(self, sock: socket.socket) -> None:
        """Take back a socket after :meth:`keep`, because the start with these ports failed.

        The next attempt gets it from :meth:`take`; if it were closed, systemd would still have the
        port.
        """
        address, port, *_ = sock.getsockname()
        self._kept[address, port] = sock

    def release_unused(self) -> None:
        """Close stored sockets that are unused, because the ports have changed."""
        for sock in self._kept.values():
            self._release(sock)
        self._kept.clear()

    def _release(self, sock: socket.socket) -> None:
        self._notify(f"FDSTOREREMOVE=1\nFDNAME={fdstore_name(sock)}")
        sock.close()

    def ready(self) -> None:
        self._notify("READY=1")

    def stopping(self, seconds: float = 0.0) -> None:
        """Report that the service stops, which may take ``seconds``."""
        longer = f"\nEXTEND_TIMEOUT_USEC={seconds * 1e6:.0f}" if seconds > STOP_SECONDS_MAX else ""
        self._notify(f"STOPPING=1{longer}")

    def _notify(self, message: str, *descriptors: int) -> None:
        if not self._address:
            return
        packed = b"".join(map(_pack, descriptors))
        ancillary = [(socket.SOL_SOCKET, socket.SCM_RIGHTS, packed)] if packed else []
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
                sock.sendmsg([message.encode()], ancillary, 0, self._address)
        except OSError as error:
            self.log.warn("can't notify systemd of {state}: {error}", state=message, error=error)


def _listening(passed: Iterable[int]) -> dict[tuple[str, int], socket.socket]:
    """Return the listening TCP sockets among the passed descriptors, by address and port."""
    found: dict[tuple[str, int], socket.socket] = {}
    for descriptor in passed:
        try:
            os.set_inheritable(descriptor, False)
            sock = socket.socket(fileno=descriptor)
        except OSError:
            continue  # closed, or not a socket
        if sock.type == socket.SOCK_STREAM and sock.family in (socket.AF_INET, socket.AF_INET6):
            address, port, *_ = sock.getsockname()
            other = found.setdefault((address, port), sock)
            if other is not sock:
                sock.close()  # a duplicate
        else:
            sock.close()
    return found
