"""A module for each recipe, with a class ``App`` that uses the app as its owner would."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping

from tests.integration.catalog.servers import Server
from tests.integration.catalog.visitor import Visitor
from tests.support.mailserver import MailServer

EMAIL, PASSWORD = "owner@example.com", "Vq7-tangerine-Kx42"


class Driver(Visitor, ABC):
    """One visit to an app. Each step has a new driver, so all state must be in the app.

    :cvar previous: the version to install first.
    :cvar newer: the version or range to update to; by default the newest of the same major one.
    :cvar env: variables for tests only, which turn off telemetry.
    :cvar options: for ``ood init``, such as versions of packages that the tests' registry has.
    :cvar unreachable: servers that it tries in vain here, which ood rightly reports.
    :cvar advice: further kinds of advice that it deserves.
    :cvar has_login: whether the app can be published without ``--force``.
    :cvar starts_open: whether its first visitor could administer it.
    """

    previous: str
    newer = ""
    env: Mapping[str, str] = {}
    options: tuple[str, ...] = ()
    unreachable: tuple[str, ...] = ()
    advice: tuple[str, ...] = ()
    has_login = True
    starts_open = True

    def __init__(self, server: Server, url: str) -> None:
        super().__init__(server, url)
        self.name = str(self.url.hostname)

    def set_up(self) -> None:
        """Create the first account."""

    def log_in(self) -> None:
        """Log in to that account."""

    @abstractmethod
    def add(self, label: str, content: bytes) -> None:
        """Create a record, and upload a text file for it. ``label`` is a lower-case word."""

    @abstractmethod
    def read(self) -> dict[str, bytes]:
        """Return the upload of each record, by label."""

    def send_mail(self, mailbox: MailServer) -> None:
        """Make the app send a mail, and wait for it; needed if its recipe has ``mail``."""
        raise NotImplementedError

    def add_plugin(self) -> None:
        """Install a plugin or theme. The app restarts before the first check."""

    def check_plugin(self) -> None:
        """Assert that it is in use."""

    def run(self, *command: str) -> str:
        return self._server.ood("run", self.name, "--", *command).strip()

    def write(self, path: str, text: str) -> None:
        """Write a file as the app; the shell expands ``path``."""
        self.run("sh", "-ec", f'mkdir -p "$(dirname {path})"; printf %s "$0" >{path}', text)
