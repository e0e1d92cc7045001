"""``ood deploy``, ``ood rollback`` and ``ood releases``."""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred, fail

from ood.errors import MissingProgramError, ReleaseError, Remedy
from ood.model.data.snapshots import Snapshot
from ood.model.deployment.release import MIGRATING, DeployOrder, Step
from ood.model.status import AppStatus
from tests.cli.support import CliCase, PackageCase, WaitingCase
from tests.support.apt import APT_INSTALL


class DeployTests(CliCase):
    def test_piped_output_has_a_line_per_step(self) -> None:
        """Piped output has a line per step, followed by the app's status."""
        self.ood("start", "shop.example")
        result = self.ood("deploy", "shop.example", "/srv/new")
        self.assertEqual(result.status, 0)
        self.assertEqual(result.err.splitlines(), ["   0.0 s  copying", "   1.2 s  installing"])
        self.assertIn("shop.example is online, 1 worker", result.out)
        self.assertIn("release 20260102-030400-0000", result.out)
        self.assertIn("20260102-030400-0000", self.ood("status", "shop.example").out)

    def test_path_is_made_absolute_and_url_is_sent_unchanged(self) -> None:
        for source, ref, sent in (
            ("site", None, os.path.abspath("site")),
            ("../site.tgz", None, os.path.abspath("../site.tgz")),
            ("https://example.com/site.git", "v1", "https://example.com/site.git"),
            ("git@example.com:me/site.git", None, "git@example.com:me/site.git"),
        ):
            self.ood("deploy", "shop.example", source, *(["--ref", ref] if ref else []))
            wanted = ("deploy", "shop.example", sent, *([ref] if ref else []))
            self.assertEqual(self.controller.calls[-1], wanted)
        self.ood("deploy", "shop.example")
        self.assertEqual(self.controller.calls[-1], ("deploy", "shop.example"))

    def test_webhook_names_gitlabs_field_for_the_secret(self) -> None:
        """GitLab also offers a signing token, which ood doesn't accept."""
        self.ood("config", "-a", "shop.example", "-s", "source", "https://git.example/shop.git")
        self.assertIn('"Secret token"', self.ood("deploy", "shop.example", "--on-push").out)

    def test_script_option_is_passed_on(self) -> None:
        orders = []
        deploy = self.controller.deploy

        def noted(
            name: str, order: DeployOrder, told: Callable[[Step], None]
        ) -> Deferred[AppStatus]:
            orders.append(order.script)
            return deploy(name, order, told)

        self.controller.deploy = noted
        self.ood("deploy", "shop.example", "--script", "dist/main.js")
        self.ood("deploy", "shop.example")
        self.assertEqual(orders, ["dist/main.js", None])

    def test_init_takes_settings_like_their_options(self) -> None:
        orders = []
        init_from = self.controller.init_from

        def noted(name: str, order: DeployOrder, *rest: Any) -> Deferred[AppStatus]:
            orders.append((order.ref, dict(order.answers)))
            return init_from(name, order, *rest)

        self.controller.init_from = noted
        settings = ("-s", "script", "job.js", "-s", "ref", "v2", "-s", "directory", "jobs")
        self.ood("init", "report", "https://git.example/report.git", *settings)
        self.assertEqual(orders, [("v2", {"script": "job.js", "directory": "jobs"})])
        self.ood("init", "blog", "-s", "cwd", "/srv", "-s", "script", "x.js")
        blog = self.controller.document.apps["blog"]
        self.assertEqual((blog.cwd, blog.script), ("/srv", "x.js"))

    def test_failure_has_a_line_for_each_detail_and_remedy(self) -> None:
        error = ReleaseError("npm failed", ("look", Remedy("or list it", "ls -l")))
        self.controller.failure = error.with_details("nothing was changed")
        lines = ["ood: npm failed", "  nothing was changed", "  - look", "  - or list it: ls -l"]
        self.assertEqual(self.ood("deploy", "shop.example").err.splitlines()[2:], lines)

    def test_failure_prints_the_last_lines_and_the_reason(self) -> None:
        """A failure prints the build command's last lines and the reason, with exit status 1."""
        self.controller.failure = ReleaseError("npm failed", "look", ("npm error x",))
        result = self.ood("deploy", "shop.example")
        self.assertEqual((result.status, result.out), (1, ""))
        last = ["  | npm error x", "ood: npm failed", "  - look"]
        self.assertEqual(result.err.splitlines()[2:], last)
        self.assertEqual(self.ood("deploy", "none").status, 1)

    def test_json_has_the_status_and_no_progress(self) -> None:
        """``--json`` prints the app's status and no progress."""
        result = self.ood("deploy", "shop.example", "--json")
        self.assertEqual(result.value["release"], "20260102-030400-0000")
        self.assertEqual(result.err, "")

    def test_rollback_with_data(self) -> None:
        """``rollback --data`` names the copy that it would restore and requires confirmation."""
        nothing = self.ood("rollback", "shop.example", "--data", "--yes")
        self.assertIn("no snapshot of shop.example from before", nothing.err)
        copies = (("3", "R2", False), ("2", "R1", True), ("1", "R1", False), ("0", "", False))
        self.controller.kept = [
            Snapshot(name=name, time="2026-01-02T03:04:05Z", release=of, size=1, previous=previous)
            for name, of, previous in copies
        ]
        refused = self.ood("rollback", "shop.example", "--data")
        self.assertEqual(refused.status, 1)
        self.assertIn("release R1 and its data from 2026-01-02", refused.err)
        self.assertIn("ood rollback shop.example --snapshot 2 --yes", refused.err)
        self.assertNotIn("rollback", [call[0] for call in self.controller.calls])
        for words, copy in (("cwd --data", "0"), ("--copy 1", "1"), ("R2 --data", "3")):
            typed = ["rollback", "shop.example", *words.split(), "--yes"]
            way_back = (
                f"To undo that: ood rollback shop.example --snapshot {len(self.controller.kept)}"
            )
            self.assertIn(way_back, self.ood(*typed).out)
            self.assertEqual(self.controller.calls[-1], ("rollback", "shop.example", copy))
        self.assertIn("ood snapshots shop.example", self.ood(*typed[:2], "R9", "--data").err)
        self.assertIn("named 99", self.ood(*typed[:2], "--snapshot", "99", "--yes").err)
        self.assertEqual(self.ood(*typed, "--json").value["name"], "shop.example")

    def test_rollback_names_the_copy_from_before_failed_attempts(self) -> None:
        kinds = ("update", "failed", "unstarted", "failed", "update", "failed")
        self.controller.kept = [
            Snapshot(name=str(age), time="2026-01-02T03:04:05Z", release="R1", size=1, kind=kind)
            for age, kind in enumerate(kinds)
        ]
        told = self.ood("rollback", "shop.example", "--snapshot", "0").err
        self.assertIn("from before it: ood rollback shop.example --snapshot 3", told)
        self.assertNotIn(
            "may have changed", self.ood("rollback", "shop.example", "--snapshot", "3").err
        )

    def test_rollback_names_an_earlier_failure_that_a_restore_may_not_have_undone(self) -> None:
        copy = partial(Snapshot, time="2026-01-02T03:04:05Z", release="R1", size=1, kind="failed")
        self.controller.kept = [
            copy(name="retry", previous=True),
            copy(name="restore", kind="replaced"),
            copy(name="good"),
        ]
        told = self.ood("rollback", "shop.example", "--data").err
        self.assertRegex(told, r"(?s)also failed.*ood rollback shop.example --snapshot good")

    def test_rollback_names_the_copy_from_before_a_later_release_that_did_not_start(self) -> None:
        copy = partial(Snapshot, time="2026-01-02T03:04:05Z", release="R1", size=1)
        self.controller.kept = [
            copy(name="retry", kind="unstarted"),
            copy(name="first", kind="unstarted"),
            copy(name="old", kind="update", previous=True),
        ]
        told = self.ood("rollback", "shop.example", "--data").err
        self.assertIn("from before it: ood rollback shop.example --snapshot first", told)

    def test_copies_are_listed_with_their_reason(self) -> None:
        self.assertIn("no snapshots", self.ood("copies", "shop.example").out)
        time, apps = "2026-01-02T03:04:05Z", ("shop.example", "api")
        self.controller.kept = [
            Snapshot(name="7", time=time, release="R1", size=1, reason="the restore", apps=apps)
        ]
        _, row, advice = self.ood("copies", "shop.example").out.splitlines()
        self.assertRegex(row, r"^7\s.*before the restore\s+R1, api")
        self.assertIn("ood rollback shop.example --snapshot 7", advice)

    def test_rollback_selects_the_previous_or_a_named_release(self) -> None:
        """``rollback`` selects the previous or a named release, which is then listed as current."""
        self.assertIn("no releases", self.ood("releases", "shop.example").out)
        self.assertEqual(self.ood("rollback", "shop.example").status, 1)
        for _ in range(2):
            self.ood("deploy", "shop.example")
        self.assertIn("030400", self.ood("rollback", "shop.example").out)
        head, newest, oldest = self.ood("releases", "shop.example").out.splitlines()
        self.assertEqual(head.split(), ["release", "time", "source"])
        self.assertEqual((newest.split()[1], oldest.split()[1]), ("-", "current"))
        self.ood("rollback", "shop.example", "20260102-030401-0000")
        self.assertEqual(
            self.ood("releases", "shop.example", "--json").value["releases"][0]["current"], True
        )

    def test_purge_is_passed_on_and_mentioned_in_the_output(self) -> None:
        self.assertIn("its releases", self.ood("delete", "shop.example", "--purge").out)
        self.assertEqual(self.controller.calls, [("delete", "shop.example", "purge")])


class TerminalTests(WaitingCase):
    """On a terminal, one line shows the current step."""

    def test_progress_line_shows_the_step_and_is_erased_at_the_end(self) -> None:
        """The line shows the step, its latest output and the time, and is erased at the end."""
        self.controller.held = []
        result = self.ood("deploy", "shop.example", terminal=True)
        self.assertIn("installing: added 3 packages … 1 s", result.err)
        self.assertTrue(result.err.endswith("\r\x1b[K"))
        self.assertEqual(self.clock.getDelayedCalls(), [])


class CancelTests(CliCase):
    def meanwhile(self, done: Deferred[None]) -> None:
        done.cancel()

    def test_only_a_cancelled_migration_warns_of_changed_data(self) -> None:
        for step, warns in (("installing", False), (f"{MIGRATING} (knex)", True)):

            def deploy(name, order, told, step=step):
                told(Step(step=step, elapsed_ms=0))
                return Deferred()

            self.controller.deploy = deploy
            said = self.ood("deploy", "shop.example").err
            self.assertIn("Cancelled", said)
            self.assertEqual("ood snapshots shop.example" in said, warns)


class PackageTests(PackageCase):
    def test_missing_compiler_is_installed_only_once(self) -> None:
        """A missing compiler is installed and the deployment repeated, but only once."""
        self.program("apt-get")
        failed = MissingProgramError("it has native code", "build-essential")

        def deploy(
            name: str, order: DeployOrder, told: Callable[[Step], None]
        ) -> Deferred[AppStatus]:
            told(Step(step="compiling", elapsed_ms=0))
            return fail(failed)

        self.controller.deploy = deploy
        result = self.ood("deploy", "shop.example")
        self.assertEqual((result.status, result.err.count("compiling")), (1, 2))
        install = f"{APT_INSTALL} build-essential"
        self.assertEqual(self.called.read_text().splitlines(), [install])
        self.assertIn("apt install build-essential", result.err)
