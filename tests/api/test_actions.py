"""The history says what an answer says, also if the work was done only in part."""

from __future__ import annotations

from io import BytesIO
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from ood.api.actions import with_action_log
from ood.api.commands.history import command_line
from ood.api.operations import OPERATIONS
from ood.errors import DataReplacedError, OodError
from ood.events.action_log import ActionLog
from ood.model.data.backups import RestoreResult
from ood.model.data.snapshots import DataGap, ReplacementResult
from ood.model.monitoring.actions import API, Action, Actor, RollbackTarget

GAPS = (DataGap(app="shop", text="its uploads"),)
INCOMPLETE = "not complete: shop: its uploads"


class OutcomeTests(SynchronousTestCase):
    def actions(self, name: str, answer: object, body: bytes = b"") -> list[Action]:
        """Return the lines for an operation that gives this answer."""
        log = ActionLog(Path(self.mktemp()))
        request: Any = SimpleNamespace(
            actor=Actor(API), content=BytesIO(body), args={}, getHeader=lambda _: "application/json"
        )

        async def handler(*_: object, **__: str) -> object:
            if isinstance(answer, OodError):
                raise answer
            return answer

        async def ask() -> None:
            operation = next(operation for operation in OPERATIONS if operation.name == name)
            await with_action_log(log, operation, handler)(request)

        self.successResultOf(Deferred.fromCoroutine(ask()).addErrback(lambda f: f.trap(OodError)))
        actions = self.successResultOf(log.newest(10))
        self.successResultOf(log.stopService())
        return actions

    def lines(self, name: str, answer: object, body: bytes = b"") -> list[tuple[str, str]]:
        return [(action.outcome, action.detail) for action in self.actions(name, answer, body)]

    def test_restore_adds_a_rollback_for_each_app_whose_release_it_changes(self) -> None:
        results = {"shop": ReplacementResult(releases={"shop": "r1"}), "blog": ReplacementResult()}
        result = RestoreResult(time="2026-01-01T00:00:00Z", sites=(*results,), results=results)
        rollback, restore = self.actions("restore_backup", {"result": result})
        self.assertEqual((rollback.kind, rollback.apps), ("rollback_app", ("shop",)))
        self.assertEqual(rollback.target, RollbackTarget(release="r1", backup=result.time))
        self.assertEqual(rollback.time, restore.time)

    def test_rollback_records_its_target_and_end(self) -> None:
        for answer, body, target in (
            ({"release": "r1"}, b"{}", RollbackTarget(release="r1")),
            ({"release": ""}, b'{"release": "cwd"}', RollbackTarget(release="cwd")),
            ({"release": "r1"}, b'{"copy": "s1"}', RollbackTarget(release="r1", snapshot="s1")),
            (OodError("it crashed"), b'{"release": "r2"}', RollbackTarget(release="r2")),
        ):
            (action,) = self.actions("rollback_app", answer, body)
            self.assertEqual(action.target, target)
            self.assertGreaterEqual(action.ended, action.time)

    def test_partial_restore_or_load_has_failed(self) -> None:
        restored = RestoreResult(time="", sites=("shop",), unrestored=GAPS)
        for name, answer, detail in (
            ("restore_backup", {"result": restored}, INCOMPLETE),
            (
                "rollback_app",
                {"release": "1", "replaced": ReplacementResult(gaps=GAPS)},
                INCOMPLETE,
            ),
            ("replace_database", ReplacementResult(gaps=GAPS), "the dump was only partly loaded"),
        ):
            self.assertEqual(self.lines(name, answer), [("failed", detail)])
        self.assertEqual(self.lines("replace_database", ReplacementResult()), [("done", "")])

    def test_backup_and_dump_name_what_they_lack(self) -> None:
        backup = self.lines("make_backup", {"result": {"gaps": GAPS}})
        self.assertEqual(backup, [("done", INCOMPLETE)])
        dump = self.lines("dump_database", {"gaps": ("a view",)})
        self.assertEqual(dump, [("done", "not complete: a view")])

    def test_rollback_whose_site_does_not_start_says_that_the_data_is_replaced(self) -> None:
        error = DataReplacedError("shop", OodError("its worker exited: ann@example.org"), "")
        detail = "the data of shop is replaced, but the app doesn't start"
        self.assertEqual(self.lines("rollback_app", error, b'{"copy": "1"}'), [("failed", detail)])

    def test_refused_dump_is_not_quoted(self) -> None:
        error = OodError('invalid input syntax for type integer: "ann@example.org"')
        for name in ("replace_database", "restore_backup", "check_backup"):
            self.assertEqual(self.lines(name, error), [("failed", "")])
        self.assertEqual(self.lines("rollback_app", error, b'{"copy": "1"}'), [("failed", "")])
        self.assertEqual(self.lines("rollback_app", error), [("failed", error.message)])
        partly = {"result": RestoreResult(time="", sites=(), failed={"shop": error.message})}
        self.assertEqual(
            self.lines("restore_backup", partly), [("failed", "shop was not restored")]
        )

    def test_message_that_missed_a_target_has_failed(self) -> None:
        results = [{"error": ""}, {"error": "it responded with status 404"}]
        lines = self.lines("test_notifications", {"results": results})
        self.assertEqual(lines, [("failed", "not reached: 1 of 2")])
        self.assertEqual(self.lines("test_notifications", {"results": results[:1]}), [("done", "")])

    def test_channel_is_named_by_its_address_and_a_program_has_no_secrets(self) -> None:
        for kind, target, shown in (
            ("email", "ann@example.org", "ann@example.org"),
            ("command", "/bin/page --token hunter2", "/bin/page --token ***"),
        ):
            lines = self.lines("add_notify_target", {"kind": kind, "target": target})
            self.assertEqual(lines, [("done", shown)])

    def test_command_is_shown_without_secrets_or_further_lines(self) -> None:
        for arguments, shown in (
            (("npm", "run", "seed"), "npm run seed"),
            (("node", "reset.js", "--password", "a b"), "node reset.js --password '***'"),
            (("sh", "-c", "exec 2>&1\nKEY=hunter2 npm run seed"), "KEY=*** npm run seed"),
            (("sh", "-c", "echo a$((1+1))SECRET"), "echo ***$((1+1))***"),
            (("sh", "-c", "echo $(date) hunter `id` hunter; ls"), "echo $(date) *** `id` ***; ls"),
            (("sh", "-c", "KEY=$(date)hunter npm start"), "KEY=$(date)*** npm start"),
            (("sh", "-c", "cat <<END\nhunter\nEND"), "cat <<END …"),
        ):
            self.assertEqual(command_line(arguments), shown)

    def test_edit_that_changes_nothing_has_no_line(self) -> None:
        self.assertEqual(self.lines("change_app", {"changed": False}), [])
