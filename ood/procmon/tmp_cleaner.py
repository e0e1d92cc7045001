"""Removes old files from sandboxed apps' temporary directories, which no reboot empties."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from contextlib import suppress

from ood.common.clock import PeriodicCall
from ood.common.system import SYSTEM_ENVIRONMENT
from ood.errors import OodError
from ood.model.deployment.release import cache_directory, private_directories
from ood.model.document import App
from ood.procmon.context import MonitorContext
from ood.system.accounts import find_account
from ood.system.command import ResolvedCommand
from ood.system.runner import Runner

INTERVAL_SECONDS = 6 * 3600.0
UNUSED_DAYS = 10
"""Age of the files to remove, as in systemd's rule for /tmp."""
REMOVE_SECONDS_MAX = 600.0
"""Timeout for one directory; the rest is removed next time."""


def cleanup_command(directory: str) -> tuple[str, ...]:
    """Return the command that removes files that weren't read or written for a long time."""
    unused = (word for test in ("-atime", "-mtime", "-ctime") for word in (test, f"+{UNUSED_DAYS}"))
    return ("find", directory, "-xdev", "-type", "f", *unused, "-delete")


class TmpCleaner(PeriodicCall):
    """Periodically removes old files from apps' private temporary directories.

    :param apps: returns the apps by name.
    """

    def __init__(self, context: MonitorContext, apps: Callable[[], Mapping[str, App]]) -> None:
        def begin() -> None:
            context.background.run("removing old temporary files", self._tidy(apps()))

        super().__init__(context.clock, INTERVAL_SECONDS, begin)
        self._sandboxer = context.sandboxer
        self._runner = Runner(context.reactor, context.clock)

    async def _tidy(self, apps: Mapping[str, App]) -> None:
        for name, app in apps.items():
            directories = [*private_directories(self._sandboxer.apps, name).values()]
            with suppress(OodError):  # its user is gone
                account = find_account(app.user, app.group)
                directories.append(
                    os.path.join(cache_directory(self._sandboxer.apps, name, account.uid), "tmp")
                )
                for directory in filter(os.path.isdir, directories):
                    command = ResolvedCommand(cleanup_command(directory), "/", account)
                    await self._runner.run(command, SYSTEM_ENVIRONMENT, seconds=REMOVE_SECONDS_MAX)
