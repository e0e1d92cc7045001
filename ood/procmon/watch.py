"""Restarts apps gracefully when their files change, for the ``watch`` setting."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

from twisted.internet.interfaces import IDelayedCall

from ood.errors import OodError
from ood.model.document import App
from ood.procmon.baseapp import BaseApp
from ood.procmon.core.watch_policy import IN_A_ROW_MAX, IgnoredPaths, RestartDebouncer
from ood.procmon.crashes.record import describe_seconds
from ood.procmon.watchedtree import WatchedTree
from ood.system.inotify import Inotify

PROBLEMS_KEPT = 8
"""Maximum number of problems to show: if many directories can't be watched, the reason is usually
the same.
"""

_Key = tuple[str, bool | tuple[str, ...], tuple[str, ...]]


def watch_key(app: App) -> _Key | None:
    """Return the settings of an app's file watcher, to detect changes; None if it needs none."""
    return (app.cwd, app.watch, app.ignore_watch) if app.running and app.watch else None


class AppFileWatcher:
    """Restarts an app when its files change, for the ``watch`` setting.

    :ivar problems: paths that can't be watched, with reasons.
    """

    def __init__(self, app: BaseApp, restart: Callable[[], Awaitable[None]]) -> None:
        settings, context = app.settings, app.context
        self._app = app
        self._restart = restart
        self._clock = context.clock
        self._debounce = RestartDebouncer()
        self._timer: IDelayedCall | None = None
        self._rolling = False
        self._stopped = False
        self.key = watch_key(settings)
        self.problems: list[str] = []
        roots = [""] if settings.watch is True else [_root(path) for path in settings.watch or ()]
        ignored = IgnoredPaths((*settings.ignore_watch, *_own_paths(settings.cwd, context.run)))
        self._tree = WatchedTree(
            partial(Inotify, context.reactor),
            context.clock,
            settings.cwd,
            roots=list(dict.fromkeys(roots)),
            is_ignored=ignored.covers,
            changed=self._changed,
            on_problem=self._on_problem,
        )
        self._tree.start()

    def stop(self) -> None:
        """Stop watching; a restart in progress continues."""
        self._stopped = True
        self._tree.stop()
        self._disarm()

    def _on_problem(self, text: str) -> None:
        if len(self.problems) < PROBLEMS_KEPT and text not in self.problems:
            self.problems.append(text)
            self._app.log(text)

    def _changed(self, path: str) -> None:
        shown = path if path.isprintable() else ascii(path)
        self._debounce.add(shown, self._clock.seconds())
        self._arm()

    def _disarm(self) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None

    def _arm(self) -> None:
        """Schedule the restart."""
        self._disarm()
        due = self._debounce.due()
        if due is not None and not self._rolling and not self._stopped:
            delay = max(due - self._clock.seconds(), 0)
            self._timer = self._clock.callLater(delay, self._begin)

    def _begin(self) -> None:
        self._timer = None
        self._rolling = True
        name = f"watch of {self._app.name}"
        self._app.context.background.run(name, self._roll())

    async def _roll(self) -> None:
        log = self._app.log
        log(f"watch: {self._debounce.begin()} changed; restarting the workers")
        if self._debounce.in_a_row == IN_A_ROW_MAX:
            log(
                f"watch: files changed during each of the last {IN_A_ROW_MAX} restarts. If the "
                "app writes them, add them to ignoreWatch. Further restarts are delayed"
            )
        try:
            await self._restart()
        except OodError as error:
            log(f"watch: the new files can't be used: {error.message}{self._still()}")
        finally:
            self._debounce.end(self._clock.seconds())
            self._rolling = False
            self._arm()
        if self._debounce.pause:
            pause = describe_seconds(self._debounce.pause)
            log(f"watch: the next restart will be in {pause} or later")

    def _still(self) -> str:
        return "; the old workers keep running" if self._app.pool.accepting else ""


def _own_paths(cwd: str, run: Path) -> list[str]:
    """Return the paths in ``cwd`` that ood itself writes, if its state directory is there."""
    found = [path for path in (run, run.parent) if path.is_relative_to(cwd) and str(path) != cwd]
    # Relative to cwd, not anywhere below it; characters with a meaning in globs match any letter.
    return ["/" + re.sub(r"[*?\[{]", "?", str(path.relative_to(cwd))) for path in found]


def _root(path: str) -> str:
    """Return ``path`` as a prefix of the paths below it."""
    plain = path.removeprefix("./").rstrip("/")
    return "" if plain in {"", "."} else plain
