"""Decides what a user or token that is limited to some apps may do.

Every router sends their requests through here, on the machine that they ask, before any is passed
on in a cluster. Whatever isn't declared open is refused.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from ood.api.access.grants import AppGrants
from ood.api.access.url_secrets import UrlFilter, UrlSecrets
from ood.api.access.view import VERBATIM, RestrictedView, developers_may_read
from ood.api.operation import Operation, Role, Scope
from ood.api.requests import peek_body, read_query
from ood.api.responses import ForbiddenError, WebRequest
from ood.api.sessions import LimitedCaller, SshCaller
from ood.api.streams import abort_response
from ood.api.uploads import Uploads
from ood.errors import NotFoundError, Remedy
from ood.model.access.grants import covered_apps
from ood.model.deployment.release import SNAPSHOT_REQUIRED
from ood.model.document import Document
from ood.model.schema import APP_KEYS
from ood.model.schema.conditions import split_conditions

ASK = "ask the server's administrator"


def insufficient_role_error(who: LimitedCaller) -> ForbiddenError:
    """Return the error for a request that a developer's or viewer's role doesn't allow."""
    role = "viewer" if who.read_only else "developer"
    return ForbiddenError(f"{who.name} has the role {role}, which doesn't allow this", ASK)


def is_for_developers(key: str) -> bool:
    """Whether developers may change a setting, given as ``KEY`` or ``KEY.ENTRY``."""
    declared = APP_KEYS.get(key.partition(".")[0])
    return declared is not None and declared.for_developers


class AppAuthorizer:
    """Authorizes the API requests of users and tokens that are limited to certain apps.

    :ivar read_only_view: the response filter for callers who may read no settings.
    """

    def __init__(self, grants: AppGrants, uploads: Uploads) -> None:
        self._grants = grants
        self._uploads = uploads
        self.read_only_view = UrlFilter(UrlSecrets(grants.document, lambda _: True))
        hidden = UrlSecrets(grants.document, lambda key: not developers_may_read(key))
        self._developer_view = UrlFilter(hidden, VERBATIM)

    async def admit(
        self, request: WebRequest, who: LimitedCaller, operation: object, app: str | None
    ) -> None:
        """Check a request, and attach the :class:`RestrictedView` that filters its response.

        :param app: the app named in the path, if any.
        :raises OodError: the caller may not do this.
        """
        if isinstance(operation, Operation) and operation.role is Role.ANYBODY:
            return  # the public domain asks for a login even here
        if not isinstance(operation, Operation) or operation.scope is Scope.SERVER:
            raise insufficient_role_error(who)
        if operation.scope is Scope.CALLER and operation.query:
            app = app or read_query(request, operation.query).get("app") or None
        own = self._own_apps(who, operation, app)
        if operation.needs_shell and who.shell is not True:
            raise ForbiddenError(
                f"{who.name} may not run commands or reach files",
                Remedy("the administrator can allow that (--shell); see", "ood help shell-access"),
            )
        if isinstance(who, SshCaller) and operation.method != "GET":
            self._check_restart(who, operation, app)
        if refused := sorted(self._refused_keys(who, operation, peek_body(request))):
            raise ForbiddenError(f"{who.name} may not choose {', '.join(refused)}", ASK)
        self._end_with_access(request, who, operation, app)
        if app is not None and (operation.method != "GET" or operation.needs_shell):
            affected = covered_apps(self._grants.store.document, [app])
            await self._grants.check_sandboxes(affected, own)
            await self._grants.ensure_grants(affected)  # components may be newer than the grant
            own = self._own_apps(who, operation, app)  # it may have been deleted meanwhile
        urls = self.read_only_view if who.read_only else self._developer_view
        request.view = RestrictedView(own, self._grants.store, operation, urls)

    async def admit_deploy_user(
        self, request: WebRequest, login: str, operation: object, app: str
    ) -> None:
        """Show a taken-over app's former owner only what its developers would see.

        A sudo rule fixes the request. That user may choose the code of an update, so each app that
        gets it must run as the user, or be sandboxed and restricted as for developers.

        :raises OodError: the update would give the user more than that.
        """
        if not isinstance(operation, Operation):
            raise ForbiddenError(f"{login} may not do this", ASK)
        document = self._grants.document()
        app = document.deployed_with(app)
        sharing, user = [app, *document.in_checkout_of(app)], document.app(app).user
        own = covered_apps(document, [name for name in sharing if document.app(name).user == user])
        if operation.name == "deploy_app":
            others = {name for name in {*sharing, *own} if document.app(name).user != login}
            await self._grants.check_sandboxes(others, own)
            await self._grants.ensure_grants(others)
        request.view = RestrictedView(own, self._grants.store, operation, self._developer_view)

    def _check_restart(self, who: SshCaller, operation: Operation, app: str | None) -> None:
        """Allow an SSH key a restart as its only change, unless that would undo ``ood stop``."""
        if operation.name != "restart_app" or app is None:
            raise ForbiddenError(f"{who.name} may not do this", ASK)
        if not self._grants.document().app(app).running:
            raise ForbiddenError(f"{app} is stopped, and an SSH key can't start it", ASK)

    def _own_apps(
        self, who: LimitedCaller, operation: Operation, app: str | None
    ) -> frozenset[str]:
        """Return the apps that the caller may access.

        :raises NotFoundError: ``app`` isn't among them, whether or not it exists.
        """
        own = self._grants.accessible_apps(who.grants)
        if app not in own and (app is not None or operation.scope is Scope.APP):
            hint = f"{who.name} has access to: {', '.join(sorted(own)) or 'no app'}"
            raise NotFoundError(f"there is no app {app}", hint)
        return own

    def _refused_keys(
        self, who: LimitedCaller, operation: Operation, body: Mapping[str, Any]
    ) -> Iterator[str]:
        if operation.body == "AppChanges":
            changes, conditions = split_conditions(body)  # a condition reveals a value
            yield from (key for key in {*changes, *conditions} if not is_for_developers(key))
            return
        for key, value in body.items():
            if value is None or (key, value) == ("snapshot", SNAPSHOT_REQUIRED):
                continue
            if key == operation.file:
                if not self._uploads.is_owner(who, value):
                    yield f"a {key} other than an upload"
            elif key not in operation.open_keys:
                yield key

    def _end_with_access(
        self, request: WebRequest, who: LimitedCaller, operation: Operation, app: str | None
    ) -> None:
        """Abort a response when its caller loses access to the app.

        A stream of all apps' events is aborted whenever the set of accessible apps changes.

        Clients of the events then reconnect, and get the complete state.
        """
        before = self._grants.accessible_apps(who.grants)

        def review(_document: Document) -> None:
            now = self._grants.accessible_apps(who.grants)
            if (app not in now) if app else (operation.media and now != before):
                abort_response(request)

        unsubscribe = self._grants.store.subscribe(review)
        _ = request.notifyFinish().addBoth(lambda _: unsubscribe())
