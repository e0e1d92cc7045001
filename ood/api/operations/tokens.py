"""Operations on named API tokens."""

from __future__ import annotations

import msgspec

from ood.api.access.grants import AppGrants
from ood.api.access.tokens import NAME, TokenStore
from ood.api.jsonschema import schema_of, string_schema
from ood.api.operation import ActionTemplate, OperationGroup, RunsOn, operation
from ood.api.requests import RequestBody, json_type
from ood.api.responses import WebRequest
from ood.api.types import TOKEN_SECONDS_MAX
from ood.common.clock import to_rfc3339
from ood.errors import Fault, InvalidError
from ood.model.access.grants import METRICS_GRANT
from ood.model.values.names import APPS

SHELL = json_type(
    schema_of("boolean", "Whether a developer may run commands and reach files."), "true or false"
)
TOKEN_CHANGES = RequestBody("TokenChanges", {"shell": SHELL}, ("shell",))
NEW_TOKEN = RequestBody(
    "NewToken",
    {
        "name": json_type(
            string_schema("Identifies the token in the history."),
            "up to 64 letters, digits and ._@-",
            valid=lambda name: bool(NAME.fullmatch(name)),
        ),
        "apps": APPS,
        "readOnly": json_type(schema_of("boolean", "A viewer, not a developer."), "true or false"),
        "shell": SHELL,
        "metrics": json_type(
            schema_of("boolean", "Whether it may read /metrics, which covers all apps."),
            "true or false",
        ),
        "seconds": json_type(
            schema_of("integer", "Its lifetime; unlimited if absent."),
            f"1 to {TOKEN_SECONDS_MAX}",
            valid=lambda seconds: 1 <= seconds <= TOKEN_SECONDS_MAX,
        ),
    },
    ("name", "apps"),
)


class Token(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A named API token.

    :ivar apps: the apps that it was given access to, and that still exist.
    :ivar read_only: whether it is a viewer, not a developer.
    :ivar shell: true if it may run commands and reach files; otherwise absent.
    :ivar metrics: true if it may read ``/metrics``; otherwise absent.
    :ivar created: RFC 3339 in UTC.
    :ivar expires: null if it doesn't.
    :ivar token: its secret; only in the response that creates it.
    """

    name: str
    apps: tuple[str, ...]
    read_only: bool
    shell: bool | msgspec.UnsetType = msgspec.UNSET
    metrics: bool | msgspec.UnsetType = msgspec.UNSET
    created: str
    expires: str | None
    expired: bool
    token: str | msgspec.UnsetType = msgspec.UNSET


class TokenHandlers(OperationGroup):
    """API handlers that list, create and revoke named API tokens."""

    def __init__(self, tokens: TokenStore, grants: AppGrants) -> None:
        super().__init__()
        self._tokens = tokens
        self._grants = grants

    def _shown(self, name: str) -> Token:
        stored = self._tokens.stored[name]
        return Token(
            name=name,
            apps=self._grants.app_names(stored.grants),
            read_only=stored.read_only,
            shell=stored.shell or msgspec.UNSET,
            metrics=METRICS_GRANT in stored.grants or msgspec.UNSET,
            created=to_rfc3339(stored.created),
            expires=to_rfc3339(stored.expires) if stored.expires else None,
            expired=self._tokens.has_expired(stored),
        )

    @operation("GET /tokens", "TokenList", place=RunsOn.THIS)
    async def list_tokens(self, _request: WebRequest) -> object:
        """The named API tokens of this server or cluster."""
        return {"tokens": [self._shown(name) for name in sorted(self._tokens.stored)]}

    @operation(
        "POST /tokens",
        "Token",
        status=201,
        body=NEW_TOKEN,
        errors=(404, 409),
        place=RunsOn.THIS,
        propagates=False,
        action=ActionTemplate("Create the API token {name}"),
    )
    async def add_token(self, request: WebRequest) -> object:
        """Create an API token for some apps or the metrics; only this response has its secret."""
        values = NEW_TOKEN.read(request)
        extra = (METRICS_GRANT,) if values.get("metrics") else ()
        if not (values["apps"] or extra):
            raise InvalidError([Fault("apps", "is empty", APPS.allowed)])
        name, read_only = values["name"], values.get("readOnly", False) or not values["apps"]
        grants = (*await self._grants.issue(values["apps"], read_only=read_only), *extra)
        await self._tokens.peers.sync()
        secret = self._tokens.add(
            name, grants, read_only, values.get("seconds"), shell=values.get("shell", False)
        )
        shown = self._shown(name)
        await self._tokens.peers.sync()
        return msgspec.structs.replace(shown, token=secret)

    @operation(
        "PATCH /tokens/{token}",
        "Token",
        body=TOKEN_CHANGES,
        place=RunsOn.THIS,
        propagates=False,
        action=ActionTemplate("Change the API token {token}"),
    )
    async def change_token(self, request: WebRequest, token: str) -> object:
        """Allow or forbid a token to run commands and reach files."""
        shell = TOKEN_CHANGES.read(request)["shell"]
        await self._tokens.peers.sync()
        self._tokens.set_shell(token, shell)
        shown = self._shown(token)
        await self._tokens.peers.sync()
        return shown

    @operation(
        "DELETE /tokens/{token}",
        status=204,
        place=RunsOn.THIS,
        action=ActionTemplate("Revoke the API token {token}"),
    )
    async def revoke_token(self, _request: WebRequest, token: str) -> None:
        """Revoke an API token by its name, and end its open requests."""
        await self._tokens.peers.sync()
        self._tokens.revoke(token)
        await self._tokens.peers.sync()
