"""The ports that ood needs to start."""

from __future__ import annotations

import os
import socket

from twisted.trial.unittest import SynchronousTestCase

from ood.api.types import LOOPBACK
from ood.control.listening import bind_ports
from ood.errors import StartupError
from ood.model.document import Settings
from ood.net.socketowners import owners_supported
from ood.net.systemd import SystemdNotifier

STRANGER = 12_345


class TakenTests(SynchronousTestCase):
    """The API's port is already in use."""

    def setUp(self) -> None:
        self.other = socket.socket()
        self.addCleanup(self.other.close)

    def bind(self) -> int:
        """Return the port that the API gets instead."""
        self.other.bind((LOOPBACK, 0))
        self.other.listen()
        port = self.other.getsockname()[1]
        settings = Settings(http_port=0, https_port=0, api_port=port)
        with bind_ports(settings, SystemdNotifier({}, 0)).api as sock:
            return int(sock.getsockname()[1])

    def test_another_user_cannot_block_the_start_by_taking_the_port(self) -> None:
        if os.geteuid() != 0 or not owners_supported():
            self.skipTest("needs root, and a kernel that tells who listens")
        os.fchown(self.other.fileno(), STRANGER, -1)
        self.assertNotIn(self.bind(), {0, self.other.getsockname()[1]})

    def test_start_fails_if_the_same_user_has_the_port(self) -> None:
        """If ood's own user has the port, as with a second ood, the start fails."""
        self.assertIn("is in use", self.assertRaises(StartupError, self.bind).message)
