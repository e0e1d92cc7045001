"""Invitations, and logins with a second factor."""

from __future__ import annotations

import secrets
from collections.abc import Callable
from datetime import datetime, timezone

from msgspec import UNSET, UnsetType
from msgspec.structs import replace
from twisted.logger import Logger

from ood.api.responses import TooManyRequestsError, UnauthorizedError
from ood.api.second_factor import UserInvitation, new_factor
from ood.api.sessions import SECRET_BYTES, Caller, digest_of
from ood.api.users import UserStore, check_user
from ood.common.clock import to_rfc3339, wall_time
from ood.errors import Fault, InvalidError, NotFoundError

INVITATION_SECONDS = 3 * 86_400
"""Lifetime of an invitation: long enough for a weekend."""
LOGINS_MAX = 64
"""Logins in progress. Each holds a connection, and the rest are for those who are logged in."""
ASK_FOR_INVITATION = "ask an administrator for a new invitation"
NEXT_CODE = "the next code of your authenticator app"


class User(Caller, frozen=True, kw_only=True):
    """A user of the web interface. Fields that don't apply are absent.

    :ivar name: the name for logging in.
    :ivar read_only: whether they may not change anything.
    :ivar apps: the apps that they are limited to.
    :ivar shell: whether they may run commands in those, and reach their files.
    :ivar recovery_codes_left: unused recovery codes, if the user has a second factor.
    :ivar codes_blocked: after too many wrong codes, only a recovery code works.
    :ivar invitation_expires: when an unused invitation expires, RFC 3339.
    :ivar invitation_expired: that time has passed.
    :ivar needs_invitation: there is a public domain, and the user can't log in there yet.
    :ivar suspended: restored from a backup; the user can't log in until changed or invited.
    """

    recovery_codes_left: int | UnsetType = UNSET
    codes_blocked: bool | UnsetType = UNSET
    invitation_expires: str | UnsetType = UNSET
    invitation_expired: bool | UnsetType = UNSET
    needs_invitation: bool | UnsetType = UNSET
    suspended: bool | UnsetType = UNSET


class PublicAccounts:
    """Handles invitations and two-factor logins for the web interface's public domain.

    :ivar now: the wall clock, which authenticator apps use too.
    """

    log = Logger(namespace="ood.api")

    def __init__(self, users: UserStore) -> None:
        self.now: Callable[[], datetime] = wall_time
        self._users = users
        self._logins = 0

    def describe(self, who: Caller, *, has_domain: bool) -> User:
        """Return a user with the state of their second factor or invitation."""
        user = User(name=who.name, read_only=who.read_only, apps=who.apps, shell=who.shell)
        if who.name in self._users and self._users.stored[who.name].suspended:
            user = replace(user, suspended=True)
        if factor := self._users.factor(who.name):
            blocked = factor.is_blocked or UNSET
            return replace(user, recovery_codes_left=len(factor.recovery), codes_blocked=blocked)
        if invitation := self._users.invitations().get(who.name):
            end = datetime.fromtimestamp(invitation.expires, timezone.utc)
            expired = end <= self.now() or UNSET
            user = replace(user, invitation_expires=to_rfc3339(end), invitation_expired=expired)
        return replace(user, needs_invitation=has_domain or UNSET)

    def invite(self, name: str) -> str:
        """Cancel a user's second factor and invitation; return the secret of a new invitation."""
        secret = secrets.token_urlsafe(SECRET_BYTES)
        invitation = UserInvitation(digest_of(secret), self.now().timestamp() + INVITATION_SECONDS)
        self._users.set_factor(name, None, invitation=invitation)
        return secret

    def invited_user(self, secret: str) -> str:
        """Return the user whom an invitation is for.

        :raises NotFoundError: it is wrong, used or expired.
        """
        for name, invitation in self._users.invitations().items():
            if (
                invitation.digest == digest_of(secret)
                and invitation.expires > self.now().timestamp()
            ):
                return name
        raise NotFoundError("this link has expired or was already used", ASK_FOR_INVITATION)

    async def accept(
        self, secret: str, password: str, key: bytes, code: str
    ) -> tuple[Caller, list[str]]:
        """Set an invited user's password and second factor; return user and recovery codes.

        :param code: proves that the authenticator app has ``key``.
        :raises OodError: the invitation, the password or the code is refused.
        """
        check_user(self.invited_user(secret), password, known=True, full=False)
        unused, recovery_codes = new_factor(key)
        factor = unused.use(code, self.now().timestamp())
        if factor is None:
            raise InvalidError([Fault("otp", "is wrong", NEXT_CODE)])
        hashed = await self._users.hash_password(password)
        await self._users.peers.sync()
        if not await self._users.peers.claim(secret):
            raise NotFoundError("this link was already used", ASK_FOR_INVITATION)
        name = self.invited_user(secret)  # it may have been used or cancelled meanwhile
        self._users.set_factor(name, factor, hashed=hashed)
        await self._share(name)
        self.log.info("{name} has accepted an invitation", name=name)
        return self._users.who(name), recovery_codes

    async def log_in(self, name: str, password: str, code: str, client: str) -> Caller:
        """Check a user's password and one-time or recovery code; return the user.

        :raises OodError: the login is refused.
        """
        factor = self._users.factor(name)
        # Only a recovery code skips the limit: a one-time code could then be guessed uncounted.
        if self._logins >= LOGINS_MAX and not (factor and factor.is_recovery_code(code)):
            hint = "try again in a minute, or use a recovery code"
            raise TooManyRequestsError("too many logins are in progress", hint)
        self._logins += 1
        try:
            # The password of a user who wasn't invited can't even be tried here.
            who = await self._users.check(name if factor else "", password, client)
        finally:
            self._logins -= 1
        if who is not None:
            await self._share(name)
        factor = self._users.factor(name)
        if who is None or factor is None:
            hint = "your first login here needs an invitation from an administrator"
            raise UnauthorizedError("the name or the password is wrong", hint)
        if used := factor.use(code, self.now().timestamp()):
            self._users.set_factor(name, used)
            await self._share(name, factor.code_id(used))
            return who
        self.log.warn(
            "correct password but wrong code for {name} from {client}", name=name, client=client
        )
        if factor.is_blocked:
            hint = f"use a recovery code, or {ASK_FOR_INVITATION}"
            raise UnauthorizedError(
                f"too many wrong codes were entered with {name}'s password", hint
            )
        self._users.set_factor(name, replace(factor, wrong=factor.wrong + 1))
        await self._users.peers.sync()
        raise _wrong_code()

    async def _share(self, name: str, code_id: str = "") -> None:
        """Synchronize with the cluster during a login, and claim the code that it has used.

        :raises UnauthorizedError: another member has accepted the code, or changed the user.
        """
        user = self._users.stored[name]
        is_first = not code_id or await self._users.peers.claim(code_id)
        await self._users.peers.sync()
        if not is_first:
            raise _wrong_code()
        if not user.same_as(self._users.stored.get(name)):
            raise UnauthorizedError(f"the user {name} has just been changed", "log in again")


def _wrong_code() -> UnauthorizedError:
    return UnauthorizedError("the code is wrong or was already used", f"enter {NEXT_CODE}")
