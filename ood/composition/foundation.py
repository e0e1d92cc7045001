"""Resources shared by all subsystems."""

from __future__ import annotations

import hashlib
import os
import secrets
import socket
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from ood.api.types import LOOPBACK
from ood.common.atomic import replace_file
from ood.common.background import RetryService
from ood.common.clock import MonotonicClock
from ood.common.home import StateDirectory
from ood.common.paths import SETTINGS_DIRECTORY, TOKEN_FILE
from ood.control.listening import bind_ports
from ood.control.startup import start_with_document
from ood.errors import StartupError
from ood.events.bus import EventBus
from ood.model.document import Document
from ood.net.systemd import SystemdNotifier
from ood.store.settings_records import SettingsRecords
from ood.system.runner import Runner

TOKEN_BYTES = 32
"""Random bytes of a token."""
TOKEN_LENGTH_MIN = 16
"""Shortest accepted token in characters."""


class SharedResources:
    """Resources shared by all subsystems: configuration, bound ports, clock.

    :param home: the state directory, opened.
    :param overrides: command line options that replace settings, by their key.
    :param systemd: the service manager's notification interface.
    :ivar file: stores the document of this server.
    :ivar settings: the settings at the start.
    :ivar listening: the bound sockets.
    :ivar token: the token for clients of the API.
    :ivar retries: retries work that fails while the disk is full.
    :raises OodError: the document can't be read, or a port can't be bound.
    """

    def __init__(
        self,
        reactor: Any,
        home: StateDirectory,
        overrides: Mapping[str, int],
        systemd: SystemdNotifier,
    ) -> None:
        self.reactor = reactor
        self.clock = MonotonicClock(reactor)
        self.home = home
        self.overrides = overrides
        self.systemd = systemd
        started = start_with_document(
            home.path, overrides, lambda settings: bind_ports(settings, systemd)
        )
        self.file, self.listening = started.store, started.listening
        api_port = self.listening.api.getsockname()[1]
        self.settings = msgspec.structs.replace(started.settings, api_port=api_port)
        self.token = load_or_create_token(home.path)
        self.settings_records = SettingsRecords(home.path / SETTINGS_DIRECTORY)
        self.events = EventBus()
        self.retries = RetryService(self.clock)
        self.run_hook = Runner(reactor, self.clock).run_hook

    def secret(self, purpose: str) -> bytes:
        """Return a secret for ``purpose`` that survives restarts."""
        return hashlib.sha256(f"ood-{purpose} {self.token}".encode()).digest()

    @property
    def ports(self) -> tuple[int, int]:
        """The ports for HTTP and HTTPS; 0 if disabled."""
        return _port(self.listening.http), _port(self.listening.https)

    def listeners(self, document: Document) -> list[tuple[str, int]]:
        """Return where ood and its apps listen for TCP; the empty host means every address."""
        ports = self.settings.ports(root=os.geteuid() == 0)
        loopback = [self.settings.api_port, *(app.port for app in document.apps.values())]
        return [*(("", port) for port in ports if port), *((LOOPBACK, port) for port in loopback)]


def _port(sockets: Sequence[socket.socket]) -> int:
    return sockets[0].getsockname()[1] if sockets else 0


def load_or_create_token(home: Path) -> str:
    """Return the API token in ``home``; create it if necessary.

    :raises StartupError: the file can't be read or written, or has no token.
    """
    path = home / TOKEN_FILE
    try:
        if not path.exists():
            replace_file(path, f"{secrets.token_urlsafe(TOKEN_BYTES)}\n".encode())
        # A file that was copied or restored may have lost its mode.
        path.chmod(0o600)
        token = path.read_text("utf-8").strip()
    except (OSError, UnicodeDecodeError) as error:
        raise StartupError(f"can't use the API's token {path}: {error}") from error
    if len(token) < TOKEN_LENGTH_MIN or not (token.isascii() and token.isprintable()):
        raise StartupError(
            f"{path} contains no token", "remove the file; the next start creates a new token"
        )
    return token
