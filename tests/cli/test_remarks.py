"""Notes and warnings that accompany a command's result."""

from __future__ import annotations

from tests.cli.support import CliCase


class RemarkTests(CliCase):
    def test_options_for_different_app_types_cannot_be_combined(self) -> None:
        """Options for Node, static and proxy apps can't be combined."""
        for line, text in (
            ("--static . --upstream http://10.0.0.5", "--static and --upstream can't be combined"),
            ("--upstream http://10.0.0.5 --script a.js", "--upstream and --script can't"),
            ("--static . --instances 2 --env A=B", "--static and --instances and --env can't"),
        ):
            result = self.ood("init", "new.example", *line.split())
            self.assertEqual(result.status, 2)
            self.assertIn(text, result.err)

    def test_problem_shared_by_many_apps_is_reported_once(self) -> None:
        for number in range(4):
            self.ood("init", f"app{number}", "--cwd", "/srv", "--script", "x")
        self.controller.trouble = ("the disk is full",)
        found = [line for line in self.ood("status").out.splitlines() if "disk" in line]
        self.assertEqual(found, ["app0, app1, app2 and 2 more: the disk is full"])

    def test_empty_log_is_explained_only_on_a_terminal(self) -> None:
        """An empty log is explained on a terminal, and prints nothing otherwise."""
        for line, text in (
            ("log shop.example", "The log is empty."),
            ("log shop.example --access", "ood config -a shop.example -s accessLog combined"),
        ):
            self.assertIn(text, self.ood(*line.split(), terminal=True).err)
            result = self.ood(*line.split())
            self.assertEqual((result.out, result.err), ("", ""))

    def test_settings_that_need_a_service_restart_are_pointed_out(self) -> None:
        out = self.ood("config", "-s", "httpPort", "8081", "-s", "acmeEmail", "a@b.example").out
        self.assertIn("httpPort is saved, and takes effect when the service restarts", out)
        self.assertNotIn("acmeEmail is saved", out)
