"""Switches the running service to the installed ood, and waits for it and its apps."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import nullcontext
from typing import Any, TypeVar, cast

from twisted.internet.task import deferLater

from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiError, find_access, service_pid
from ood.cli.connection.client import NEW_VERSION, connect
from ood.cli.connection.requests import Request
from ood.cli.console.progress import ProgressLine
from ood.cli.server.previous_files import previous_files, showing_installed_files
from ood.cli.session import Invocation, run_coroutine
from ood.common.clock import MonotonicClock
from ood.common.paths import ADDRESS_FILE
from ood.errors import ConflictError, OodError
from ood.system.stalls import IDLE_SECONDS_MAX, StallTimer

T = TypeVar("T")

APPS_SECONDS_MAX = 90.0
"""Timeout for apps to be online again: some have to download their Node first."""


BUSY_SECONDS_MAX = 90.0
"""Timeout for the running service to accept the update, which it refuses while a worker starts or
drains. By default, a worker takes at most 60 s to drain and stop.
"""


REFUSALS = (NEW_VERSION, ConflictError.code)
"""Codes of errors after which the old service keeps running."""


RETRY_SECONDS = 0.2
"""Interval between checks."""


STATUS_SECONDS_MAX = 10.0
"""Timeout for fetching the apps' status."""


def bring_up(invocation: Invocation, restart: Callable[[], None], in_place: bool) -> list[str]:
    """Start or upgrade the service to the installed version, and wait for its apps.

    Return the apps that were online before and no longer are.

    :param restart: restarts the service.
    :param in_place: whether a running service may be upgraded in place, keeping its apps running.
    :raises OodError: the service stalls without responding, or it refuses
        the update (:data:`REFUSALS`), in which case the old version keeps running.
    """

    lost: list[str] = []

    async def switch() -> None:
        from twisted.internet import reactor

        lost.extend(await ServiceSwitcher(reactor, invocation).switch(restart, in_place))

    run_coroutine(switch)
    return lost


class ServiceSwitcher:
    """Upgrades or restarts the running service, and waits until it and its apps respond.

    The service's port and token are looked up for each request, because it may have restarted.
    """

    def __init__(self, reactor: Any, invocation: Invocation) -> None:
        self._reactor = reactor
        self._clock = MonotonicClock(reactor)
        self._home = invocation.home_path
        self._err = invocation.output.err

    async def ask(self, request: Request[T], timeout: float | None = None) -> T:
        client = connect(self._reactor, find_access(self._home))
        return await client.ask(request, timeout=timeout)

    async def switch(self, restart: Callable[[], None], in_place: bool) -> list[str]:
        """Upgrade or restart the service; see :func:`bring_up`."""
        before = await self.online_apps()
        if not (in_place and await self.upgrade_in_place()):
            restart()
        await self.wait_until_up()
        return await self.wait_for_apps(before)

    async def online_apps(self) -> set[str]:
        """Return the apps that are online; none if there is no service to ask."""
        try:
            apps = (await self.ask(routes.list_apps(), STATUS_SECONDS_MAX))["apps"]
        except OodError:
            return set()
        return {app["name"] for app in apps if app["state"] == "online"}

    async def upgrade_in_place(self) -> bool:
        """Switch to the installed ood while apps continue; return False if it has to be restarted.

        :raises ApiError: the old version refuses, and keeps running.
        """
        try:
            if previous_files(service_pid(self._home)) is None:
                await self._replace_service(BUSY_SECONDS_MAX)
            else:
                await self._leave_previous_files()
        except OodError as error:
            if isinstance(error, ApiError) and error.code in REFUSALS:
                raise
            return False
        return True

    async def _leave_previous_files(self) -> None:
        """Upgrade a service that still sees its own version's files, which it keeps while busy."""
        try:
            await self._replace_service(0, to_installed=True)
        except ApiError as error:
            if error.code != ConflictError.code:
                raise
            # Only an accepted upgrade shows that it is idle, so the first is to its own version.
            await self._replace_service(BUSY_SECONDS_MAX)
            await self.wait_until_up()
            await self._replace_service(BUSY_SECONDS_MAX, to_installed=True)

    async def _replace_service(self, busy_seconds: float, *, to_installed: bool = False) -> None:
        """Have the service execute the files that it sees, and wait for its successor."""
        before, pid = self._announced(), service_pid(self._home)
        with showing_installed_files(pid) if to_installed else nullcontext():
            await self._request_upgrade(busy_seconds)
        timer = StallTimer(pid, self._clock.seconds)
        while self._announced() == before and not timer.has_expired():
            await deferLater(self._reactor, RETRY_SECONDS)

    async def _request_upgrade(self, busy_seconds: float) -> None:
        deadline = self._clock.seconds() + busy_seconds
        with ProgressLine(self._err, self._clock, "waiting for ood to accept the update"):
            while True:
                try:
                    await self.ask(routes.renew_service())
                    return
                except ApiError as error:
                    if error.code != ConflictError.code:
                        raise
                    if self._clock.seconds() > deadline:
                        error.with_details("the old version keeps running")
                        error.set_remedies("stop that app, or try again later")
                        raise ApiError(cast("responses.ErrorBody", error.json_fields())) from None
                await deferLater(self._reactor, RETRY_SECONDS)

    def _announced(self) -> int:
        """Return a value that changes when a service announces itself."""
        try:
            return (self._home / ADDRESS_FILE).stat().st_mtime_ns
        except OSError:
            return 0

    async def wait_until_up(self) -> None:
        """Wait until the service answers, and serves visitors.

        :raises OodError: the wait timed out; includes the last error.
        """
        timer = StallTimer(service_pid(self._home), self._clock.seconds)
        with ProgressLine(self._err, self._clock, "waiting for ood to respond"):
            while True:
                try:
                    await self.ask(routes.get_health(), IDLE_SECONDS_MAX)
                    return
                except OodError:
                    if timer.has_expired():
                        raise
                await deferLater(self._reactor, RETRY_SECONDS)

    async def wait_for_apps(self, apps: set[str]) -> list[str]:
        """Wait for these apps to come back online; return those that don't make it in time."""
        deadline = self._clock.seconds() + APPS_SECONDS_MAX
        with ProgressLine(self._err, self._clock, "waiting for the apps to respond"):
            while (
                missing := apps - await self.online_apps()
            ) and self._clock.seconds() <= deadline:
                await deferLater(self._reactor, RETRY_SECONDS)
        return sorted(missing)
