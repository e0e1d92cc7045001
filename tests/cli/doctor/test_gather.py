"""Gathering facts from the real machine, and the ``ood doctor`` command."""

from __future__ import annotations

import io
import json
import os
import socket
from pathlib import Path
from typing import Any

from treq.testing import StubTreq
from twisted.internet.defer import Deferred, fail
from twisted.trial.unittest import SynchronousTestCase

from ood.api.site import Api
from ood.cli.connection.access import not_running_error
from ood.cli.console.output import Output
from ood.cli.doctor.command import UnhealthyError, report_findings
from ood.cli.doctor.facts import ListeningPort, MachineFacts
from ood.cli.doctor.gather import (
    file_ownerships,
    gather_facts,
    listening_ports,
    public_names,
)
from ood.common.home import StateDirectory
from ood.errors import UnavailableError, remedies_of
from ood.model.data.snapshots import DataGap
from ood.model.document import App
from tests.api.test_backups import MemoryBackups
from tests.cli.doctor.test_checks import HEALTHY
from tests.cli.support import TOKEN, CliCase


class GatherTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.home = Path(self.mktemp()).absolute()

    def gather(self, document: Any = None, answers: Any = None) -> MachineFacts:
        self.home.mkdir(exist_ok=True)
        if document is not None:
            content = document if isinstance(document, str) else json.dumps(document)
            (self.home / "config.json").write_text(content)
        return gather_facts(
            self.home, answers or {}, None if answers else not_running_error(self.home)
        )

    def test_a_new_home(self) -> None:
        """Machine facts are gathered even if the home directory doesn't exist yet."""
        facts = gather_facts(self.home / "nowhere", {}, not_running_error(self.home))
        self.assertEqual(facts.document and facts.document.apps, {})
        self.assertIn("is not running", facts.service_fault)
        self.assertIn("twistd", remedies_of(facts.service_fix)[0].command)
        self.assertFalse(facts.forbidden)
        self.assertIn("127.0.0.1", facts.addresses)
        self.assertGreater(facts.open_files, 0)
        self.assertEqual([room.total_bytes > 0 for room in facts.disks.values()], [True])
        self.assertEqual(facts.owned, {})

    def test_obstacles_to_starting_an_app_are_found_without_starting_it(self) -> None:
        directory = self.home / "shop"
        directory.mkdir(parents=True)
        (directory / "package.json").write_text('{"dependencies": {"socket.io": "4"}}')
        (directory / "run").write_text("#!/bin/sh\n")
        (directory / "run").chmod(0o755)
        good = {"cwd": str(directory), "port": 3001, "script": "run", "interpreter": "none"}
        apps = {"good": good, "bad": {**good, "port": 3002, "user": "nobody-has-this-name"}}
        facts = self.gather({"apps": apps})
        self.assertEqual(facts.apps["good"].obstacle, "")
        self.assertEqual(facts.apps["good"].packages, {"socket.io"})
        self.assertIn("nobody-has-this-name", facts.apps["bad"].obstacle)
        self.assertTrue(facts.apps["bad"].fix)

    def test_apps_assigned_to_other_machines_are_not_checked(self) -> None:
        """In a cluster, apps assigned to other machines are not checked."""
        member = {"machine": {"name": "one", "address": "10.0.0.1"}, "secret": ""}
        (self.home / "cluster").mkdir(parents=True)
        (self.home / "cluster/member.json").write_text(json.dumps(member))
        app = {"cwd": "/nowhere", "script": "run.js"}
        apps = {"here": {**app, "port": 3001}, "there": {**app, "port": 3002, "machines": ["two"]}}
        facts = self.gather({"apps": apps})
        self.assertEqual([*facts.apps], ["here"])

    def test_apps_without_workers(self) -> None:
        """Static apps need only their directory and proxy apps their CA file, not a script."""
        self.home.mkdir()
        files = {"type": "static", "cwd": str(self.home), "port": 3001}
        proxy = {"type": "proxy", "upstreams": ["10.0.0.5:80"], "port": 3003, "cwd": "/"}
        lost = {**files, "cwd": str(self.home / "gone"), "port": 3002}
        secure = {**proxy, "upstreams": ["https://a caFile=/nonexistent"], "port": 3004}
        every = {"files": files, "lost": lost, "proxy": proxy, "secure": secure}
        facts = self.gather({"apps": every})
        self.assertIn("caFile /nonexistent: No such file", facts.apps["secure"].obstacle)
        self.assertEqual(facts.document_fault, "")
        self.assertEqual(facts.apps["files"].obstacle, "")
        self.assertEqual(facts.apps["proxy"].obstacle, "")
        self.assertIn("is not a directory", facts.apps["lost"].obstacle)
        self.assertIn("ood config -a lost -s cwd", str(facts.apps["lost"].fix))

    def test_invalid_configuration_is_recorded_as_a_fact(self) -> None:
        """An invalid configuration is recorded as a fact instead of raising."""
        for content, text in (
            ("{", "line 1, column 1: { begins here"),
            ('{"apps": {"a": {}}}', "line 1, column 11: apps.a.port: is missing"),
            ('{"settings": {"httpPort": 2016}}', "2016 is already used by settings.apiPort"),
        ):
            facts = self.gather(content)
            self.assertIsNone(facts.document)
            self.assertIn(text, facts.document_fault)

    def test_version_pid_and_app_statuses_of_the_service_are_included(self) -> None:
        (self.home / "run").mkdir(parents=True)
        (self.home / "run" / "api.json").write_text(json.dumps({"port": 1, "pid": os.getpid()}))
        answers = {"version": "1", "apps": [{"name": "a"}], "certificates": []}
        facts = self.gather(answers=answers)
        self.assertEqual((facts.service_version, facts.service_pids[0]), ("1", os.getpid()))
        self.assertEqual(facts.statuses, ({"name": "a"},))

    def test_service_that_is_not_announced(self) -> None:
        """A service that couldn't write api.json (full disk) is found by its API port."""
        with socket.create_server(("127.0.0.1", 0)) as sock:
            ports = {"httpPort": 80, "httpsPort": 443, "apiPort": sock.getsockname()[1]}
            answers = {"version": "1", "settings": ports}
            facts = self.gather(answers=answers)
        self.assertEqual(facts.service_pids[:1], (os.getpid(),))

    def test_listening_port_is_attributed_to_its_process(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as sock:
            found = listening_ports()[sock.getsockname()[1]]
        self.assertEqual(found.pid, os.getpid())
        self.assertIn(f"(process {os.getpid()}", str(found))
        self.assertEqual(str(ListeningPort()), "another program")

    def test_only_public_names_are_looked_up(self) -> None:
        """Only names that could resolve in public DNS are looked up."""
        app = App(cwd="/", port=1, domains=("a.test", "*.b.example", "b.example", "10.0.0.1"))
        names = public_names({"shop.example": app, "plain": App(cwd="/", port=2)})
        self.assertEqual(names, ["shop.example", "b.example"])

    def test_mode_and_ownership_are_reported_for_existing_paths(self) -> None:
        home = StateDirectory(self.home)
        home.open()
        self.addCleanup(home.close)
        found = file_ownerships(self.home, (".", "run", "nothing"))
        self.assertEqual({*found}, {".", "run"})
        mode = 0o711 if os.geteuid() == 0 else 0o700
        self.assertEqual((found["."].mode, found["."].ours), (mode, True))


class UncheckableBackups(MemoryBackups):
    def gaps(self) -> Deferred[list[DataGap]]:
        return fail(UnavailableError("the disk has failed"))


class CommandTests(CliCase):
    def setUp(self) -> None:
        super().setUp()
        home = Path(self.mktemp()).absolute()
        self.patch(os, "environ", {**os.environ, "OOD_HOME": str(home)})

    def test_service_is_asked(self) -> None:
        """When the service is running, its apps are checked."""
        self.ood("start", "shop.example")
        self.controller.trouble = ("port 3001 is in use",)
        result = self.ood("doctor")
        self.assertEqual(result.status, 1)
        self.assertIn("shop.example is online: port 3001 is in use", result.out)
        self.assertIn("→ ood status shop.example", result.out)

    def test_backups_that_could_not_be_checked_are_not_passed_over(self) -> None:
        self.assertNotIn("can't check whether the backups", self.ood("doctor").out)
        self.stub = StubTreq(Api(self.controller, TOKEN, backups=UncheckableBackups()).root)
        self.assertIn("backups are complete: the disk has failed", self.ood("doctor").out)

    def test_service_is_down(self) -> None:
        """When the service can't be queried, the other checks still run."""
        self.token = "wrong"
        result = self.ood("doctor", "--json")
        self.assertEqual(result.status, 1)
        checks = {finding["check"] for finding in result.value["findings"]}
        self.assertLessEqual({"service", "config", "disk", "files", "ports"}, checks)
        self.assertEqual(
            set(result.value["findings"][0]), {"level", "check", "text", "fix", "remedies"}
        )

    def report(self, facts: MachineFacts) -> str:
        out = io.StringIO()
        report_findings(Output(out, out), facts)
        return out.getvalue()

    def test_all_is_well(self) -> None:
        """Without failures, the report ends with a summary and doesn't raise."""
        self.assertTrue(self.report(HEALTHY).endswith("\nNo problems found.\n"))
        warned = MachineFacts(**{**vars(HEALTHY), "synchronised": False})
        self.assertIn("No failures, 1 warning.", self.report(warned))

    def test_checks_are_shown_by_their_display_names(self) -> None:
        facts = MachineFacts(
            **{**vars(HEALTHY), "floating": [{"address": "192.0.2.9", "machines": ["server1"]}]}
        )
        self.assertIn("ok    floating IP  192.0.2.9 is on server1\n", self.report(facts))

    def test_error_counts_failures_and_warnings(self) -> None:
        """Failures raise an error that counts failures and warnings."""
        facts = MachineFacts(**{**vars(HEALTHY), "open_files": 10, "synchronised": False})
        error = self.assertRaises(UnhealthyError, self.report, facts)
        self.assertEqual(error.message, "1 failure and 1 warning")
