"""Synchronizes users, tokens and keys whenever they change, and lets each one-time code work once.

The tables are below ``accounts/``, and ``used-codes`` has the latest codes.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from shlex import quote

from twisted.internet import defer
from twisted.internet.task import deferLater
from twisted.logger import Logger

from ood.api.access.tokens import StoredToken
from ood.api.commands.ssh_keys import StoredKey
from ood.api.sessions import digest_of
from ood.api.users import StoredUser
from ood.cluster.features.accounts.replica import ATTEMPTS_MAX, KEYS, AccountReplica
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.common.background import RETRY_SECONDS, BackgroundService, with_timeout
from ood.common.paths import SSH_KEYS_FILE, TOKENS_FILE, USERS_FILE
from ood.errors import OodError, Remedy, StoreError, UnavailableError
from ood.model.monitoring.problems import Trouble

USED_CODES = "used-codes"
USED_CODES_KEPT = 256
"""More than all members' logins in progress; earlier codes are marked in their users' records."""
WAIT_SECONDS = 5.0
"""Time that a login or command waits for the cluster, which covers an election."""


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    """Make users and tokens valid on all members."""
    accounts = SharedAccounts(cluster, deps)
    deps.api.users.peers = deps.api.tokens.peers = deps.api.ssh_keys.peers = accounts
    cluster.syncs.append(accounts.exchange)
    deps.problems.add("the users and tokens", accounts.troubles)
    accounts.setServiceParent(deps.service)  # type: ignore[no-untyped-call]


class SharedAccounts(BackgroundService):
    """The :class:`~ood.api.access.peers.AccountPeers` of a cluster member."""

    log = Logger()

    def __init__(self, cluster: ClusterContext, deps: FeatureDependencies) -> None:
        super().__init__()
        self._shared, self._members = cluster.shared, cluster.members
        self._clock, self._api = deps.clock, deps.api
        home, users, tokens = deps.home.path, deps.api.users, deps.api.tokens
        self._users = AccountReplica(
            self._shared, home / USERS_FILE, StoredUser, lambda: users.stored, self._replace_users
        )
        self._tokens = AccountReplica(
            self._shared, home / TOKENS_FILE, StoredToken, lambda: tokens.stored, tokens.replace_all
        )
        keys = deps.api.ssh_keys
        self._keys = AccountReplica(
            self._shared, home / SSH_KEYS_FILE, StoredKey, lambda: keys.stored, keys.replace_all
        )
        self._lock = defer.DeferredLock()
        self._is_due = False

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self.on_stop(
            self._shared.watch(KEYS, lambda _: self.sync_soon()),
            self._shared.subscribe(self.sync_soon),
        )

    def _replace_users(self, users: Mapping[str, StoredUser]) -> None:
        for name, user in self._api.users.stored.items():
            if not user.same_as(users.get(name)):
                self._api.sessions.end_all_of(name)
        self._api.users.replace_all(users)

    async def exchange(self) -> None:
        """Send this member's changes to the cluster, and apply the others'.

        :raises OodError: there is no quorum, or the disk is full.
        """
        async with self._lock:
            try:
                await self._tokens.sync()
                await self._users.sync()
                await self._keys.sync()
            except OSError as error:
                raise StoreError(f"can't save users and tokens: {error.strerror}") from None

    def sync_soon(self) -> None:
        self._is_due = True
        if self.running and not len(self._background):
            self._background.run("sharing users and tokens", self._keep_up())

    async def _keep_up(self) -> None:
        while self._is_due and self._shared.quorum and self.running:
            self._is_due = False
            try:
                await self.exchange()
            except OodError as error:
                self.log.warn("users and tokens are out of date: {error}", error=error.message)
                self._is_due = True
                if self.running:
                    await deferLater(self._clock, RETRY_SECONDS)

    async def sync(self) -> None:
        if self._shared.quorum:
            try:
                await with_timeout(self.exchange(), WAIT_SECONDS, self._clock)
            except (OodError, defer.TimeoutError):
                self.sync_soon()

    async def claim(self, code: str) -> bool:
        if self._shared.quorum:
            with suppress(UnavailableError, defer.TimeoutError):
                return await with_timeout(self._claim(code), WAIT_SECONDS, self._clock)
        return True

    async def _claim(self, code: str) -> bool:
        digest = digest_of(code).hex().encode()
        for _ in range(ATTEMPTS_MAX):
            content = (await self._shared.read(USED_CODES)).get(USED_CODES)
            used = (content or b"").split()
            if digest in used:
                break
            new = b" ".join([*used, digest][-USED_CODES_KEPT:])
            if await self._shared.swap(USED_CODES, content, new):
                return True
        return False

    def troubles(self) -> Iterator[Trouble]:
        """Report the names that mean another account here than on the other members."""
        me = self._members.me
        commands = {
            **{f"user {n}": f"ood user remove {quote(n)}" for n in self._users.state.clashes},
            **{f"token {n}": f"ood token revoke {quote(n)}" for n in self._tokens.state.clashes},
            **{f"SSH key {n}": f"ood ssh-key remove {quote(n)}" for n in self._keys.state.clashes},
        }
        for account, command in sorted(commands.items()):
            yield Trouble(
                kind="setting",
                subject=f"the {account} of {me}",
                cause=f"{me} has its own {account}, which works only there and replaces the "
                "cluster's. To have one for all members, remove it and add it again.",
                remedies=(Remedy("", command),),
            )
