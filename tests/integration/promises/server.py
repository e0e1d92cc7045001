"""A machine with a disk and users of its own, which can fill up or be replaced by a new one."""

from __future__ import annotations

from http.client import HTTPException

from tests.support.http import Answer, Client
from tests.support.machines import Machines


class Server:
    """The machine under test. Its processes are in a PID namespace, so ood can reach no others.

    :ivar disk: holds ood's home and the sites' directories; visible only on the machine.
    :ivar elsewhere: holds sources, dumps and backups, and outlives the disk.
    """

    def __init__(self) -> None:
        self._machines = Machines("server", disks=True)
        self.machine = self._machines["server"]
        self.elsewhere = self.machine.directory
        self._disk = self._machines.disks["server"]
        self.disk, self.full_disk, self.reach = self._disk.path, self._disk.full, self.machine.reach

    def close(self) -> None:
        self._machines.close()

    def install(self) -> None:
        """Start ood on a new machine; everything on the previous one is lost."""
        self.machine.install(self._disk)
        self.machine.start()

    def ask(self, app: str, path: str, body: bytes | None = None) -> Answer:
        """Send a visitor's request; a failed connection gives status 0."""
        method = "GET" if body is None else "POST"
        try:
            with self.machine.network(), Client(80, f"{app}.localhost", "127.0.0.1") as client:
                return client.ask(f"/{app}/{path}", method=method, body=body)
        except (OSError, HTTPException) as error:
            return Answer(0, {}, repr(error).encode())
