"""Admits SSH logins to their keys' apps, and ends them when a key loses its access."""

from __future__ import annotations

import os
import pwd
from collections.abc import Callable
from pathlib import Path
from typing import Any

from twisted.application.service import Service
from twisted.internet.defer import DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from ood.api.access.authorizer import ASK
from ood.api.access.grants import AppGrants
from ood.api.commands.ssh_account import SshAccount
from ood.api.commands.ssh_command import OodCommands
from ood.api.commands.ssh_keys import KeyStore
from ood.api.commands.ssh_session import SshSession, ood_arguments
from ood.api.commands.sshd import SshdSettings, SshFault
from ood.api.downloads import Downloads
from ood.api.responses import ForbiddenError, TooManyRequestsError
from ood.api.sessions import SshCaller
from ood.common.background import Background, InThread, deferred
from ood.errors import OodError, UnavailableError
from ood.events.action_log import ActionLog, outcome_of
from ood.interfaces import IRunningCommands
from ood.interfaces.data import IDatabaseAdmin
from ood.model.apps.run_protocol import APP_VARIABLE, RunResult, SshLogin
from ood.model.monitoring.actions import DONE, INTERRUPTED, SSH, Actor
from ood.net.command_socket import CommandClient, CommandSocket

SESSIONS_MAX = 32
"""Sessions of one key at a time; graphical clients open up to ten."""
OOD_COMMANDS_MAX = 4
"""Those among them that run ``ood``, whose memory no app's limit covers."""


class SshService(Service):
    """Keeps the SSH account in step with the keys, and serves its login shell.

    Nothing is created until there is a key.

    :param home: the account's home.
    """

    log = Logger(namespace="ood.api")

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        in_thread: InThread,
        home: Path,
        *,
        keys: KeyStore,
        grants: AppGrants,
        commands: IRunningCommands,
        ood_commands: OodCommands,
        databases: IDatabaseAdmin,
        downloads: Downloads,
        actions: ActionLog,
    ) -> None:
        self._reactor, self._clock, self._in_thread = reactor, clock, in_thread
        self._account = SshAccount(home)
        self._keys, self._grants, self._actions = keys, grants, actions
        self._commands, self._databases, self._downloads = commands, databases, downloads
        self._ood_commands = ood_commands
        self._socket: CommandSocket[SshLogin] | None = None
        self._sessions: list[SshSession] = []
        self._lock = DeferredLock()
        self._background = Background()
        self._unsubscribe: Callable[[], None] = lambda: None

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._unsubscribe = self._grants.store.subscribe(lambda _: self._review())
        self._keys.changed = self._keys_changed
        self._keys_changed()

    @deferred
    async def stopService(self) -> None:
        _ = super().stopService()  # type: ignore[no-untyped-call]
        self._unsubscribe()
        await self._background.stop()
        if self._socket is not None:
            await self._socket.close()

    async def check_sshd(self, *, has_several_apps: bool) -> tuple[SshdSettings, list[SshFault]]:
        """Return sshd's settings for the account, and what keeps keys from logging in.

        :raises ConflictError: there is no sshd, or it might not confine a key.
        """
        sshd: SshdSettings = await self._in_thread(SshdSettings.read, self._account.name())
        sshd.check_confines()
        return sshd, await self._in_thread(lambda: sshd.faults(has_several_apps=has_several_apps))

    async def install(self) -> None:
        """Create the account if necessary, and give sshd the current keys.

        :raises OodError: that failed.
        """
        async with self._lock:
            try:
                self._listen(await self._in_thread(self._account.create))
                self._account.write_keys(self._keys.stored.values())
            except OSError as error:
                raise UnavailableError(f"can't set up SSH access: {error}") from None

    def _listen(self, user: pwd.struct_passwd) -> None:
        if self._socket is not None:
            self._socket.users = {user.pw_uid}  # it may have been deleted and created again
            return
        self._socket = CommandSocket(
            self._reactor,
            self._clock,
            self._account.socket,
            users={user.pw_uid},
            kind=SshLogin,
            handle=self._serve,
        )
        os.chmod(self._account.socket, 0o666)  # noqa: S103 - only the account can enter its directory

    def _keys_changed(self) -> None:
        self._review()
        if self.running and (self._keys.stored or self._socket):
            self._background.run("installing the SSH keys", self._install_or_warn())

    async def _install_or_warn(self) -> None:
        try:
            await self.install()
        except OodError as error:
            self.log.warn("SSH keys can't log in: {error}", error=error.message)

    def _review(self) -> None:
        for session in tuple(self._sessions):
            name = self._keys.name_of(session.login.secret)
            grants = self._keys.stored[name].grants if name else ()
            if session.app not in self._grants.accessible_apps(grants):
                session.client.end(f"this key no longer has access to {session.app}")
            elif session.uses_api and not {*session.grants} <= {*grants}:
                session.client.end("this key's apps have changed")

    async def _serve(self, login: SshLogin, client: CommandClient) -> RunResult:
        name = self._keys.name_of(login.secret)
        if name is None:
            raise ForbiddenError("this key has been removed", ASK)
        grants = self._keys.stored[name].grants
        allowed = self._grants.accessible_apps(grants)
        named = (word for word in (ood_arguments(login) or "").split()[1:] if word in allowed)
        app = _choose_app(login.app or next(named, ""), self._grants.app_names(grants), allowed)
        user = self._account.name()
        session = SshSession(app, grants, user, login, client, self._databases, self._downloads)
        self._check_room(name, session)
        action = self._actions.begin("ssh_login", session.describe(), [app], Actor(SSH, name))
        outcome, detail = INTERRUPTED, ""
        self._sessions.append(session)
        try:
            await self._grants.check_sandboxes([app], allowed)
            ood = self._ood_commands.launcher(user, SshCaller(name=name, grants=grants))
            result = await session.run(self._commands, ood)
            outcome = INTERRUPTED if result.error else DONE
            detail = result.error or (f"exit status {result.status}" if result.status else "")
        except OodError as error:
            outcome, detail = outcome_of(error)
            raise
        finally:
            self._sessions.remove(session)
            origin = f"from {login.address}" if login.address else ""
            self._actions.end(action, outcome, "; ".join(filter(None, (origin, detail))))
        return result

    def _check_room(self, name: str, new: SshSession) -> None:
        own = [other for other in self._sessions if other.login.secret == new.login.secret]
        if len(own) >= SESSIONS_MAX:
            raise TooManyRequestsError(f"{name} already has {SESSIONS_MAX} sessions", "close some")
        if new.uses_api and sum(other.uses_api for other in own) >= OOD_COMMANDS_MAX:
            reason = f"{name} is already running {OOD_COMMANDS_MAX} commands of ood"
            raise TooManyRequestsError(reason, "end one of them")


def _choose_app(wanted: str, granted: tuple[str, ...], allowed: frozenset[str]) -> str:
    """Return a login's app. The error doesn't reveal whether another app exists."""
    if wanted in allowed or (not wanted and len(granted) == 1):
        return wanted or granted[0]
    if not granted:
        raise ForbiddenError("this key's apps no longer exist", ASK)
    raise ForbiddenError(
        f"this key has access to: {', '.join(sorted(allowed))}",
        f"choose one with: -o SetEnv={APP_VARIABLE}={granted[0]}",
    )
