"""A machine with a disk and users of its own, which can fill up or be replaced by a new one."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from datetime import datetime, timezone
from http.client import HTTPException

from ood.backups.core.plan import FIRST_HOUR, HOURS
from tests.support.http import ANSWER_SECONDS, Answer, Client
from tests.support.machines import Machine, Machines

RECOVERY_SECONDS = 180
"""Time for a site to answer again after a kill or a full disk."""


class Server:
    """The machine under test. Its processes are in a PID namespace, so ood can reach no others.

    :ivar disk: holds ood's home and the sites' directories; visible only on the machine.
    :ivar elsewhere: holds sources, dumps and backups, and outlives the disk.
    :ivar site_settings: further entries of each site's ``site.json``.
    """

    names: tuple[str, ...] = ("server",)

    def __init__(self) -> None:
        self.machines = Machines(*self.names, environment={"TZ": _zone_by_day()}, disks=True)
        self.machine = self.machines[self.names[0]]
        self.elsewhere = self.machine.directory
        self._disk = self.machines.disks[self.machine.name]
        self.disk = self._disk.path
        self.site_settings: Mapping[str, object] = {}

    def start(self) -> None:
        self.machine.start()

    def close(self) -> None:
        self.machines.close()

    def install(self) -> None:
        """Start ood on a new machine; everything on the previous one is lost."""
        self.machine.install(self._disk)
        self.machine.start()

    def reboot(self) -> None:
        self.machine.stop()
        self.machine.kill()
        self.machine.boot()
        self.machine.start()

    def full_disk(self, room_bytes: int) -> AbstractContextManager[None]:
        return self._disk.full(room_bytes)

    def ood(self, machine: Machine, *arguments: str) -> str:
        """Give a command that prepares the test and has to succeed; return its output."""
        return machine.ood(*arguments)

    def placement(self, app: str, machine: Machine) -> Sequence[str]:
        """Return the options of ``ood config`` that say where an app runs."""
        return ()

    def visit(self, app: str, path: str, body: bytes | None) -> Answer:
        """Send the request of a client that writes during a step."""
        return self.ask(self.machine, app, path, body)

    def ask_clone(self, clone: str, app: str, path: str, body: bytes | None = None) -> Answer:
        with self.machine.network():
            return request("127.0.0.1", app, path, body, host=clone)

    def ask(self, machine: Machine, app: str, path: str, body: bytes | None = None) -> Answer:
        """Send a visitor's request to a machine."""
        with machine.network():
            return request("127.0.0.1", app, path, body)


def _zone_by_day() -> str:
    """Return a time zone in which no nightly backup is due: the model can't tell its content."""
    return "Asia/Tokyo" if datetime.now(timezone.utc).hour < FIRST_HOUR + HOURS else "UTC"


def request(
    address: str,
    app: str,
    path: str,
    body: bytes | None,
    seconds: float = ANSWER_SECONDS,
    *,
    host: str = "",
) -> Answer:
    """Send a request to an app; a failed connection gives status 0."""
    method = "GET" if body is None else "POST"
    try:
        with Client(80, f"{host or app}.localhost", address, seconds) as client:
            return client.ask(f"/{app}/{path}", method=method, body=body)
    except (OSError, HTTPException) as error:
        return Answer(0, {}, repr(error).encode())
