"""Users and tokens on several members."""

from __future__ import annotations

import base64
import shutil
from collections.abc import Mapping
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

from msgspec.structs import replace
from twisted.application.service import MultiService
from twisted.internet.defer import Deferred, fail
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.api.members import MemberRoutes
from ood.api.responses import UnauthorizedError
from ood.api.second_factor import new_factor
from ood.api.site import Api, WebInterfaceFiles
from ood.api.users import StoredUser
from ood.cluster.features.accounts import service
from ood.cluster.features.accounts.replica import record_join
from ood.cluster.features.accounts.restore import without_credentials
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.common.clock import wall_time
from ood.errors import UnavailableError
from ood.events.bus import EventBus
from ood.model.document import App, Document
from ood.problems.service import ProblemService
from ood.testing.controller import MemoryController
from tests.support.authenticator import one_time_code
from tests.support.cluster import Changed, Members, SharedValues

KEY, PASSWORD = bytes(20), "correct horse"
SHOP, BLOG = ({name: App(access_id=f"{name}/{name}")} for name in ("shop", "blog"))


class Link(SharedValues):
    """One member's connection to the shared values, with a quorum of its own."""

    def __init__(self, shared: SharedValues) -> None:
        super().__init__()
        self.values, self._shared = shared.values, shared

    def watch(self, prefix: str, changed: Changed) -> Any:
        return self._shared.watch(prefix, changed)

    def _set(self, values: Mapping[str, bytes | None]) -> None:
        self._shared.put(values)


class Server:
    def __init__(self, home: Path, shared: SharedValues) -> None:
        (home / "cluster").mkdir(parents=True, exist_ok=True)
        self.home, self.link, self.service = home, Link(shared), MultiService()
        files = WebInterfaceFiles(users=home / "users.json", tokens=home / "tokens.json")
        self.api = Api(MemoryController(), "token-0123456789", page=files)
        self.users, self.tokens = self.api.users, self.api.tokens
        self.problems = ProblemService(home / "problems.json", Clock(), EventBus())
        self.problems.startService()

    def start(self) -> Server:
        deps = SimpleNamespace(
            **{**vars(self), "home": SimpleNamespace(path=self.home)}, clock=Clock()
        )
        cluster = ClusterContext(Members("server", {}), self.link, MemberRoutes())
        service.connect(cluster, cast(FeatureDependencies, deps))
        self.service.startService()
        return self

    def set_users(self, **users: StoredUser) -> None:
        self.users.replace_all(users)
        self.users.peers.sync_soon()

    def add_token(self, name: str, *grants: str) -> str:
        secret = self.tokens.add(name, grants, False, None)
        self.tokens.peers.sync_soon()
        return secret

    def revoke(self, name: str) -> None:
        self.tokens.revoke(name)
        Deferred.fromCoroutine(self.tokens.peers.sync())

    def log_in(self, code: str) -> Deferred[Any]:
        return Deferred.fromCoroutine(self.api.accounts.log_in("ann", PASSWORD, code, ""))


class AccountCase(SynchronousTestCase):
    def setUp(self) -> None:
        self.shared = SharedValues()
        self.one, self.two = self.server().start(), self.server().start()

    def server(self, home: Path | None = None) -> Server:
        return Server(home or Path(self.mktemp()), self.shared)


class SharingTests(AccountCase):
    def test_token_works_everywhere_until_any_member_revokes_it(self) -> None:
        secret = self.one.add_token("ci")
        self.assertTrue(self.two.tokens.authenticate(secret))
        self.two.revoke("ci")
        self.assertIsNone(self.one.tokens.authenticate(secret))
        self.assertTrue(self.two.tokens.authenticate(self.one.add_token("ci")))

    def test_change_of_a_user_ends_sessions_on_other_members(self) -> None:
        self.one.set_users(ann=StoredUser(password="a"))
        self.two.api.sessions.begin(self.two.users.who("ann"))
        self.one.set_users(ann=StoredUser(password="a", read_only=True))
        self.assertEqual(len(self.two.api.sessions), 0)

    def test_removal_without_quorum_survives_a_restart_and_beats_a_change(self) -> None:
        self.one.set_users(ann=StoredUser(password="a"))
        self.two.link.quorum = False
        self.two.set_users()
        self.one.set_users(ann=StoredUser(password="b"))
        self.server(self.two.home).start()
        self.assertEqual(self.one.users.stored, {})

    def test_token_whose_addition_was_never_confirmed_can_be_revoked(self) -> None:
        link = self.one.link

        def swap(key: str, _old: object, new: bytes) -> Deferred[bool]:
            link.put({key: new})
            link.quorum = False
            return fail(UnavailableError("no answer"))

        self.patch(link, "swap", swap)
        secret = self.one.add_token("ci")
        self.one.revoke("ci")
        self.server(self.one.home).start()
        self.assertIsNone(self.two.tokens.authenticate(secret))

    def test_lost_file_removes_nobody(self) -> None:
        secret = self.one.add_token("ci")
        self.two.service.stopService()
        (self.two.home / "tokens.json").unlink()
        self.assertTrue(self.server(self.two.home).start().tokens.authenticate(secret))


class MigrationTests(AccountCase):
    def test_namesakes_keep_their_own_access_until_the_name_is_removed(self) -> None:
        admin, reader = StoredUser(password="a"), StoredUser(password="b", read_only=True)
        self.one.set_users(ann=admin)
        three = self.server()
        three.set_users(ann=reader, bob=reader)
        three.start()
        self.assertEqual(self.two.users.stored, {"ann": admin, "bob": reader})
        self.one.set_users(ann=replace(admin, password="c"))
        self.assertEqual(three.users.stored, {"ann": reader})
        self.assertEqual(three.problems.refresh().problems[0].command, "ood user remove ann")
        self.one.set_users()
        self.assertEqual((three.users.stored, three.problems.refresh().problems), ({}, ()))

    def test_joining_accounts_keep_only_the_apps_that_they_bring(self) -> None:
        three = self.server()
        three.set_users(ann=StoredUser(password="a"))
        three.add_token("ci", "shop", "blog")
        record_join(three.home / "cluster", Document(apps=SHOP | BLOG), Document(apps=SHOP))
        three.link.quorum = False
        self.assertFalse(three.start().users.who("ann").is_admin)
        three.link.quorum = True
        self.assertEqual(self.one.users.stored, {"ann": StoredUser(password="a", grants=())})
        self.assertEqual(self.one.tokens.stored["ci"].grants, ("blog",))

    def test_returning_server_revives_nothing(self) -> None:
        self.one.set_users(ann=StoredUser(password="a"))
        self.one.add_token("ci", "blog")
        self.two.service.stopService()
        shutil.rmtree(self.two.home / "cluster")
        self.one.revoke("ci")
        self.one.set_users(ann=StoredUser(password="b"))
        again = self.server(self.two.home)
        record_join(again.home / "cluster", Document(apps=BLOG), Document())
        self.assertEqual(again.start().tokens.stored, {})
        self.assertEqual(again.users.stored, {"ann": StoredUser(password="b")})


class RestoreTests(AccountCase):
    def setUp(self) -> None:
        super().setUp()
        self.secret = self.one.add_token("ci")
        for name in ("ann", "eve"):
            self.successResultOf(self.one.users.put(name, PASSWORD, True))
        self.one.users.peers.sync_soon()
        self.backup = dict(self.shared.values)
        self.one.revoke("ci")
        self.one.set_users(ann=self.one.users.stored["ann"])

    def restore(self, home: Path) -> Server:
        self.shared = SharedValues()
        self.shared.put(without_credentials(self.backup, home))
        return self.server(home).start()

    def test_new_server_has_no_tokens_and_only_suspended_users(self) -> None:
        server = self.restore(Path(self.mktemp()))
        self.assertIsNone(server.tokens.authenticate(self.secret))
        suspended = {name: user.suspended for name, user in server.users.stored.items()}
        self.assertEqual(suspended, {"ann": True, "eve": True})

    def test_former_member_keeps_its_own_users(self) -> None:
        shutil.rmtree(self.two.home / "cluster")
        server = self.restore(self.two.home)
        self.assertIsNone(server.tokens.authenticate(self.secret))
        suspended = {name: user.suspended for name, user in server.users.stored.items()}
        self.assertEqual(suspended, {"ann": False, "eve": True})
        self.assertEqual(server.problems.refresh().problems, ())


class OneTimeCodeTests(AccountCase):
    def setUp(self) -> None:
        super().setUp()
        factor, self.codes = new_factor(KEY)
        hashed = self.successResultOf(self.one.users.hash_password(PASSWORD))
        self.one.set_users(ann=StoredUser(password=hashed, factor=factor))

    def test_code_entered_on_two_members_at_once_works_once(self) -> None:
        code = one_time_code(base64.b32encode(KEY).decode(), wall_time().timestamp())
        gate: Deferred[None] = Deferred()
        swap = self.one.link.swap
        slow = self.patch(self.one.link, "swap", lambda *a: gate.addCallback(lambda _: swap(*a)))
        first = self.one.log_in(code)
        slow.restore()
        self.successResultOf(self.two.log_in(code))
        gate.callback(None)
        self.failureResultOf(first, UnauthorizedError)

    def test_login_works_without_quorum_and_its_code_stays_used(self) -> None:
        self.two.link.quorum = False
        self.successResultOf(self.two.log_in(self.codes[0]))
        self.successResultOf(self.one.log_in(self.codes[1]))
        self.two.link.quorum = True
        self.failureResultOf(self.one.log_in(self.codes[0]), UnauthorizedError)
        self.failureResultOf(self.two.log_in(self.codes[1]), UnauthorizedError)
        factor = self.one.users.factor("ann")
        self.assertEqual(factor and factor.wrong, 2)
