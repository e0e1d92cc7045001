"""Named users: login and permissions."""

from __future__ import annotations

import json
import re
import tempfile
from pathlib import Path
from shutil import rmtree

from treq.testing import StubTreq
from twisted.internet.defer import Deferred, execute
from twisted.internet.task import Clock
from twisted.logger import capturedLogs

from ood.api import users
from ood.api.browser import caller_of
from ood.api.eventstream import STREAMS_MAX
from ood.api.operation import Role
from ood.api.operations import OPERATIONS
from ood.api.sessions import READ_ONLY_REQUESTS_MAX, REQUESTS_MAX, SESSIONS_MAX, Caller
from ood.api.site import Api, WebInterfaceFiles
from ood.api.users import USERS_MAX, WAITING_MAX, WRONG_SECONDS
from ood.errors import StartupError
from ood.model.access.restored_users import suspend_users
from ood.model.deployment.release import Release
from ood.model.http.passwords import verify
from ood.model.plan import Plan
from ood.model.plan_findings import plan_advice
from tests.api.support import TOKEN, Answer
from tests.api.test_sessions import SETTINGS, BrowserCase

SECRET = "correct horse"
APPS = "/api/v1/apps"
SHOP = f"{APPS}/shop.example"
PUBLIC = {"get_health", "get_openapi"}
FOR_VIEWERS = {
    "change_password",
    "get_account",
    "get_app",
    "get_audit",
    "get_backups",
    "get_certificate",
    "get_cluster",
    "get_diagnostics",
    "get_history",
    "get_profile",
    "get_session",
    "get_terms",
    "get_last_backup",
    "get_routes",
    "get_traffic",
    "get_version",
    "list_actions",
    "list_traffic",
    "get_usage",
    "list_addresses",
    "list_apps",
    "list_backups",
    "list_builds",
    "list_certificates",
    "list_copies",
    "list_databases",
    "list_deaths",
    "list_node_versions",
    "list_problems",
    "list_releases",
    "list_users",
    "read_log",
    "replace_recovery_codes",
    "search_log",
    "show_problem_progress",
    "show_machine",
    "watch_events",
}
"""Listed here as well, so that no operation is opened to read-only users by accident."""


class UserTests(BrowserCase):
    """An API that keeps its users in a file."""

    def setUp(self) -> None:
        super().setUp()
        self.directory = Path(tempfile.mkdtemp(prefix="ood-users-"))
        self.addCleanup(rmtree, self.directory)
        self.file = self.directory / "users.json"
        self.clock = Clock()
        # Logins that still wait would fail in a later test, when they are garbage collected.
        self.addCleanup(self.clock.pump, [WRONG_SECONDS] * (WAITING_MAX + 1))
        self.restart()

    def restart(self) -> None:
        page = WebInterfaceFiles(users=self.file, in_thread=execute)
        self.api = Api(self.controller, TOKEN, page=page, clock=self.clock)
        self.treq = StubTreq(self.api.root)

    def put(self, name: str, **values: object) -> Answer:
        return self.ask("PUT", f"/api/v1/users/{name}", json=values)

    def log_in(self, name: str, password: str = SECRET) -> Answer:
        """Log in through the form, advancing the clock past the delay for wrong passwords."""
        self.treq = StubTreq(self.api.root)
        fields = {"user": name, "token": password}
        self.clock.callLater(0, lambda: None)
        headers = {"Authorization": None, "Content-Type": "application/x-www-form-urlencoded"}
        sent = self.send("POST", "/ui/login", headers=headers, data=fields)
        self.treq.flush()
        self.clock.advance(WRONG_SECONDS)
        answer = self.finish(sent)
        if answer.status == 200:
            self.take(answer)
            self.key = answer.value["key"]
        return answer

    def test_user_logs_in_with_name_and_password(self) -> None:
        """A user logs in with name and password, even after a restart of the service."""
        self.assertEqual(
            self.put("ann", password=SECRET, apps=None).value, {"name": "ann", "readOnly": False}
        )
        self.assertNotIn(SECRET, self.file.read_text())
        self.assertEqual(self.file.stat().st_mode & 0o777, 0o600)
        self.restart()
        for name, password in (("ann", "wrong"), ("bob", SECRET), ("ann", ""), ("ann", TOKEN)):
            self.assertEqual(self.log_in(name, password).status, 401, name)
        self.assertEqual(self.log_in("ann").status, 200)
        self.assertEqual(self.page("GET", SETTINGS).status, 200)
        answer = self.page("GET", "/api/v1/session")
        self.assertEqual(answer.value, {"name": "ann", "readOnly": False})

    def test_administrator_is_made_only_by_naming_the_whole_server(self) -> None:
        self.put("bob", password=SECRET, readOnly=True)
        for name, access in (
            ("ann", {}),
            ("ann", {"readOnly": False}),
            ("bob", {"readOnly": False}),
        ):
            self.assertEqual(self.put(name, password=SECRET, **access).status, 400)
        users = self.ask("GET", "/api/v1/users").value["users"]
        self.assertEqual(users, [{"name": "bob", "readOnly": True}])
        self.assertFalse(self.put("bob", readOnly=False, apps=None).value["readOnly"])
        self.assertFalse(self.put("bob", password="another secret").value["readOnly"])

    def test_restored_user_logs_in_only_after_a_change(self) -> None:
        self.put("bob", password=SECRET, readOnly=True)
        self.file.write_text(json.dumps(suspend_users(json.loads(self.file.read_text()))))
        self.restart()
        self.assertEqual(self.log_in("bob").status, 401)
        self.assertTrue(self.ask("GET", "/api/v1/users").value["users"][0]["suspended"])
        self.assertEqual(self.put("bob").value, {"name": "bob", "readOnly": True})
        self.assertEqual(self.log_in("bob").status, 200)

    def test_password_of_a_site_is_hashed_for_forms(self) -> None:
        """The API hashes a site's password for use by the page's forms."""
        answer = self.ask("POST", "/api/v1/password-hash", json={"password": SECRET})
        self.assertTrue(verify(answer.value["hash"], SECRET.encode()))

    def test_read_only_user_can_view_but_not_change(self) -> None:
        """A read-only user can view apps and logs, but can't make changes or read build output."""
        self.put("bob", password=SECRET, readOnly=True)
        self.log_in("bob")
        self.assertTrue(self.page("GET", "/api/v1/session").value["readOnly"])
        for path in (APPS, SHOP, f"{SHOP}/log", f"{SHOP}/deaths", "/api/v1/version"):
            self.assertEqual(self.page("GET", path).status, 200, path)
        for method, path in (
            ("PATCH", SETTINGS),
            ("POST", f"{SHOP}/stop"),
            ("GET", f"{SHOP}/builds/1"),
            ("POST", "/api/v1/login-code"),
            ("PUT", "/api/v1/users/bob"),
            ("DELETE", SHOP),
        ):
            answer = self.page(method, path, json={})
            self.assertEqual((answer.status, answer.error["code"]), (403, "forbidden"), path)
        self.assertEqual(self.controller.calls, [])
        self.assertEqual(self.page("POST", "/ui/logout").status, 204)

    def test_read_only_user_can_call_only_the_listed_operations(self) -> None:
        """A read-only user can call only the listed operations, however the path is spelled."""
        self.put("bob", password=SECRET, readOnly=True)
        self.log_in("bob")
        for operation in OPERATIONS:
            path = re.sub(r"{\w+}", "x", operation.path.replace("{app}", "shop.example"))
            method = "HEAD" if operation.name == "watch_events" else operation.method
            for written in (path, f"{path}/", f"{path[:-1]}%{ord(path[-1]):x}"):
                refused = self.page(method, written).status == 403
                allowed = operation.name in FOR_VIEWERS | PUBLIC
                self.assertEqual(refused, not allowed, f"{method} {written}")

    def test_only_operations_that_reveal_nothing_need_no_login(self) -> None:
        """Only operations that reveal nothing about the server need no login."""
        self.assertEqual({one.name for one in OPERATIONS if one.role == Role.ANYBODY}, PUBLIC)

    def test_release_configuration_is_hidden_from_read_only_users(self) -> None:
        found, plan = {"env": {"KEY": "hidden"}}, Plan(findings=(plan_advice("test", "hidden"),))
        release = Release(name="1", time="", source="/srv", found=found, plan=plan)
        self.controller.made["shop.example"] = [release]
        self.put("bob", password=SECRET, readOnly=True)
        self.assertIn(b"hidden", self.ask("GET", f"{SHOP}/releases").body)
        self.log_in("bob")
        answer = self.page("GET", f"{SHOP}/releases")
        self.assertEqual(answer.value["releases"][0]["name"], "1")
        self.assertNotIn(b"hidden", answer.body)

    def test_role_change_ends_the_sessions_of_the_user(self) -> None:
        """Role and password change independently, and a role change ends the user's sessions."""
        self.put("ann", password=SECRET, apps=None)
        self.log_in("ann")
        self.assertEqual(self.put("ann", readOnly=True).status, 200)
        self.assertEqual(self.page("GET", APPS).status, 401)
        self.log_in("ann")
        self.assertEqual(self.page("GET", SETTINGS).status, 403)
        self.put("ann", password="another secret")
        self.assertEqual(self.log_in("ann").status, 401)
        self.assertEqual(self.log_in("ann", "another secret").status, 200)
        self.assertTrue(self.page("GET", "/api/v1/session").value["readOnly"])

    def test_removing_a_user_ends_their_session_immediately(self) -> None:
        self.put("ann", password=SECRET, apps=None)
        self.log_in("ann")
        self.assertEqual(self.ask("DELETE", "/api/v1/users/ann").status, 204)
        self.assertEqual(self.page("GET", APPS).status, 401)
        self.assertEqual(self.log_in("ann").status, 401)
        self.assertEqual(self.ask("DELETE", "/api/v1/users/ann").status, 404)
        self.assertEqual(self.ask("GET", "/api/v1/users").value, {"users": []})

    def test_invalid_user_is_rejected_and_not_stored(self) -> None:
        """The error names the invalid field, and nothing is stored."""
        for name, values, key in (
            ("ann", {}, "password"),
            ("ann", {"password": "short"}, "password"),
            ("ann", {"password": 12345678}, "password"),
            ("ann", {"password": "x" * 513}, "password"),
            ("%20ann", {"password": SECRET}, "name"),
            ("a%0Ab", {"password": SECRET}, "name"),
            ("ann", {"password": SECRET, "readOnly": "yes"}, "readOnly"),
            ("ann", {"password": SECRET, "admin": True}, "admin"),
        ):
            answer = self.put(name, **values)
            self.assertEqual(answer.status, 400, values)
            self.assertEqual([fault["key"] for fault in answer.error["faults"]], [key])
        self.assertFalse(self.file.exists())

    def test_names_can_contain_spaces_and_non_ascii_letters(self) -> None:
        self.assertEqual(
            self.put("J%C3%BCrgen%20M.", password=SECRET, apps=None).value["name"], "Jürgen M."
        )
        self.assertEqual(self.log_in("Jürgen M.").status, 200)

    def test_users_and_pending_login_attempts_are_limited(self) -> None:
        """The numbers of users and of pending login attempts are limited."""
        entry = f'{{"password": "{self.stored()}"}}'
        users = ", ".join(f'"u{number}": {entry}' for number in range(USERS_MAX))
        self.file.write_text(f"{{{users}}}")
        self.restart()
        self.assertEqual(self.put("ann", password=SECRET, apps=None).status, 400)
        self.assertEqual(self.put("u1", readOnly=True).status, 200)
        fields = {"user": "u1", "token": "wrong"}
        headers = {"Authorization": None}
        for _ in range(WAITING_MAX + 1):
            self.send("POST", "/ui/login", headers=headers, data=fields)
        self.treq.flush()
        answer = self.ask("POST", "/ui/login", headers=headers, data=fields)
        self.assertEqual((answer.status, answer.error["code"]), (429, "too_many"))

    def begin_log_in(self, name: str, password: str) -> Deferred:
        fields = {"user": name, "token": password}
        sent = self.send("POST", "/ui/login", headers={"Authorization": None}, data=fields)
        self.treq.flush()
        return sent

    def open(self, path: str) -> Deferred:
        """Request ``path`` in the current session; return a Deferred that fires when it ends."""
        headers = {
            "Authorization": None,
            "Cookie": f"ood-2016={self.cookie}",
            "X-Requested-With": "ood",
            "X-Ood-Key": self.key,
        }
        ended = self.send("GET", path, headers=headers).addCallback(self.treq.content)
        self.treq.flush()
        return ended.addErrback(lambda _: b"aborted")

    def test_wrong_logins_lock_out_no_other_user_and_are_logged(self) -> None:
        self.put("ann", password=SECRET, apps=None)
        self.put("bob", password=SECRET, apps=None)
        with capturedLogs() as logs:
            for number in range(100):
                self.begin_log_in("bob" if number % 2 else f"guess {number}", "wrong")
        self.assertEqual(self.finish(self.begin_log_in("ann", SECRET)).status, 200)
        wrong = [log["who"] for log in logs if "who" in log]
        self.assertEqual(wrong, ["an unknown user", "bob"])

    def test_wrong_logins_do_not_lock_the_user_out_of_another_account(self) -> None:
        self.put("ann", password=SECRET, apps=None)
        for _ in range(WAITING_MAX + 1):
            Deferred.fromCoroutine(self.api.users.check("ann", "wrong", "a site"))
        right = Deferred.fromCoroutine(self.api.users.check("ann", SECRET, "her own"))
        self.assertEqual(self.successResultOf(right).name, "ann")

    def test_login_with_a_password_that_changes_meanwhile_is_refused(self) -> None:
        self.put("ann", password=SECRET, apps=None)
        verified = Deferred()
        self.patch(users, "verify", lambda *_: verified)
        self.api = Api(
            self.controller, TOKEN, page=WebInterfaceFiles(users=self.file), clock=self.clock
        )
        self.treq = StubTreq(self.api.root)
        login = self.begin_log_in("ann", SECRET)
        self.put("ann", password="another secret")
        verified.callback(True)
        self.assertEqual(self.finish(login).status, 401)

    def test_streams_end_when_their_user_is_removed(self) -> None:
        for path in (f"{SHOP}/log?follow=true", "/api/v1/events"):
            self.put("eve", password=SECRET, readOnly=True)
            self.log_in("eve")
            stream = self.open(path)
            self.assertNoResult(stream)
            self.ask("DELETE", "/api/v1/users/eve")
            self.successResultOf(stream)

    def test_link_of_a_removed_user_logs_nobody_in(self) -> None:
        self.put("ann", password=SECRET, apps=None)
        self.log_in("ann")
        link = self.page("POST", "/api/v1/login-code").value["path"]
        self.assertEqual(self.page("DELETE", "/api/v1/users/ann").status, 204)
        self.assertEqual(self.visit(link).header("location"), "/ui/#expired")

    def test_read_only_users_cannot_use_up_the_streams(self) -> None:
        self.put("boss", password=SECRET, apps=None)
        for number in range(STREAMS_MAX // REQUESTS_MAX + 1):
            self.put(f"viewer{number}", password=SECRET, readOnly=True)
            self.log_in(f"viewer{number}")
            for _ in range(REQUESTS_MAX):
                self.open("/api/v1/events?kinds=death")
            self.assertEqual(self.page("GET", APPS).status, 429)
        self.assertEqual(len(self.api.streams), READ_ONLY_REQUESTS_MAX)
        self.log_in("boss")
        self.assertNoResult(self.open("/api/v1/events?kinds=death"))

    def test_one_users_logins_end_no_session_of_another(self) -> None:
        admin = self.api.sessions.begin(Caller(name="boss"))
        for _ in range(SESSIONS_MAX + 1):
            self.api.sessions.begin(Caller(name="bob", read_only=True))
        self.assertIsNotNone(self.api.sessions.authenticate(admin.cookie, admin.key))

    def test_read_only_users_take_turns_at_searching(self) -> None:
        searches = []

        def search(request, _app: str) -> Deferred:
            searches.append((caller_of(request).name, Deferred()))
            return searches[-1][1]

        page = WebInterfaceFiles(users=self.file, in_thread=execute)
        self.api = Api(self.controller, TOKEN, page=page, clock=self.clock, search=search)
        for name, count in (("bob", 10), ("eve", 1), ("boss", 1)):
            self.treq = StubTreq(self.api.root)
            self.put(name, password=SECRET, readOnly=name != "boss", apps=None)
            self.log_in(name)
            for _ in range(count):
                self.open(f"{SHOP}/log/search")
        searches[0][1].callback(b"{}")
        self.assertEqual([name for name, _ in searches], ["bob", "boss", "eve"])
        for _, search_ended in searches:  # each one that ends lets another begin
            if not search_ended.called:
                search_ended.callback(b"{}")
        for _, pending in searches:  # it grows, until nobody waits for a turn
            if not pending.called:
                pending.callback(b"{}")

    def test_read_only_users_take_turns_at_reading_logs_but_not_at_following(self) -> None:
        reads: list[Deferred] = []

        def tail(*_: object) -> Deferred:
            reads.append(Deferred())
            return reads[-1]

        self.patch(self.controller, "tail", tail)
        self.put("bob", password=SECRET, readOnly=True)
        self.log_in("bob")
        for query in ("?follow=true", "", "?follow=true"):
            self.open(f"{SHOP}/log{query}").addErrback(lambda _: None)
        for count in (1, 2, 3):
            self.assertEqual(len(reads), count)
            reads[-1].callback([])

    def test_work_counts_until_it_ends_even_without_its_connection(self) -> None:
        reads: list[Deferred] = []

        def tail(*_: object) -> Deferred:
            reads.append(Deferred())
            return reads[-1]

        self.patch(self.controller, "tail", tail)
        self.put("bob", password=SECRET, readOnly=True)
        self.log_in("bob")
        for _ in range(REQUESTS_MAX):
            self.open(f"{SHOP}/log").addErrback(lambda _: None)
        self.api.sessions.end_all_of("bob")
        self.log_in("bob")
        self.assertEqual(self.page("GET", APPS).status, 429)
        reads[0].callback([])
        self.assertEqual(self.page("GET", APPS).status, 200)
        for pending in reads:  # it grows, until nobody waits for a turn
            if not pending.called:
                pending.callback([])

    def test_token_in_the_query_of_a_source_is_masked(self) -> None:
        source = "https://git.example/site.tgz?private_token=hidden"
        self.controller.made["shop.example"] = [Release(name="1", time="", source=source)]
        (release,) = self.ask("GET", f"{SHOP}/releases").value["releases"]
        self.assertEqual(release["source"], "https://git.example/site.tgz?***")
        self.assertNotIn("hidden", str(StartupError(f"can't fetch {source}: 404")))

    def stored(self) -> str:
        self.put("ann", password=SECRET, apps=None)
        return self.file.read_text().split('"password": "')[1].split('"')[0]

    def test_invalid_users_file_prevents_the_start(self) -> None:
        """An invalid users file causes a startup error that names the file."""
        self.file.write_text('{"ann": {"password": 3}}')
        self.assertIn(str(self.file), str(self.assertRaises(StartupError, self.restart)))
