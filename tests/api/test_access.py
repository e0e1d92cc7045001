"""Users and tokens that are limited to some apps."""

from __future__ import annotations

import json
import re
import tempfile
from datetime import timedelta
from pathlib import Path
from shutil import rmtree
from typing import Any

from msgspec.structs import replace
from treq.testing import StubTreq
from twisted.internet.defer import Deferred, execute
from twisted.internet.task import Clock
from twisted.web.static import Data

from ood.api.access.tokens import TokenStore
from ood.api.access.url_secrets import UrlFilter, UrlSecrets
from ood.api.access.view import RestrictedView
from ood.api.authentication import Mount
from ood.api.openapi.machines import OPERATIONS as CLUSTER_OPERATIONS
from ood.api.operation import Role, Scope
from ood.api.operations import OPERATIONS
from ood.api.site import Api, WebInterfaceFiles
from ood.api.types import ONLY_APP_HEADER, USER_HEADER
from ood.api.uploads import UPLOADS_MAX
from ood.common.clock import wall_time
from ood.errors import ConflictError
from ood.events.action_log import ITSELF, ActionLog
from ood.events.bus import EventBus
from ood.model.access.grants import METRICS_GRANT, with_grant_renamed
from ood.model.deployment.release import Release
from ood.model.document import COMPANION, App
from ood.model.http.passwords import HASH
from ood.model.monitoring.problems import GROWN, Problem, ProblemList
from ood.model.schema import APP_KEYS
from ood.model.security.sandbox import PENDING, AppSandboxStatus, SandboxStatus
from ood.store.config_file import FileStore
from ood.testing.controller import MemoryController
from tests.api.support import TOKEN, Answer
from tests.api.test_sessions import BrowserCase

V1, SHOP, OTHER = "/api/v1", "shop.example", "shoe.example"
APP = f"/apps/{SHOP}"
FOR_VIEWERS = {
    *("get_account", "change_password", "replace_recovery_codes"),
    *("get_session", "get_version", "watch_events", "get_last_backup"),
    *("list_apps", "list_actions", "list_problems", "list_traffic", "get_profile", "get_usage"),
    *("get_app", "get_audit", "get_history", "get_traffic", "get_routes", "read_log", "search_log"),
    *("list_builds", "list_copies", "list_deaths", "list_releases", "get_diagnostics"),
    "show_problem_progress",
}
FOR_DEVELOPERS = {
    "record_profile",
    *("deploy_app", "rollback_app", "restart_app", "change_app", "get_effect", "private_link"),
    *("get_app_config", "get_plan", "list_variables", "follow_build", "run_job"),
    *("list_app_changes", "undo_app_change"),
    *("begin_upload", "add_to_upload", "remove_upload"),
}
WITH_SHELL = {
    *("start_command", "read_command_output", "write_command_input", "stop_command"),
    *("list_files", "read_text_file", "save_text_file", "upload_file", "download_file"),
    *("rename_file", "delete_file", "create_directory", "list_file_backups", "restore_file"),
}
DEVELOPERS_SETTINGS = {
    *("env", "installCommand", "buildCommand", "releaseCommand", "startCommand"),
    *("cronJobs", "backgroundWorkers", "schemaChange"),
}
"""These are listed here as well, so that nothing is opened by accident."""


class Sandboxed(MemoryController):
    sandbox = SandboxStatus(landlock=6)

    def confinement(self) -> SandboxStatus:
        return self.sandbox


class TwoProblems:
    def unresolved(self) -> tuple[Problem, ...]:
        both = f"PostgreSQL is stopped; it is needed by {SHOP}, {OTHER}."
        shared = Problem(id="1", kind="a", subject=OTHER, apps=(SHOP, OTHER), since="", cause=both)
        shared = replace(shared, evidence=("a line of its log",))
        return shared, replace(shared, id="2", apps=(OTHER,))

    listed = unresolved

    def advice(self) -> tuple[Problem, ...]:
        return ()

    def refresh(self) -> ProblemList:
        return ProblemList(problems=self.unresolved(), ended=self.unresolved())


class AccessCase(BrowserCase):
    def setUp(self) -> None:
        self.home = Path(tempfile.mkdtemp(prefix="ood-access-"))
        self.addCleanup(rmtree, self.home)
        self.controller = self.sandboxed = Sandboxed()
        self.store, self.clock, self.events = FileStore(self.home, execute), Clock(), EventBus()
        self.store.subscribe(lambda document: setattr(self.controller, "document", document))
        self.actions = ActionLog(self.home / "actions.db")
        self.actions.startService()
        self.addCleanup(self.actions.stopService)
        self.add(SHOP)
        self.add(OTHER)
        self.restart()
        self.token = self.new_token("ci").value["token"]

    def restart(self) -> None:
        files = {name: self.home / name for name in ("users", "tokens", "uploads")}
        secret = Data(OTHER.encode(), "text/plain")
        self.api = Api(
            self.controller,
            TOKEN,
            {
                "metrics": Mount(secret, grant=METRICS_GRANT),
                "services": Mount(secret, "X-Token", checks_token=True),
            },
            store=self.store,
            actions=self.actions,
            problems=TwoProblems(),
            page=WebInterfaceFiles(**files, in_thread=execute),
            events=self.events,
            clock=self.clock,
        )
        self.addCleanup(self.api.stop)
        self.treq = StubTreq(self.api.root)

    def keep(self, name: str, app: App) -> None:
        self.successResultOf(self.store.update(lambda document: document.with_app(name, app)))

    def add(self, name: str, **settings: Any) -> None:
        port = 1 + max((app.port for app in self.store.document.apps.values()), default=3000)
        self.keep(name, App(cwd="/srv/x", port=port, confine=True, user=f"ood-{port}", **settings))

    def change(self, name: str, **settings: Any) -> None:
        self.keep(name, replace(self.store.document.app(name), **settings))

    def delete(self, name: str) -> None:
        self.successResultOf(self.store.update(lambda document: document.without_app(name)))

    def new_token(self, name: str, **values: object) -> Answer:
        return self.ask("POST", f"{V1}/tokens", json={"name": name, "apps": [SHOP], **values})

    def begin(self, method: str, path: str, **options: Any) -> Deferred[Any]:
        headers = {"Authorization": f"Bearer {self.token}"}
        return self.send(method, V1 + path, headers=headers, **options)

    def call(self, method: str, path: str, **options: Any) -> Answer:
        return self.finish(self.begin(method, path, **options))

    def seen(self) -> list[str]:
        return [app["name"] for app in self.call("GET", "/apps").value["apps"]]


class ScopeTests(AccessCase):
    def test_only_the_listed_routes_declare_a_scope_for_limited_callers(self) -> None:
        every = (*OPERATIONS, *CLUSTER_OPERATIONS)
        opened = [found for found in every if found.scope is not Scope.SERVER]
        self.assertEqual(
            {found.name for found in opened}, FOR_VIEWERS | FOR_DEVELOPERS | WITH_SHELL
        )
        self.assertEqual({found.name for found in every if found.needs_shell}, WITH_SHELL)
        for found in opened:
            self.assertEqual("{app}" in found.path, found.scope is Scope.APP, found.name)

    def test_every_route_is_refused_or_shows_no_other_app(self) -> None:
        self.ask("POST", f"{V1}/apps/{OTHER}/restart")
        self.controller.trouble = (f"its port is used by {OTHER}",)
        viewer = self.new_token("viewer", readOnly=True).value["token"]
        for token, allowed in ((viewer, FOR_VIEWERS), (self.token, FOR_VIEWERS | FOR_DEVELOPERS)):
            self.token = token
            for found in (found for found in OPERATIONS if found.role > Role.ANYBODY):
                path = re.sub(r"{\w+}", "x", found.path.removeprefix(V1).replace("{app}", SHOP))
                answer = self.call("HEAD" if found.media else found.method, path, json={})
                self.assertEqual(answer.status != 403, found.name in allowed, found.name)
                self.assertNotIn(OTHER.encode(), answer.body, found.name)

    def test_another_app_looks_like_one_that_does_not_exist(self) -> None:
        routes = [found.route for found in OPERATIONS if found.scope is Scope.APP]
        for route in (*routes, "GET /events?app={app}", "GET /actions?app={app}"):
            other, absent = (
                self.call(*re.sub(r"{\w+}", name, route).split(), json={})
                for name in (OTHER, "shoes.example")
            )
            self.assertEqual(other.status, 404, route)
            self.assertEqual(other.body, absent.body.replace(b"shoes", b"shoe"), route)
        self.assertEqual(self.controller.calls, [])

    def test_developer_changes_only_the_listed_settings(self) -> None:
        for key in APP_KEYS:
            answer = self.call("PATCH", APP, json={key: None})
            self.assertEqual(answer.status, 200 if key in DEVELOPERS_SETTINGS else 403, key)
        for body in ({"routes./a": OTHER}, {"ifUnchanged": {"source": "/a"}}, {"User": "root"}):
            self.assertEqual(self.call("PATCH", APP, json=body).status, 403, body)
        self.assertEqual(self.call("PATCH", APP, json={"env.A": "b"}).value["env"], {"A": "b"})

    def test_developer_reads_no_secrets_of_the_administrator(self) -> None:
        self.change(SHOP, source="https://me:hidden@git.example/a.git", depends_on=(OTHER,))
        self.change(SHOP, request_headers={"X-Key": "hidden"})
        for answer in (self.call("GET", f"{APP}/config"), self.call("PATCH", APP, json={})):
            self.assertIn("git.example", answer.value["source"])
            self.assertNotRegex(answer.body.decode(), f"hidden|{OTHER}")

    def test_fields_that_choose_sources_or_data_are_refused(self) -> None:
        for verb, body in (
            ("deploy", {"source": "/srv/x"}),
            ("deploy", {"source": "https://git.example/a.git"}),
            ("deploy", {"script": "/srv/x.js"}),
            ("deploy", {"answers": {"directory": "x"}}),
            ("deploy", {"snapshot": "none"}),
            ("deploy", {"config": {"user": "root"}}),
            ("rollback", {"copy": "1"}),
            ("rollback", {"overwrite": True}),
        ):
            self.assertEqual(self.call("POST", f"{APP}/{verb}", json=body).status, 403, body)
        self.assertEqual(self.controller.calls, [])

    def test_uploads_of_others_cannot_be_used_changed_or_displaced(self) -> None:
        wanted = {"name": "a.tgz", "size": 1}
        theirs = self.ask("POST", f"{V1}/uploads", json=wanted).value
        self.assertEqual(self.call("PUT", f"/uploads/{theirs['upload']}", data=b"x").status, 404)
        self.call("DELETE", f"/uploads/{theirs['upload']}")
        *_, own = (self.call("POST", "/uploads", json=wanted).value for _ in range(UPLOADS_MAX))
        self.assertEqual(Path(theirs["path"]).read_bytes(), b"")
        for upload, status in ((theirs, 403), (own, 200)):
            answer = self.call("POST", f"{APP}/deploy", json={"source": upload["path"]})
            self.assertEqual(answer.status, status)

    def test_streams_show_no_other_app(self) -> None:
        self.events.publish("deploy", "earlier", OTHER)
        events = self.begin("GET", "/events?last=9&seconds=2")
        for app in (SHOP, OTHER, ""):
            self.events.publish("deploy", f"about-{app} near {OTHER}", app)
        self.change(OTHER, running=True)
        self.clock.pump([1, 1])
        text = self.finish(events).body.decode()
        self.assertEqual(re.findall(r"about-\S*|earlier", text), [f"about-{SHOP}"])
        self.assertEqual(text.count("PostgreSQL is stopped"), 1)
        self.assertNotIn("a line of its log", text)
        self.assertNotIn(OTHER, text)
        self.controller.failure = ConflictError(f"the port belongs to {OTHER}")
        self.assertIn(b"belongs to (another app)", self.call("POST", f"{APP}/deploy", json={}).body)


class GrantTests(AccessCase):
    def test_grant_covers_parts_but_no_copy_of_the_settings(self) -> None:
        self.add("api", part_of=SHOP)
        self.add("copy", access_id=self.store.document.app(SHOP).access_id)
        self.assertEqual(sorted(self.seen()), ["api", SHOP])

    def test_grant_follows_a_renamed_app(self) -> None:
        app = self.store.document.app(SHOP)
        self.delete(SHOP)
        self.keep("store", with_grant_renamed(app, SHOP, "store"))
        self.assertEqual(self.seen(), ["store"])

    def test_grant_and_streams_end_with_the_app(self) -> None:
        streams = [self.begin("GET", path) for path in (f"{APP}/log?follow=true", "/events")]
        self.delete(SHOP)
        self.add(SHOP)
        self.new_token("next")
        self.assertEqual([self.finish(stream).status for stream in streams], [200, 200])
        self.assertEqual(self.seen(), [])

    def assert_only_viewers(self, reason: str) -> None:
        for answer in (self.new_token("new"), self.call("POST", f"{APP}/deploy", json={})):
            self.assertIn(reason, answer.error["message"])
        self.assertEqual(self.call("GET", APP).status, 200)

    def test_developer_needs_a_sandbox_around_the_app_and_its_parts(self) -> None:
        self.add("api", part_of=SHOP)
        for user in (None, "root", self.store.document.app(OTHER).user):
            self.change("api", user=user)
            self.assert_only_viewers("api has no user of its own")
        self.change("api", confine=False)
        self.assert_only_viewers("api is not sandboxed")
        self.assertEqual(self.new_token("viewer", readOnly=True).status, 201)

    def test_sandbox_must_be_in_force(self) -> None:
        old = AppSandboxStatus(name=SHOP, state=PENDING, own_user=True, released=True, sealed=True)
        self.sandboxed.sandbox = SandboxStatus(landlock=6, apps=(old,))
        self.assert_only_viewers("still run outside the sandbox")
        self.sandboxed.sandbox = SandboxStatus()
        self.assert_only_viewers("doesn't support Landlock")


class DeployUserTests(AccessCase):
    """The former owner of a taken-over app, for whom sudo runs the command."""

    def as_deploy(self, method: str, path: str, **options: Any) -> Answer:
        headers = {"Authorization": f"Bearer {TOKEN}", USER_HEADER: "deploy", ONLY_APP_HEADER: SHOP}
        return self.ask(method, V1 + path, headers=headers, **options)

    def update(self) -> Answer:
        return self.as_deploy("POST", f"{APP}/deploy", json={"ifNew": True})

    def test_problems_show_no_other_app(self) -> None:
        problems = self.as_deploy("GET", "/problems").value["problems"]
        self.assertEqual([(each["apps"], each["evidence"]) for each in problems], [([SHOP], [])])
        self.assertNotIn(OTHER, json.dumps(problems))

    def test_update_runs_no_code_as_another_user_outside_a_sandbox(self) -> None:
        self.change(SHOP, user="deploy", confine=False, checkout="/srv/x")
        self.change(OTHER, user="deploy", confine=False)
        self.assertEqual(self.update().status, 200)
        self.change(OTHER, user="root")
        self.assertEqual(self.update().status, 409)

    def test_update_of_a_companion_is_that_of_the_app_with_the_releases(self) -> None:
        shared = {"user": "ood-both", "confine": True, "checkout": "/srv/x", "cwd": "/srv/x"}
        self.change(OTHER, release="20270101-000000-abcd", **shared)
        self.change(SHOP, release=None, answers={COMPANION: "yes"}, **shared)
        self.assertEqual(self.update().status, 200)
        self.change(OTHER, confine=False)
        self.assertEqual(self.update().status, 409)

    def test_update_of_an_app_with_its_own_user_restricts_its_releases(self) -> None:
        self.change(SHOP, access_id="")
        self.assertEqual(self.update().status, 200)
        self.assertTrue(self.store.document.app(SHOP).access_id)


class TokenTests(AccessCase):
    def test_token_is_stored_hashed_and_named_in_the_history(self) -> None:
        self.assertNotIn(self.token, (self.home / "tokens").read_text())
        self.assertNotIn(self.token.encode(), self.ask("GET", f"{V1}/tokens").body)
        self.assertEqual(self.new_token("ci").status, 409)
        self.restart()
        self.call("POST", f"{APP}/restart")
        self.ask("POST", f"{V1}/apps/{OTHER}/restart")
        [action] = self.call("GET", "/actions?limit=1").value["actions"]
        self.assertEqual(action["by"], {"via": "api", "name": "ci"})

    def test_token_for_metrics_reads_nothing_else(self) -> None:
        def status(path: str) -> int:
            return self.ask("GET", path, headers={"Authorization": f"Bearer {self.token}"}).status

        self.assertEqual(status("/metrics"), 403)
        self.token = self.new_token("prometheus", apps=[], metrics=True).value["token"]
        self.restart()
        self.assertEqual(status("/metrics"), 200)
        self.assertEqual(self.seen(), [])
        for path in (f"{APP}/log", "/settings", "/users", "/tokens"):
            self.assertIn(status(V1 + path), {403, 404}, path)
        upload = self.call("POST", "/uploads", json={"name": "a.tar", "size": 1})
        self.assertEqual(upload.status, 403)

    def test_history_begins_after_an_earlier_app_of_that_name(self) -> None:
        for kind in ("restart_app", "delete_app", "start_app"):
            text = f"{kind.partition('_')[0].title()} {SHOP}"
            self.actions.end(self.actions.begin(kind, text, (SHOP,), ITSELF), "done")
        actions = self.call("GET", "/actions").value["actions"]
        self.assertEqual([action["kind"] for action in actions], ["start_app"])

    def test_revoked_token_loses_its_streams(self) -> None:
        streams = [self.begin("GET", path) for path in (f"{APP}/log?follow=true", "/events")]
        self.ask("DELETE", f"{V1}/tokens/ci")
        self.assertEqual([self.finish(stream).status for stream in streams], [200, 200])
        self.restart()
        self.assertEqual(self.call("GET", APP).status, 401)

    def test_expired_token_loses_its_streams(self) -> None:
        self.token = self.new_token("short", seconds=3600).value["token"]
        stream = self.begin("GET", f"{APP}/log?follow=true")
        self.clock.advance(3600)
        self.assertEqual(self.finish(stream).status, 200)
        later = TokenStore(
            self.home / "tokens", self.clock, lambda: wall_time() + timedelta(hours=1)
        )
        self.assertIsNone(later.authenticate(self.token))


class UserTests(AccessCase):
    def setUp(self) -> None:
        super().setUp()
        self.put(password="correct horse", apps=[SHOP])

    def put(self, **values: object) -> Any:
        return self.ask("PUT", f"{V1}/users/dev", json=values).value

    def test_session_of_a_developer_is_limited_like_a_token(self) -> None:
        self.restart()
        answer = self.form({"user": "dev", "token": "correct horse"})
        self.take(answer)
        self.key = answer.value["key"]
        self.assertEqual(self.page("GET", f"{V1}/session").value["apps"], [SHOP])
        self.assertEqual(self.page("POST", f"{V1}{APP}/restart").status, 200)
        for path in ("/metrics", "/services", f"{V1}/settings", f"{V1}/users"):
            self.assertEqual(self.page("GET", path).status, 403, path)

    def test_limit_stays_until_it_is_lifted(self) -> None:
        self.assertEqual(self.put(password="another secret", readOnly=False)["apps"], [SHOP])
        self.assertEqual(self.put(apps=[])["apps"], [])
        self.assertEqual(self.put(apps=None), {"name": "dev", "readOnly": False})

    def test_older_ood_cannot_make_an_administrator_of_a_developer(self) -> None:
        """It knows only ``password`` and ``readOnly``, and writes only these back."""
        entry = json.loads((self.home / "users").read_text())["dev"]
        self.assertEqual((HASH.fullmatch(entry["password"]), entry["readOnly"]), (None, True))
        (self.home / "users").write_text(json.dumps({"dev": {"password": entry["password"]}}))
        self.restart()
        self.assertEqual(self.put()["apps"], [])


class UrlSecretTests(AccessCase):
    KEY = "k3Jd92mXq7Lp0aZt5"

    def setUp(self) -> None:
        super().setUp()
        source = f"https://files.example/{self.KEY}/shop.tar.gz"
        self.change(SHOP, health_path=f"/health/{self.KEY[::-1]}")
        notes = (f"checked /health/{self.KEY[::-1]}",)
        self.controller.made[SHOP] = [Release(name="1", time="", source=source, notes=notes)]

    def shown(self, answer: Answer) -> tuple[str, str]:
        (release,) = answer.value["releases"]
        return release["source"], release["notes"][0]

    def test_viewer_and_read_only_user_see_no_secret_path(self) -> None:
        masked = ("https://files.example/***/shop.tar.gz", "checked /health/***")
        self.token = self.new_token("board", readOnly=True).value["token"]
        self.assertEqual(self.shown(self.call("GET", f"{APP}/releases")), masked)
        self.ask("PUT", f"{V1}/users/bob", json={"password": "correct horse", "readOnly": True})
        self.take(answer := self.form({"user": "bob", "token": "correct horse"}))
        self.key = answer.value["key"]
        self.assertEqual(self.shown(self.page("GET", f"{V1}{APP}/releases")), masked)

    def test_whoever_may_read_a_setting_sees_it_whole(self) -> None:
        source, note = self.shown(self.call("GET", f"{APP}/releases"))
        self.assertEqual((self.KEY in source, self.KEY[::-1] in note), (False, True))
        self.assertIn(self.KEY, self.shown(self.ask("GET", f"{V1}{APP}/releases"))[0])


class ViewTests(AccessCase):
    def view(self, value: object) -> object:
        urls = UrlFilter(UrlSecrets(lambda: self.store.document, lambda _: True))
        return RestrictedView(frozenset({SHOP}), self.store, OPERATIONS[0], urls)(value)

    def test_paths_that_fill_a_disk_are_hidden(self) -> None:
        shown = self.view({"cause": f"The disk is full.{GROWN}/srv/private.zip (9 GB)."})
        self.assertEqual(shown, {"cause": "The disk is full."})

    def test_local_proxy_problem_hides_the_domains_of_other_apps(self) -> None:
        problem = {"kind": "local-proxy", "apps": [SHOP], "codes": [f"{OTHER} ::1 hidden.example"]}
        self.assertEqual(
            self.view({"problems": [problem]}), {"problems": [problem | {"codes": []}]}
        )
