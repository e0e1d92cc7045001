"""One service for each test worker, which keeps its database servers from test to test."""

from __future__ import annotations

import atexit
import json
import shutil
from collections.abc import Mapping
from contextlib import ExitStack
from typing import Any
from unittest import TestCase

from ood.common.speed import WAIT_SPEED
from tests.support.ood import RunningOod

SHORT_WAITS = {WAIT_SPEED: "3"}
"""For tests in which no app has to fail, or recover, while a command watches it."""


class _SharedOod(RunningOod):
    def __init__(self, environment: Mapping[str, str]) -> None:
        super().__init__(environment={**SHORT_WAITS, **environment})
        self.wanted = environment
        self.start()
        self._files = set(self.directory.iterdir())
        self._at_start = self._state()

    def _document(self) -> dict[str, Any]:
        path = self.home / "config.json"
        return json.loads(path.read_text()) if path.exists() else {}

    def _state(self) -> object:
        document = self._document()
        sections = [document.get(key) or {} for key in ("apps", "settings", "services")]
        return self.pid, dict(self.environment), sections, list(self.home.glob("apps/*"))

    def reset(self) -> bool:
        """Purge a test's apps and files; return whether the service is as good as new."""
        if not self.is_running:
            return False
        for name in self._document().get("apps", ()):
            self.run("delete", name, "--purge", "--yes")
        for path in set(self.directory.iterdir()) - self._files:
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            else:
                path.unlink()
        return self._state() == self._at_start


_idle: list[_SharedOod] = []


def shared_service(case: TestCase, environment: Mapping[str, str] = {}) -> RunningOod:
    """Lend ``case`` a running service that has no apps, default settings and short waits.

    Its log and history include earlier tests. It is replaced after a test that restarts it or
    changes its settings.
    """
    if _idle and _idle[0].wanted != environment:
        _close_idle()
    service = _idle.pop() if _idle else _SharedOod(environment)
    case.addCleanup(_take_back, service)
    return service


def _take_back(service: _SharedOod) -> None:
    with ExitStack() as stack:
        stack.callback(service.close)
        if service.reset():
            _idle.append(service)
            stack.pop_all()


@atexit.register
def _close_idle() -> None:
    if _idle:
        _idle.pop().close()
