"""The command lines that an SSH key may use, and the advice that it gets."""

from __future__ import annotations

from io import StringIO

from twisted.trial.unittest import SynchronousTestCase

from ood.cli.ssh_command import KeyOutput, allowed_arguments
from ood.errors import OodError, Remedy


class ArgumentTests(SynchronousTestCase):
    def test_keys_app_is_the_default(self) -> None:
        for typed, expected in {
            "restart": "restart shop",
            "restart blog": "restart blog",
            "logs -fn 5 --err": "log shop -fn 5 --err",
            "log --grep --home": "log shop --grep --home",
            "status --json": "status shop --json",
        }.items():
            self.assertEqual(allowed_arguments(typed.split(), "shop"), expected.split())

    def test_other_commands_and_options_are_refused(self) -> None:
        for typed in (
            "stop",
            "--home /tmp status",
            "status --home=/tmp",
            "status --watch",
            "log shop --host other",
            "restart --no-verify",
            "restart --accept-loss 1a",
            "restart --accept 1a",
        ):
            self.assertRaises(OodError, allowed_arguments, typed.split(), "shop")


class AdviceTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.output = KeyOutput(StringIO(), StringIO())

    def last_line(self) -> str:
        self.output.finish()
        return self.output.err.getvalue().rstrip().rpartition("\n")[2]

    def test_advice_that_the_key_cannot_follow_is_left_to_the_administrator(self) -> None:
        self.output.sentence("shop is slow; see: ood why shop")
        self.output.error(OodError("it failed", Remedy("or", "ood restart shop --no-verify")))
        self.assertEqual(
            self.last_line(), "Only the server's administrator can use: ood why, --no-verify"
        )

    def test_own_commands_and_log_lines_need_no_note(self) -> None:
        self.output.sentence("ood restarts it; see", "ood log shop")
        self.output.say("ood config -a shop")
        self.assertEqual(self.last_line(), "")
