"""Authenticates requests to the public domain: by a session from there, or a named token."""

from __future__ import annotations

from collections.abc import Set

from twisted.web.resource import IResource

from ood.api.access.authorizer import AppAuthorizer
from ood.api.access.tokens import TokenStore
from ood.api.authentication import AuthenticatingRoot, Mount, bearer_token, hosts_with_port
from ood.api.browser import session_cookie_of, session_key_of
from ood.api.responses import ForbiddenError, UnauthorizedError, WebRequest
from ood.api.sessions import Sessions
from ood.errors import Remedy


class PublicRoot(AuthenticatingRoot):
    """The API's root resource on the public domain, which refuses the root token.

    :param local: the loopback root, whose routes and mounts are used; a cluster replaces them.
    :param page: the resource to serve at ``/ui`` instead of the local one.
    :ivar domain: the setting ``webDomain``; without it, all requests are refused.
    """

    def __init__(
        self,
        local: AuthenticatingRoot,
        page: IResource,
        token: str,
        sessions: Sessions,
        *,
        tokens: TokenStore,
        gate: AppAuthorizer,
    ) -> None:
        super().__init__(local.inner, token, {}, frozenset(), sessions, tokens=tokens, gate=gate)
        self._local = local
        self._page = Mount(page, checks_token=True)
        self.domain: str | None = None

    def getChildWithDefault(self, path: bytes, request: WebRequest) -> IResource:
        self.inner, self.mounts = self._local.inner, {**self._local.mounts, "ui": self._page}
        return super().getChildWithDefault(path, request)

    def has_credentials(self, request: WebRequest) -> bool:
        """Whether a request's headers, which are still unchecked, have a valid token or session."""
        try:
            token, key = bearer_token(request), session_key_of(request)
        except UnicodeDecodeError:
            return False
        session = self._sessions.authenticate(session_cookie_of(request) or "", key, public=True)
        return (session or self._tokens.authenticate(token)) is not None

    def _hosts(self, request: WebRequest) -> Set[str]:
        if self.domain is None or request.getHeader("x-forwarded-proto") != "https":
            raise ForbiddenError("the web interface is served only over HTTPS, on its webDomain")
        return hosts_with_port(request, (self.domain,))

    def _needs_no_token(self, request: WebRequest, mount: Mount | None) -> bool:
        """Whether a request needs no token; false for mounts that would accept the root token."""
        return not (mount and mount.token_header) and super()._needs_no_token(request, mount)

    def _check_token(self, request: WebRequest, token_header: str) -> None:  # noqa: ARG002
        if not self._admit_named_token(request, bearer_token(request)):
            raise UnauthorizedError(
                f"{self.domain} needs a login or a valid API token",
                Remedy("the root token doesn't work here; see", "ood help token"),
            )
