"""Runs an app as its developer does: with a shell, npm and Node."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from tests import FOR_REGISTRY
from tests.support.apps import INSTALL_SECONDS
from tests.support.ood import wait_until
from tests.support.ports import free_port

QUIET_NPM = {f"npm_config_{key}": "false" for key in ("audit", "fund", "update_notifier")}


class ByHand:
    def __init__(self, directory: Path, env: Mapping[str, str]) -> None:
        self.directory, self.port = directory, free_port()
        self._env = {**os.environ, **QUIET_NPM, **env, "PORT": str(self.port)}
        self._server: subprocess.Popen[bytes] | None = None

    def run(self, command: str) -> None:
        done = subprocess.run(
            ["sh", "-c", command],
            check=False,
            cwd=self.directory,
            env=self._env | FOR_REGISTRY,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=INSTALL_SECONDS,
        )
        assert done.returncode == 0, f"{command} fails by hand:\n{done.stdout}{done.stderr}"

    def restart(self, command: str) -> None:
        self.stop()
        log = self.directory / "output.log"
        with log.open("w") as output:
            self._server = server = subprocess.Popen(
                ["sh", "-c", command],
                cwd=self.directory,
                env=self._env,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        wait_until(lambda: server.poll() is not None or self._is_listening(), "the app listens")
        assert server.poll() is None, f"{command} fails by hand:\n{log.read_text()}"

    def stop(self) -> None:
        server, self._server = self._server, None
        if server is not None:
            with suppress(ProcessLookupError):
                os.killpg(server.pid, signal.SIGKILL)
            server.wait()
            wait_until(lambda: not self._is_listening(), "the app has exited")

    def _is_listening(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0
