"""A remedy's button does what its command shows, wherever the remedy has been."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import msgspec
from twisted.trial.unittest import SynchronousTestCase
from twisted.web.test.requesthelper import DummyRequest

import ood
from ood import actions
from ood.actions import COMMANDS, RemedyAction
from ood.api.access.url_secrets import with_shown_actions
from ood.api.responses import json_response
from ood.errors import OodError, Remedy, remedies_of
from ood.model.remedies import setting_remedy, with_retry
from tests.support.command_syntax import command_fault

SET_AND_RESTART = setting_remedy("set it", "shop", "env.GREETING", "it's $(id)")


class ActionTests(SynchronousTestCase):
    def test_command_derives_from_the_actions(self) -> None:
        self.assertEqual(
            shlex.split(SET_AND_RESTART.command),
            [
                *["ood", "config", "-a", "shop", "-s", "env.GREETING"],
                "it's $(id)",
                "&&",
                "ood",
                "restart",
                "shop",
            ],
        )
        self.assertEqual([each.kind for each in SET_AND_RESTART.actions], ["configure", "restart"])

    def test_command_line_accepts_every_kind(self) -> None:
        targets = {"scale": "2", "add_database": "postgres"}
        examples = {kind: RemedyAction(kind, "shop", targets.get(kind, "a1")) for kind in COMMANDS}
        examples["add_cron_job"] = actions.add_task("shop", "a1", "npm run a1", "@daily", "UTC")
        examples["add_worker"] = actions.add_task("shop", "a1", "node a1.js")
        examples["init"] = actions.init({"instances": "2"}, ref="main", database="postgres")
        for kind, action in examples.items():
            program, *words = shlex.split(str(action))
            if program == "ood":
                self.assertEqual(command_fault(words, is_whole=True), "", kind)

    def test_every_kind_has_a_button(self) -> None:
        script = (Path(ood.__file__).parent / "api/admin/js/remedy-buttons.js").read_text()
        tables = "".join(re.findall(r"(?ms)^const FOR_\w+ = \{.*?^\};", script))
        for_whole_remedies = re.findall(r"steps\[0\]\?\.kind === '(\w+)'", script)
        self.assertEqual({*re.findall(r"(?m)^  (\w+):", tables), *for_whole_remedies}, {*COMMANDS})

    def test_one_shell_step_leaves_no_actions(self) -> None:
        remedy = Remedy("", actions.sequence("sudo true", actions.restart("shop")))
        self.assertEqual((remedy.command, remedy.actions), ("sudo true && ood restart shop", ()))

    def test_masked_remedy_keeps_no_password_in_its_actions(self) -> None:
        secret = setting_remedy("", "shop", "env.URL", "postgres://ann:hunter2@db/shop")
        self.assertNotIn(b"hunter2", msgspec.json.encode(remedies_of(secret)))

    def test_actions_survive_storage_and_events(self) -> None:
        stored = msgspec.json.encode(SET_AND_RESTART)
        self.assertEqual(msgspec.json.decode(stored, type=Remedy).actions, SET_AND_RESTART.actions)
        sent = OodError("no", SET_AND_RESTART).json_fields()["remedies"]
        [received] = msgspec.json.decode(msgspec.json.encode(sent))
        self.assertEqual(Remedy.from_json(received).actions, SET_AND_RESTART.actions)

    def test_remedies_of_other_versions_keep_their_command(self) -> None:
        later = msgspec.to_builtins(RemedyAction("teleport", "shop"))
        for more in ({}, {"actions": [later]}):
            fields = {"text": "", "command": "ood teleport shop", **more}
            for remedy in (msgspec.convert(fields, Remedy), Remedy.from_json(fields)):
                self.assertEqual(remedy.command, "ood teleport shop")

    def test_app_and_retry_are_filled_into_actions(self) -> None:
        error = OodError("no", setting_remedy("", "APP", "node", "22"))
        error.name_app("shop")
        [remedy] = with_retry(error.remedies, "shop", actions.update("shop"), ("restart",))
        self.assertEqual(
            remedy.actions, (actions.configure("shop", {"node": "22"}), actions.update("shop"))
        )

    def test_filtered_response_has_only_the_actions_that_its_command_shows(self) -> None:
        whole = msgspec.to_builtins(Remedy("", (actions.restart("shop"), actions.restart("shop2"))))
        own = [msgspec.to_builtins(actions.restart("shop2"))]
        for shown, expected in (("ood restart shop2", own), ("ood restart (another app)", [])):
            filtered = with_shown_actions(whole, {**whole, "command": shown})
            self.assertEqual([*filtered["actions"]], expected)

    def test_released_command_gets_remedies_without_actions(self) -> None:
        for agent, has_actions in ((b"ood-cli", False), (b"ood-cli/2", True)):
            request = DummyRequest([])
            request.requestHeaders.setRawHeaders(b"User-Agent", [agent])
            body = json_response(request, 200, {"remedies": [SET_AND_RESTART]})  # type: ignore[arg-type]
            self.assertEqual("actions" in msgspec.json.decode(body)["remedies"][0], has_actions)
