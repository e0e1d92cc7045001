"""No commit exposes an app without a login, and harmless ones pass."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from msgspec.structs import replace
from twisted.internet.defer import Deferred, execute, succeed
from twisted.trial.unittest import SynchronousTestCase

from ood.control.apps.guarded_store import Forced, GuardedStore
from ood.errors import ConflictError
from ood.model.apps.recipes import AppliedRecipe
from ood.model.document import App, Document
from ood.model.http.rules import AuthServer, Route
from ood.store.config_file import FileStore
from tests.support.control import IdleProxy, make_dependencies

USERS, ROUTES = {"ann": "x"}, {"/w": Route(app="wiki", strip=True)}
WORKING, LOGIN_PAGE = {"/": "sso/verify"}, {"/": "sso/"}
FRONT = App(routes=ROUTES, basic_auth=USERS)


def apps(front: App | None = None, name: str = "wiki", **settings: Any) -> Document:
    wiki = App(recipe=AppliedRecipe(title="Wiki"), own_login=False, **settings)
    return Document(apps={name: wiki} | ({"front": front} if front else {}))


def ask(server: AuthServer, _host: str, path: str) -> Deferred[int]:
    is_exempt = (server.path, path) == ("/public-home", "/")
    return succeed(200 if server.path == "/" or is_exempt else 401)


EXPOSING = {
    "own rule": (apps(basic_auth=USERS), apps()),
    "privacy": (apps(private=True), apps()),
    "parent's rule": (apps(FRONT, part_of="front"), apps(App(routes=ROUTES), part_of="front")),
    "private parent": (apps(App(private=True), part_of="front"), apps(App(private=True))),
    "second route": (apps(FRONT), apps(FRONT).with_app("other", App(routes=ROUTES))),
    "public name": (apps(FRONT), apps(App(), "wiki.example", former_names=("wiki",))),
    "login page for a password": (apps(basic_auth=USERS), apps(forward_auth=LOGIN_PAGE)),
    "login page remains": (
        apps(basic_auth=USERS, forward_auth=LOGIN_PAGE),
        apps(forward_auth=LOGIN_PAGE),
    ),
    "server's path": (apps(forward_auth=WORKING), apps(forward_auth=LOGIN_PAGE)),
    "login page in front": (apps(FRONT), apps(App(routes=ROUTES, forward_auth=LOGIN_PAGE))),
    "exempt home page": (apps(private=True), apps(forward_auth={"/": "sso/public-home"})),
}
HARMLESS = {
    "another rule": (apps(basic_auth=USERS), apps(allow=("10.0.0.0/8",))),
    "working server": (apps(basic_auth=USERS), apps(forward_auth=WORKING)),
    "published behind it": (apps(private=True), apps(forward_auth=WORKING)),
    "private instead": (apps(forward_auth=WORKING), apps(private=True)),
    "already open": (apps(), apps(domains=("wiki.example",))),
    "already broken": (apps(forward_auth=LOGIN_PAGE), apps(forward_auth=LOGIN_PAGE, running=True)),
    "last route": (apps(FRONT), apps(replace(FRONT, routes={}))),
    "only app left": (apps(FRONT), apps()),
    "deleted": (apps(private=True), Document()),
    "parent deleted first": (apps(FRONT, part_of="front"), apps(part_of="front")),
    "restored": (Document(), apps()),
    "parent restored last": (apps(part_of="front"), apps(App(), part_of="front")),
    "moved away": (apps(private=True), Document(apps={"wiki": App(type="proxy")})),
}


class GuardedStoreTests(SynchronousTestCase):
    def store(self, document: Document, asking: Any = ask) -> GuardedStore:
        home = Path(self.mktemp())
        home.mkdir()
        file = FileStore(home, execute, instead=document)
        deps = make_dependencies(home, file, proxy=IdleProxy(ask_auth_server=asking))
        return GuardedStore(file, lambda: deps)

    def commits(self, before: Document, after: Document) -> bool:
        store = self.store(before)
        done = store.update(lambda _: after)
        self.successResultOf(done.addErrback(lambda failure: failure.trap(ConflictError)))
        return store.document == after

    def test_exposing_changes_are_refused(self) -> None:
        self.assertEqual([name for name, case in EXPOSING.items() if self.commits(*case)], [])

    def test_harmless_changes_are_committed(self) -> None:
        self.assertEqual([name for name, case in HARMLESS.items() if not self.commits(*case)], [])

    def test_force_publishes_an_app_without_a_login(self) -> None:
        self.successResultOf(self.store(apps(private=True)).update(Forced(lambda _: apps())))

    def test_change_during_the_check_is_checked_too(self) -> None:
        answer = Deferred[int]()
        store = self.store(
            apps(private=True, forward_auth=WORKING),
            lambda *question: ask(*question) if answer.called else answer,
        )
        publishing = store.update(lambda now: apps(forward_auth=now.app("wiki").forward_auth))
        self.successResultOf(store.update(lambda _: apps(private=True, forward_auth=LOGIN_PAGE)))
        answer.callback(401)
        self.failureResultOf(publishing, ConflictError)
