"""Responses and errors of the API's routes."""

from __future__ import annotations

import errno

from ood.api.operations import OPERATIONS
from ood.api.types import LOG_LINES_MAX
from ood.errors import UnavailableError, WorkerError
from ood.testing.controller import MemoryController
from tests.api.support import Answer, ApiCase

APP = "/api/v1/apps/shop.example"


class AppTests(ApiCase):
    """Listing, adding, changing and deleting apps."""

    def test_apps_are_listed_with_their_live_state(self) -> None:
        answer = self.ask("GET", "/api/v1/apps")
        self.assertEqual(answer.status, 200)
        [app] = answer.value["apps"]
        self.assertEqual(
            (app["name"], app["state"], app["workers"]), ("shop.example", "stopped", [])
        )

    def test_creating_an_app_returns_its_configuration_and_location(self) -> None:
        """Creating an app returns its configuration, its port and a Location header."""
        answer = self.ask("POST", "/api/v1/apps", json={"name": "blog", "cwd": "/srv/blog"})
        self.assertEqual(answer.status, 201)
        self.assertEqual(answer.header("location"), "/api/v1/apps/blog")
        self.assertEqual(answer.value["cwd"], "/srv/blog")
        self.assertEqual(answer.value["port"], 3002)
        self.assertIn("blog", self.controller.document.apps)

    def test_init_names_every_fault(self) -> None:
        """Every fault is listed in machine-readable form, and no app is created."""
        answer = self.ask("POST", "/api/v1/apps", json={"name": "A b", "cwd": "srv", "instnces": 2})
        self.assertEqual((answer.status, answer.error["code"]), (400, "invalid"))
        faults = {fault["key"]: fault for fault in answer.error["faults"]}
        self.assertEqual(set(faults), {"name", "cwd", "instnces"})
        self.assertIn("instances", faults["instnces"]["problem"])
        self.assertEqual(list(self.controller.document.apps), ["shop.example"])

    def test_init_without_name(self) -> None:
        """An app without a name is refused."""
        for body in ({"cwd": "/srv"}, {"name": None}, {"name": 7}):
            answer = self.ask("POST", "/api/v1/apps", json=body)
            self.assertEqual((answer.status, answer.error["faults"][0]["key"]), (400, "name"))

    def test_duplicate_name_gets_409(self) -> None:
        answer = self.ask("POST", "/api/v1/apps", json={"name": "shop.example", "cwd": "/srv"})
        self.assertEqual((answer.status, answer.error["code"]), (409, "conflict"))

    def test_app_is_returned_by_its_name(self) -> None:
        answer = self.ask("GET", APP)
        self.assertEqual((answer.status, answer.value["name"]), (200, "shop.example"))

    def test_patch_changes_several_keys_at_once(self) -> None:
        """PATCH changes several keys at once, including single variables. Null resets a key."""
        answer = self.ask("PATCH", APP, json={"instances": "3", "env.MODE": "x", "user": "www"})
        self.assertEqual(answer.status, 200)
        self.assertEqual(answer.value["instances"], 3)
        self.assertEqual(answer.value["env"], {"MODE": "x"})
        answer = self.ask("PATCH", APP, json={"instances": None, "env.MODE": None})
        self.assertEqual((answer.value["instances"], answer.value["env"]), (1, {}))
        self.assertEqual(answer.value["user"], "www")

    def test_change_all_or_nothing(self) -> None:
        """One invalid key rejects the whole change."""
        answer = self.ask("PATCH", APP, json={"instances": 3, "cwd": "nowhere"})
        self.assertEqual(answer.status, 400)
        self.assertEqual(self.ask("GET", f"{APP}/config").value["instances"], 1)

    def test_patch_cannot_set_running(self) -> None:
        """PATCH can't set ``running``, which belongs to start and stop."""
        answer = self.ask("PATCH", APP, json={"running": True})
        self.assertEqual((answer.status, answer.error["code"]), (400, "invalid"))

    def test_configuration_includes_default_values(self) -> None:
        answer = self.ask("GET", f"{APP}/config")
        self.assertEqual((answer.value["cwd"], answer.value["killTimeout"]), ("/srv/shop", 30000))

    def test_deleting_an_app_returns_204_and_removes_it(self) -> None:
        answer = self.ask("DELETE", APP)
        self.assertEqual((answer.status, answer.body), (204, b""))
        self.assertEqual(self.ask("GET", APP).status, 404)

    def test_app_names_ignore_case_and_a_trailing_dot(self) -> None:
        """Like host names, app names ignore case and a trailing dot."""
        for name in ("Shop.Example", "shop.example."):
            found = self.ask("GET", APP.replace("shop.example", name))
            self.assertEqual((found.status, found.value["name"]), (200, "shop.example"))

    def test_every_route_gets_404_for_an_unknown_app(self) -> None:
        """Every per-app route gets 404 for an unknown app, with the known apps as a hint."""
        for operation in OPERATIONS:
            new_here = operation.name in {
                "init_app_from",
                "plan_new_app",
                "move_app",
                "move_to_member",
                "continue_move",
                "erase_app",
            }
            needs_cluster = "/standby" in operation.path or "/unsynced" in operation.path
            new_here |= operation.name == "import_app"
            if "{app}" not in operation.path or new_here or needs_cluster:
                continue
            bodies = {
                "deploy_app": {},
                "plan_deployment": {},
                "rollback_app": {},
                "maintain_app": {"on": True},
                "signal_app": {"signal": "HUP"},
            }
            body = {"json": bodies.get(operation.name, {"instances": 1})} if operation.body else {}
            path = operation.path.replace("{app}", "nobody")
            answer = self.ask(operation.method, path, **body)
            self.assertEqual((answer.status, answer.error["code"]), (404, "not_found"), path)
            self.assertIn("shop.example", answer.error["hint"])


class CommandTests(ApiCase):
    """Commands respond once they have taken effect."""

    def test_commands_answer_with_the_state_of_the_app(self) -> None:
        """Start, restart, scale and stop answer with the app's state."""
        self.assertEqual(self.ask("POST", f"{APP}/start").value["state"], "online")
        self.assertEqual(self.ask("POST", f"{APP}/restart").value["state"], "online")
        self.assertEqual(self.ask("POST", f"{APP}/stop").value["state"], "stopped")
        verbs = [call[0] for call in self.controller.calls]
        self.assertEqual(verbs, ["start", "restart", "stop"])

    def test_change_is_refused_as_a_whole_if_a_condition_fails(self) -> None:
        stored = {"env": {"A": "1"}, "domains": ["a.test"], "headers": {"X-Tag": "1"}}
        self.ask("PATCH", APP, json=stored)
        for conditions, status in (
            ({"env.A": None}, 409),
            ({"env.A": "1", "domains": []}, 409),
            ({"headers.x-tag": None}, 409),
            ({"nothing": 1}, 400),
            ({"port.A": 1}, 400),
            ([], 400),
            ({"env.A": "1", "env.B": None, "domains": ["a.test"]}, 200),
        ):
            answer = self.ask("PATCH", APP, json={"env.B": "2", "ifUnchanged": conditions})
            self.assertEqual(answer.status, status, conditions)
            self.assertEqual("B" in self.ask("GET", f"{APP}/config").value["env"], status == 200)

    def test_worker_count_can_be_absolute_or_relative(self) -> None:
        """The worker count can be absolute or relative, and a number or a string."""
        for wanted, workers in (("3", 3), ("+2", 5), ("-1", 4), (2, 2)):
            answer = self.ask("POST", f"{APP}/scale", json={"instances": wanted})
            self.assertEqual((answer.status, answer.value["wanted"]), (200, workers))

    def test_invalid_worker_count_is_rejected(self) -> None:
        """A missing or non-numeric count, or an extra key, is rejected."""
        for body in ({}, {"instances": True}, {"instances": "many"}, {"instances": 1, "x": 2}):
            answer = self.ask("POST", f"{APP}/scale", json=body)
            self.assertEqual((answer.status, answer.error["code"]), (400, "invalid"), body)

    def test_signal_is_given_by_name_or_number(self) -> None:
        """A signal can be given by name or number. SIGKILL is rejected."""
        for wanted in ("USR2", "sigusr2", "12"):
            self.assertEqual(self.ask("POST", f"{APP}/signal", json={"signal": wanted}).status, 200)
        self.assertEqual(set(self.controller.calls), {("signal", "shop.example", "SIGUSR2")})
        for body in ({}, {"signal": "KILL"}, {"signal": "USR2", "x": 1}):
            answer = self.ask("POST", f"{APP}/signal", json=body)
            self.assertEqual((answer.status, answer.error["code"]), (400, "invalid"), body)

    def test_worker_error_carries_log(self) -> None:
        """The error for an app that fails to start includes its last log lines."""
        self.controller.failure = WorkerError("it died", "look", ("SyntaxError: x",))
        answer = self.ask("POST", f"{APP}/start")
        self.assertEqual(answer.status, 502)
        self.assertEqual(
            answer.error,
            {
                "code": "worker",
                "message": "it died",
                "hint": "look",
                "details": [],
                "remedies": [{"text": "look", "command": "", "actions": []}],
                "log": ["SyntaxError: x"],
            },
        )

    def test_unavailable_error_becomes_503(self) -> None:
        self.controller.failure = UnavailableError("not now")
        self.assertEqual(self.ask("POST", f"{APP}/start").status, 503)

    def test_internal_error_is_logged_but_not_revealed(self) -> None:
        """An internal error is logged, and the response doesn't reveal its details."""
        self.controller.failure = RuntimeError("secret detail")
        answer = self.ask("POST", f"{APP}/start")
        self.assertEqual((answer.status, answer.error["code"]), (500, "internal"))
        self.assertNotIn(b"secret", answer.body)
        self.assertEqual(len(self.flushLoggedErrors(RuntimeError)), 1)

    def test_enospc_is_reported_as_a_full_disk(self) -> None:
        self.controller.failure = OSError(errno.ENOSPC, "No space left on device")
        answer = self.ask("POST", f"{APP}/start")
        self.assertEqual((answer.status, answer.error["message"]), (503, "the disk is full"))

    def test_response_is_delayed_until_the_command_finishes(self) -> None:
        self.controller.held = []
        sent = self.send("POST", f"{APP}/start")
        self.treq.flush()
        self.assertNoResult(sent)
        self.controller.held[0].callback(None)
        self.assertEqual(self.finish(sent).value["state"], "online")

    def test_client_that_leaves(self) -> None:
        """A command runs to completion even if its client disconnects."""
        self.controller.held = []
        sent = self.send("POST", f"{APP}/start")
        self.treq.flush()
        sent.cancel()
        self.failureResultOf(sent)
        self.treq.flush()
        self.controller.held[0].callback(None)
        self.assertEqual(self.controller.calls, [("start", "shop.example")])
        self.assertEqual(self.ask("GET", APP).value["state"], "online")

    def test_stop_answers_what_waits(self) -> None:
        """On shutdown, pending commands and later ones get 503."""
        self.controller.held = []
        sent = self.send("POST", f"{APP}/start")
        self.treq.flush()
        self.api.stop()
        answer = self.finish(sent)
        self.assertEqual((answer.status, answer.error["code"]), (503, "unavailable"))
        self.assertEqual(self.ask("POST", f"{APP}/start").status, 503)
        self.assertEqual(self.ask("GET", f"{APP}/log?follow=true").status, 503)
        self.controller.held[0].callback(None)


class OtherTests(ApiCase):
    """Settings, versions, health and the document."""

    def test_settings_can_be_read_changed_and_reset(self) -> None:
        """Settings can be read, changed, and reset to their defaults."""
        self.assertEqual(self.ask("GET", "/api/v1/settings").value["httpPort"], 8080)
        answer = self.ask("PATCH", "/api/v1/settings", json={"httpPort": "81"})
        self.assertEqual((answer.status, answer.value["httpPort"]), (200, 81))
        answer = self.ask("PATCH", "/api/v1/settings", json={"httpPort": None})
        self.assertEqual(answer.value["httpPort"], 8080)

    def test_error_for_an_invalid_setting_names_its_key(self) -> None:
        answer = self.ask("PATCH", "/api/v1/settings", json={"httpPort": 70000})
        self.assertEqual(answer.error["faults"][0]["key"], "httpPort")

    def test_version_of_ood_is_reported(self) -> None:
        self.assertIn("ood", self.ask("GET", "/api/v1/version").value)

    def test_health_check_and_openapi_document_need_no_token(self) -> None:
        """The health check and the OpenAPI document need no token."""
        for path, key in (("/api/v1/health", "status"), ("/openapi.json", "openapi")):
            answer = self.ask("GET", path, headers={"Authorization": None})
            self.assertEqual(answer.status, 200)
            self.assertIn(key, answer.value)

    def test_health_check_fails_while_nothing_accepts_connections(self) -> None:
        self.controller.obstacle = lambda: "nobody takes connections"
        answer = self.ask("GET", "/api/v1/health")
        self.assertEqual(
            (answer.status, answer.error["message"]), (503, "nobody takes connections")
        )

    def test_head_is_get_without_a_body(self) -> None:
        answer = self.ask("HEAD", APP)
        self.assertEqual((answer.status, answer.body), (200, b""))
        self.assertEqual(self.ask("HEAD", f"{APP}/log?follow=true").status, 200)


class LogTests(ApiCase):
    def setUp(self) -> None:
        super().setUp()
        for number in range(60):
            self.controller.log("shop.example", f"line {number}", "err" if number % 2 else "out")

    def test_last_50_lines_are_returned_by_default(self) -> None:
        """By default the last 50 lines are returned, oldest first."""
        lines = self.ask("GET", f"{APP}/log").value["lines"]
        self.assertEqual(len(lines), 50)
        self.assertEqual(lines[-1]["text"], "line 59")

    def test_query_selects_the_number_of_lines_and_the_stream(self) -> None:
        lines = self.ask("GET", f"{APP}/log?lines=2&stream=out").value["lines"]
        self.assertEqual([line["text"] for line in lines], ["line 56", "line 58"])
        self.assertEqual(self.ask("GET", f"{APP}/log?lines=0").value["lines"], [])

    def test_error_names_the_invalid_query_parameter(self) -> None:
        for query, key in (
            ("lines=-1", "lines"),
            ("lines=", "lines"),
            ("lines=%C2%B2", "lines"),
            (f"lines={LOG_LINES_MAX + 1}", "lines"),
            ("lines=1&lines=2", "lines"),
            ("stream=all", "stream"),
            ("follow=1", "follow"),
            ("folow=true", "folow"),
        ):
            answer = self.ask("GET", f"{APP}/log?{query}")
            self.assertEqual((answer.status, answer.error["code"]), (400, "invalid"), query)
            self.assertEqual(answer.error["faults"][0]["key"], key)


class FakeTests(ApiCase):
    def test_in_memory_controller_starts_without_apps(self) -> None:
        self.assertEqual(MemoryController().status(None), [])
        self.assertIsInstance(self.ask("GET", "/api/v1/version"), Answer)
