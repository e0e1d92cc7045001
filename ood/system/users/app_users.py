"""System users for apps, created as root, each with its app's data directory as home."""

from __future__ import annotations

import fcntl
import grp
import os
import pwd
import shutil
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from shlex import quote

from twisted.internet.defer import DeferredLock
from twisted.internet.interfaces import IReactorTime

from ood.common.background import InThread
from ood.common.clock import Condition
from ood.common.system import OUTSIDE_UNIT, SYSTEM_ENVIRONMENT, SYSTEM_PATH
from ood.errors import Hint, Remedy, WorkerError
from ood.system import processes
from ood.system.accounts import find_account
from ood.system.command import ResolvedCommand
from ood.system.processtree import KILLED_SECONDS, POLL_SECONDS
from ood.system.runner import Runner
from ood.system.users import user_ids, usernames

COMMAND_SECONDS_MAX = 60.0
"""Timeout of a command: it may wait for another one that changes the same files."""
SHELLS = ("/usr/sbin/nologin", "/sbin/nologin", "/bin/false")
"""Shells that refuse log-ins; the first that exists is used."""
LOCK = "/run/ood-users.lock"
"""Locked while a name is chosen and taken, or given up: a machine may run several services."""


def home_of(name: str) -> str | None:
    """Return a system user's home directory; None if there is no such user."""
    try:
        return pwd.getpwnam(name).pw_dir
    except KeyError:
        return None


def user_with_home(home: str) -> str | None:
    """Return the name of the app user whose home directory is ``home``, or None."""
    users = (user.pw_name for user in pwd.getpwall() if user.pw_dir == home)
    return next((name for name in users if name.startswith(usernames.PREFIX)), None)


class SystemUsers:
    """Creates and removes the system users of apps."""

    def __init__(self, runner: Runner, clock: IReactorTime, in_thread: InThread) -> None:
        self._runner = runner
        self._clock = clock
        self._in_thread = in_thread
        self._lock = DeferredLock()

    async def make(self, app: str, home: str, wanted: str | None = None) -> str:
        """Return the name of the app's user, created if necessary.

        :param home: a home that no other user has.
        :param wanted: the user name; None picks a suitable unused one.
        :raises WorkerError: it can't be created.
        """

        def choose() -> tuple[str, bool]:
            if wanted is None:
                own = user_with_home(home)
                return (own, True) if own else usernames.choose_username(app, home, home_of)
            return wanted, home_of(wanted) is not None

        name, exists = choose()
        if not exists:
            async with self._exclusively():
                name, exists = choose()
                if not exists:
                    await self._create(name, home, app)
        return name

    @asynccontextmanager
    async def _exclusively(self) -> AsyncIterator[None]:
        async with self._lock:
            try:
                lock = os.open(LOCK, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
            except OSError as error:
                raise WorkerError(f"can't change users: {LOCK}: {error.strerror}") from None
            try:
                deadline = self._clock.seconds() + COMMAND_SECONDS_MAX
                waiting = Condition(self._clock)
                if not await waiting.until(lambda: _acquire(lock), deadline, POLL_SECONDS):
                    raise WorkerError(f"can't change users: another ood process has locked {LOCK}")
                yield
            finally:
                fcntl.flock(lock, fcntl.LOCK_UN)  # a forked process may have the descriptor
                os.close(lock)

    async def _create(self, name: str, home: str, app: str) -> None:
        fault, busybox = f"can't create the user {name}", _is_busybox()
        try:
            number = await self._in_thread(
                user_ids.reserve_id, user_ids.usable_ids(busybox=busybox)
            )
        except OSError as error:
            raise WorkerError(f"{fault}: {user_ids.RECORD}: {error.strerror}", _hint(app)) from None
        if number is None:
            raise WorkerError(f"{fault}: there is no unused user ID", _hint(app))
        shell = next((shell for shell in SHELLS if os.path.exists(shell)), SHELLS[-1])
        await self._remove_group(name)  # left by an interrupted attempt
        try:
            for command in usernames.create_commands(
                name, number, home, shell, f"{app} (ood)", busybox=busybox
            ):
                await self._do(command, fault, _hint(app))
        except WorkerError:
            with suppress(WorkerError):
                await self._remove_group(name)
            raise

    async def change_home(self, old: str, new: str) -> None:
        """Record another home for the user that was created with ``old``, if there is one."""
        if os.geteuid() != 0 or (name := user_with_home(old)) is None:
            return
        # usermod refuses while the user has processes, such as those of an audit.
        uid, deadline = find_account(name, None).uid, self._clock.seconds() + KILLED_SECONDS
        waiting = Condition(self._clock)
        await waiting.until(lambda: not user_ids.own_processes(uid), deadline, POLL_SECONDS)
        async with self._exclusively():
            fault, hint = (
                f"can't change the home directory of {name}",
                "stop all other processes of this user",
            )
            await self._do(("usermod", "--home", new, name), fault, hint)

    async def remove(self, name: str, home: str) -> None:
        """Remove the app's user, unless its home shows that it wasn't created for the app."""
        if os.geteuid() != 0 or not name.startswith(usernames.PREFIX) or home_of(name) != home:
            return
        uid = find_account(name, None).uid

        def ended() -> bool:
            remaining = user_ids.own_processes(uid)
            processes.send_signal(remaining, signal.SIGKILL)
            return not remaining

        deadline = self._clock.seconds() + KILLED_SECONDS
        await Condition(self._clock).until(ended, deadline, POLL_SECONDS)
        async with self._exclusively():
            command = usernames.remove_command(name, busybox=_is_busybox())
            await self._do(command, f"can't remove the user {name}")
            await self._remove_group(name)

    async def _remove_group(self, name: str) -> None:
        """Remove the group ``name``, if it exists and ood created it."""
        try:
            gid = grp.getgrnam(name).gr_gid
        except KeyError:
            return
        if gid in user_ids.recorded_ids():
            command = usernames.remove_group_command(name, busybox=_is_busybox())
            await self._do(command, f"can't remove the group {name}")

    async def _do(self, command: tuple[str, ...], fault: str, hint: Hint = "") -> None:
        argv = command if os.access("/etc", os.W_OK) else (*OUTSIDE_UNIT, *command)
        program = shutil.which(argv[0], path=SYSTEM_PATH)
        if program is None:
            raise WorkerError(f"{fault}: {argv[0]} is not installed", hint)
        resolved = ResolvedCommand((program, *argv[1:]), "/", find_account(None, None))
        outcome = await self._runner.run(resolved, SYSTEM_ENVIRONMENT, seconds=COMMAND_SECONDS_MAX)
        if outcome.fault:
            raise WorkerError(f"{fault}: {command[0]} {outcome.fault}", hint, outcome.lines)


def _acquire(lock: int) -> bool:
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def _hint(app: str) -> Remedy:
    return Remedy("use an existing user", f"ood init {quote(app)} SOURCE --user USER")


def _is_busybox() -> bool:
    """Whether busybox provides the only user management tools on this machine."""
    return shutil.which("useradd", path=SYSTEM_PATH) is None
