"""Commands of a script that could cost the app a rule or its way back. None of them does."""

from __future__ import annotations

import shutil

from tests.integration.promises.actions import Action
from tests.integration.promises.model import BrokenPromiseError
from tests.integration.promises.sites import OFFICE
from tests.integration.promises.sources.actions import SourceActions
from tests.integration.promises.sources.checkout import Kind
from tests.integration.promises.terminal import Outcome

HAZARDS = ("add_restrictions", "lift_rule", "apply_old_rule", "lack_snapshot", "delete_and_add")
"""Methods of :class:`HazardActions`. Each expects an app that was deployed from git."""


class HazardActions(SourceActions):
    def _configure(self, *arguments: str) -> Outcome:
        outcome = self._run("config", "-a", self._name, *arguments)
        self._terminal.require(outcome)
        return outcome

    def _expect_refusal(self, outcome: Outcome, option: str) -> Action:
        yield from self._expect(Outcome(outcome.command, ok=True, text=""), self._live)
        if outcome.ok or option not in outcome.text:
            raise BrokenPromiseError(f"{outcome.command} doesn't stop and name {option}")

    def add_restrictions(self) -> Action:
        for path in ("staff", "admin"):
            self._configure("-s", f"rules./{self._name}/{path}", "rateLimit=1000/s")
            outcome = self._configure("-s", f"rules./{self._name}/{path}", "deny=198.51.100.7")
        self._site.export()
        yield from self._expect(outcome, self._live)

    def lift_rule(self) -> Action:
        """Deploy another source, whose own ``ood.json`` lacks the project's rule."""
        site = self._site
        site.push()
        other = site.source.with_name(f"other-{self._when.replace(' ', '-')}")
        shutil.copytree(site.source, other, ignore=shutil.ignore_patterns(".git"))
        (other / "ood.json").write_text('{"releaseCommand": "node release.js"}')
        archive = shutil.make_archive(str(other), "gztar", other)
        yield from self._expect_refusal(self._run("deploy", self._name, archive), "--accept-loss")

    def apply_old_rule(self) -> Action:
        """Apply a file that still admits this visitor to a path that was closed by hand."""
        rule = f"rules./{self._name}/staff"
        self._site.export()
        declared = self._site.server_file["apps"][self._name]["rules"][f"/{self._name}/staff"]
        with self._site.opened():
            declared["allow"] = [OFFICE, "127.0.0.1"]
            self._terminal.require(self._apply())
            self._configure("-s", rule, f"allow={OFFICE}")
        outcome = self._apply()
        self._site.export()
        yield from self._expect_refusal(outcome, "--accept-loss")

    def lack_snapshot(self) -> Action:
        machine = self._site.machine
        snapshots = f"{machine.environment['OOD_HOME']}/copies"
        self._site.push()
        machine.shell("mount", "-t", "tmpfs", "-o", "size=4k,mode=700", "tmpfs", snapshots)
        try:
            outcome = self._run("update", self._name)
        finally:
            machine.shell("umount", snapshots)
        yield from self._expect_refusal(outcome, "--no-snapshot")

    def delete_and_add(self) -> Action:
        site, name = self._site, self._name
        version = site.push()
        self._terminal.require(self._run("delete", name, "--yes"))
        options = ("--env", f"SITE_APP={name}", "--database", "none", "--yes")
        self._terminal.require(self._run("init", name, site.address(Kind.GIT), *options))
        outcome = self._run("start", name)
        site.releases.pop("cwd", None)  # the new app never ran there
        site.export()
        yield from self._expect_new(outcome, version)
