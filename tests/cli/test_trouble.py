"""Output of commands that partly succeed or whose arguments can't be sent."""

from __future__ import annotations

import os

from tests.cli.support import CliCase


class TroubleTests(CliCase):
    def test_port_conflict_is_shown_by_start_status_and_config(self) -> None:
        """A port conflict is shown by start, status and config, and doesn't corrupt JSON output."""
        self.controller.trouble = ("port 3005 is in use",)
        for line in (
            "start shop.example",
            "status",
            "status shop.example",
            "config -a shop.example -s port 3005",
        ):
            self.assertIn("port 3005 is in use", self.ood(*line.split()).out, line)
        result = self.ood("--json", "config", "-a", "shop.example", "-s", "port", "3006")
        self.assertEqual(result.value["port"], 3006)

    def test_non_utf8_bytes_in_arguments_or_directory_are_reported(self) -> None:
        """Non-UTF-8 bytes in arguments or in the working directory are reported."""
        for line in (
            ["start", "a\udcff"],
            ["config", "-a", "shop.example", "-s", "env.A", "\udcff"],
        ):
            result = self.ood(*line)
            self.assertEqual(result.status, 2, result.err)
            self.assertIn("is not UTF-8: '", result.err)
            self.assertIn("\\udcff'", result.err)
        directory = os.path.abspath(self.mktemp()) + "\udcff"
        os.makedirs(directory)
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(directory)
        with open("server.js", "w"):
            pass
        result = self.ood("init", "other", "--script", "server.js")
        self.assertEqual(result.status, 1)
        self.assertIn("not UTF-8: ", result.err)
