"""Shell completion of commands, options and names."""

from __future__ import annotations

import contextlib
import io
import os

from ood.cli.connection.access import NoAccessError
from ood.cli.console.output import Output
from ood.cli.main import run
from ood.cli.session import Invocation
from tests.cli.support import CliCase, Result


class CompletionTests(CliCase):
    def complete(self, words: str, position: int, runner: object = None) -> list[str]:
        """Return the completions that bash gets for the word at ``position``."""
        environ = {
            "_OOD_COMPLETE": "bash_complete",
            "COMP_WORDS": words,
            "COMP_CWORD": str(position),
        }
        out = io.TextIOWrapper(io.BytesIO())
        invocation = Invocation(Output(out, out), None, runner or self._runner)
        for name, value in environ.items():
            os.environ[name] = value
            self.addCleanup(os.environ.pop, name, None)
        with contextlib.redirect_stdout(out), contextlib.suppress(SystemExit):
            run((), invocation)
        out.seek(0)
        return [line.partition(",")[2] for line in out.read().splitlines() if line]

    def test_command_names_are_completed(self) -> None:
        self.assertEqual(self.complete("ood sta", 1), ["start", "status", "standby"])

    def test_app_names_are_completed(self) -> None:
        """App names are completed as arguments and after ``--app``."""
        self.assertEqual(self.complete("ood start sh", 2), ["shop.example"])
        self.assertEqual(self.complete("ood config -a sh", 3), ["shop.example"])
        self.assertEqual(self.complete("ood start x", 2), [])

    def test_plan_completes_apps_and_their_settings(self) -> None:
        self.assertEqual(self.complete("ood plan sh", 2), ["shop.example"])
        self.assertEqual(self.complete("ood plan shop.example -s buildC", 4), ["buildCommand"])

    def test_database_engines_are_completed(self) -> None:
        self.assertEqual(self.complete("ood database add shop.example p", 4), ["postgres"])

    def test_global_or_app_keys_are_completed(self) -> None:
        """Global setting keys are completed, or app keys if an app is named."""
        self.assertEqual(self.complete("ood config -g http", 3), ["httpPort", "httpsPort"])
        self.assertEqual(self.complete("ood config -s apiP", 3), ["apiPort"])
        self.assertEqual(self.complete("ood config -a shop.example -s heal", 5)[0], "healthPath")
        self.assertEqual(self.complete("ood config -a shop.example --unset cw", 5), ["cwd"])

    def test_no_completions_and_no_error_without_a_service(self) -> None:
        """If the service isn't running, there are no completions and no error."""

        def refuse(*_: object) -> None:
            raise NoAccessError("no")

        self.assertEqual(self.complete("ood start sh", 2, refuse), [])

    def test_each_shell_has_a_script(self) -> None:
        for shell in ("bash", "zsh", "fish"):
            result: Result = self.ood("completion", shell)
            self.assertEqual(result.status, 0)
            self.assertIn(f"_OOD_COMPLETE={shell}_complete", result.out)
        self.assertEqual(self.ood("completion", "tcsh").status, 2)
