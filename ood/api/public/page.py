"""``/ui/`` on the public domain: the same files, with its own logins."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping

from twisted.logger import Logger

from ood.api.adminpage import AdminPage, Asset, form_fields, make_asset
from ood.api.browser import login_source, set_cookie
from ood.api.public.accounts import PublicAccounts
from ood.api.responses import (
    BadRequestError,
    MethodNotAllowedError,
    NoRouteError,
    WebRequest,
    json_response,
)
from ood.api.router import respond
from ood.api.second_factor import new_totp_key, parse_totp_key
from ood.api.sessions import Caller, Sessions
from ood.api.types import UI_PATH
from ood.api.users import UserStore

LOGIN_PATH = f"{UI_PATH}login"
"""The proxy processes limit each client's requests below this path."""


class PublicPage(AdminPage):
    """The web interface on the public domain, with invitations and two-factor login."""

    log = Logger(namespace="ood.api")

    def __init__(self, sessions: Sessions, users: UserStore, accounts: PublicAccounts) -> None:
        super().__init__(sessions, users)
        self._accounts = accounts
        self._forms = {
            LOGIN_PATH: self._log_in_with_code,
            f"{LOGIN_PATH}/invitation": self._open_invitation,
            f"{LOGIN_PATH}/accept": self._accept_invitation,
        }

    def _answer(self, request: WebRequest, name: str) -> bytes | int:
        if name.partition("/")[0] != "login":
            return super()._answer(request, name)
        path = request.path.decode()  # as sent, so that no other spelling evades the rate limit
        if path not in self._forms:
            raise NoRouteError(f"there is no {path}", f"the web interface is at {UI_PATH}")
        if request.method != b"POST":
            raise MethodNotAllowedError(
                f"{path} takes POST; the web interface is at {UI_PATH}", ("POST",)
            )
        return respond(request, self._forms[path](request, defaultdict(str, form_fields(request))))

    def _find(self, name: str) -> Asset | None:
        asset = super()._find(name)
        if asset is None or not name.endswith(".html"):
            return asset
        return make_asset(asset.content.replace(b"<html", b"<html data-public", 1), ".html")

    async def _log_in_with_code(self, request: WebRequest, form: Mapping[str, str]) -> bytes:
        name = form["user"].strip()
        who = await self._accounts.log_in(name, form["token"], form["otp"], login_source(request))
        return json_response(request, 200, {"key": self._begin_session(request, who)})

    async def _open_invitation(self, request: WebRequest, form: Mapping[str, str]) -> bytes:
        """Offer a new key each time, so that nobody who has opened the link before knows it."""
        name = self._accounts.invited_user(form["invitation"])
        domain = request.getRequestHostname().decode()
        return json_response(request, 200, {"user": name, **new_totp_key(name, domain)})

    async def _accept_invitation(self, request: WebRequest, form: Mapping[str, str]) -> bytes:
        try:
            key = parse_totp_key(form["key"])
        except ValueError:
            raise BadRequestError("the key is not valid", "open the invitation again") from None
        who, codes = await self._accounts.accept(
            form["invitation"], form["password"], key, form["otp"]
        )
        self._sessions.end_all_of(who.name)
        session_key = self._begin_session(request, who)
        return json_response(request, 200, {"key": session_key, "recoveryCodes": codes})

    def _begin_session(self, request: WebRequest, who: Caller) -> str:
        """Set a new session's cookie, and return its key."""
        self.log.info("login as {name} from {client}", name=who.name, client=login_source(request))
        login = self._sessions.begin(who, public=True)
        set_cookie(request, login.cookie)
        return login.key
