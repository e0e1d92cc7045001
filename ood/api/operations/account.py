"""Operations on the account of the user who is logged in."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec
from msgspec.structs import asdict, replace

from ood.api.browser import (
    CREDENTIALS_PATH,
    caller_of,
    is_from_page,
    is_public,
    login_source,
    session_cookie_of,
)
from ood.api.operation import ActionTemplate, OperationGroup, Role, RunsOn, Scope, operation
from ood.api.public.accounts import ASK_FOR_INVITATION, User
from ood.api.requests import ANY_TEXT, RequestBody
from ood.api.responses import NoRouteError, WebRequest
from ood.api.sessions import Caller, Sessions
from ood.api.users import StoredUser, UserStore, check_user
from ood.errors import ConflictError, Fault, InvalidError

CURRENT = "currentPassword"
CURRENT_PASSWORD = RequestBody("CurrentPassword", {CURRENT: ANY_TEXT}, (CURRENT,))
PASSWORD_CHANGE = RequestBody(
    "PasswordChange", {CURRENT: ANY_TEXT, "password": ANY_TEXT}, (CURRENT, "password")
)
_FOR_EVERY_USER: dict[str, Any] = {"role": Role.VIEWER, "scope": Scope.CALLER, "place": RunsOn.THIS}


class Account(User, frozen=True, kw_only=True):
    """The caller's own account.

    :ivar web_url: the URL of the public domain; empty without one.
    """

    web_url: str


class RecoveryCodes(msgspec.Struct, frozen=True):
    """New recovery codes, which are shown only once."""

    codes: list[str]


class AccountHandlers(OperationGroup):
    """API handlers with which users change their own password and recovery codes.

    :param describe: returns a user with the state of their second factor.
    """

    def __init__(
        self,
        sessions: Sessions,
        users: UserStore,
        describe: Callable[[Caller], User],
        web_url: Callable[[], str],
    ) -> None:
        super().__init__()
        self._sessions = sessions
        self._users = users
        self._describe = describe
        self._web_url = web_url

    @operation("GET /account", "Account", errors=(409,), **_FOR_EVERY_USER)
    async def get_account(self, request: WebRequest) -> object:
        """The user of the session, with the state of their second factor."""
        return Account(**asdict(self._describe(_logged_in(request))), web_url=self._web_url())

    @operation(
        "POST /credentials/password",
        status=204,
        body=PASSWORD_CHANGE,
        open_keys=(CURRENT, "password"),
        errors=(409,),
        propagates=False,
        action=ActionTemplate("Change own password"),
        **_FOR_EVERY_USER,
    )
    async def change_password(self, request: WebRequest) -> None:
        """Change the password of the session's user, and end their other sessions."""
        values = PASSWORD_CHANGE.read(request)
        name, verified = await self._verify(request, values[CURRENT])
        check_user(name, values["password"], known=True, full=False)
        hashed = await self._users.hash_password(values["password"])
        await self._save(request, name, replace(self._unchanged(name, verified), password=hashed))

    @operation(
        "POST /credentials/recovery-codes",
        "RecoveryCodes",
        body=CURRENT_PASSWORD,
        open_keys=(CURRENT,),
        errors=(409,),
        propagates=False,
        action=ActionTemplate("Replace own recovery codes"),
        **_FOR_EVERY_USER,
    )
    async def replace_recovery_codes(self, request: WebRequest) -> object:
        """Replace the recovery codes of the session's user, and end their other sessions. Works
        only on the public domain, so that a password alone never yields a second factor.
        """
        name, user = await self._verify(request, CURRENT_PASSWORD.read(request)[CURRENT])
        if user.factor is None or not is_public(request):
            raise ConflictError(
                "new recovery codes need a login with a second factor",
                f"log in on the public domain, or {ASK_FOR_INVITATION}",
            )
        factor, codes = user.factor.with_new_recovery_codes()
        await self._save(request, name, replace(user, factor=factor))
        return RecoveryCodes(codes)

    async def _verify(self, request: WebRequest, password: str) -> tuple[str, StoredUser]:
        """Check the caller's password within the limits of a login; return name and record."""
        if not request.path.startswith(CREDENTIALS_PATH.encode()):  # it could evade the rate limit
            raise NoRouteError(f"there is no {request.path.decode()} here")
        name = _logged_in(request).name
        if not name:
            raise ConflictError("this session belongs to no user", "log in with name and password")
        if await self._users.check(name, password, login_source(request)) is None:
            raise InvalidError([Fault(CURRENT, "is wrong")])
        verified = self._users.stored[name]
        await self._users.peers.sync()
        return name, self._unchanged(name, verified)

    def _unchanged(self, name: str, expected: StoredUser) -> StoredUser:
        """Return a user's latest record, unless somebody else has changed or removed the user."""
        if not expected.same_as(self._users.stored.get(name)):
            raise ConflictError(f"the user {name} has just been changed", "log in again")
        return self._users.stored[name]

    async def _save(self, request: WebRequest, name: str, user: StoredUser) -> None:
        self._users.replace_all({**self._users.stored, name: user})
        self._sessions.end_all_of(name, keep=session_cookie_of(request) or "")
        await self._users.peers.sync()
        self._unchanged(name, user)


def _logged_in(request: WebRequest) -> Caller:
    """Return the user of a request's session; a token may have the same name as a user."""
    if not is_from_page(request):
        raise ConflictError("a token has no account", "log in to the web interface")
    return caller_of(request)
