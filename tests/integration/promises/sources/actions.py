"""Changes of source, applies, updates and rollbacks, none of which may have a side effect."""

from __future__ import annotations

import re
from dataclasses import replace

import yaml

from tests.integration.promises.actions import Action, Actions
from tests.integration.promises.model import BrokenPromiseError
from tests.integration.promises.sources.checkout import CWD, CheckoutSite, Kind, Release
from tests.integration.promises.terminal import Outcome

APPLY_SHARE = 0.4
"""Share of the changes of source that are made in the server file."""
EXPORT_SHARE = 0.3
"""Share of them after which the file is exported again."""
WARNING = re.compile(
    r"(?i).{0,80}(warning|set.aside|left behind|isn't in use|no longer(?! in the plan)).{0,160}"
)


class SourceActions(Actions):
    _site: CheckoutSite

    @property
    def _live(self) -> Release:
        return self._site.releases[self._site.live]

    def _listed(self) -> dict[str, bool]:
        """Return the names of the releases, and whether each is live."""
        releases = self._site.machine.json("releases", self._name)["releases"]
        return {release["name"]: release["current"] for release in releases}

    def _expect(self, outcome: Outcome, wanted: Release) -> Action:
        site = self._site
        seen = (yield)[self._name]
        self._terminal.require(outcome)
        live = next((name for name, is_live in self._listed().items() if is_live), CWD)
        replaced = site.releases[live].replaced if live in site.releases else site.live
        site.live, site.releases[live] = live, replace(wanted, replaced=replaced)

        faults = [seen.differences(*self._running(wanted.version)), *site.faults(wanted)]
        if wanted.migrates and not site.has_migrated(wanted.version):
            faults.append("the release command hasn't run")
        faults += [f"it warns: {found[0]}" for found in WARNING.finditer(outcome.text)]
        faults += [f"problem: {each['cause']}" for each in self._terminal.problems(self._name)]
        if any(faults):
            raise BrokenPromiseError(f"after {outcome.command}: {'; '.join(filter(None, faults))}")

    def _expect_new(self, outcome: Outcome, version: int) -> Action:
        wanted = replace(self._live, version=version)
        if self._site.kind is not Kind.ARTIFACT:
            wanted = replace(wanted, has_rules=True, migrates=True)
        yield from self._expect(outcome, wanted)

    # -- sources

    def _deploy_from(self, kind: Kind, *options: str) -> Outcome:
        outcome = self._run("deploy", self._name, self._site.address(kind), *options)
        if self._pick > 1 - EXPORT_SHARE:
            self._site.export()
        return outcome

    def _change_source(self, kind: Kind) -> Action:
        site = self._site
        version, declared = site.push(kind), site.server_file["apps"][self._name]
        if self._pick < APPLY_SHARE and site.is_fetched_by_apply(kind):
            declared.pop("ref", None)
            declared.update(source=site.address(kind), prebuilt=kind is Kind.ARTIFACT)
            outcome = self._apply()
        else:
            if site.pinned and kind is Kind.GIT:
                self._terminal.require(self._run("config", "-a", self._name, "--unset", "ref"))
            outcome = self._deploy_from(kind, *(["--prebuilt"] if kind is Kind.ARTIFACT else []))
        site.now_follows(kind)
        yield from self._expect_new(outcome, version)

    def from_directory(self) -> Action:
        """Deploy the checkout, whose own data may be out of date by now."""
        yield from self._change_source(Kind.DIRECTORY)

    def from_git(self) -> Action:
        yield from self._change_source(Kind.GIT)

    def from_archive(self) -> Action:
        yield from self._change_source(Kind.ARCHIVE)

    def from_artifact(self) -> Action:
        yield from self._change_source(Kind.ARTIFACT)

    def from_ci(self) -> Action:
        site = self._site
        version = site.push()
        outcome = self._deploy_from(Kind.GIT, "--ref", site.newest_commit())
        site.now_follows(Kind.GIT, version)
        yield from self._expect_new(outcome, version)

    def update(self) -> Action:
        version = self._site.push(self._site.kind)
        yield from self._expect_new(self._run("update", self._name), self._site.pinned or version)

    # -- the server file

    def _apply(self) -> Outcome:
        file = self._world.server.elsewhere / "server.yaml"
        file.write_text(yaml.safe_dump(self._site.server_file))
        self._site.applied = self._site.server_file["apps"][self._name].get("source")
        return self._run("apply", str(file))

    def apply_again(self) -> Action:
        """Apply the unchanged file, while git has a commit that nobody has asked for."""
        self._site.push()
        outcome = self._apply()
        yield from self._expect(outcome, self._live)
        if "Nothing to change" not in outcome.text:
            raise BrokenPromiseError("an unchanged file has changed the server")

    def apply_variable(self) -> Action:
        self._site.push()
        self._site.server_file["apps"][self._name]["env"]["SITE_BANNER"] = self._when
        yield from self._expect(self._apply(), self._live)
        variables = self._world.server.ask(self._site.machine, self._name, "credentials").json()
        if dict(variables).get("SITE_BANNER") != self._when:
            raise BrokenPromiseError("the app lacks the variable that was applied")

    # -- rollbacks

    def _targets(self) -> list[str]:
        kept = {CWD, *self._listed()} - {self._site.live}
        return [name for name in self._site.releases if name in kept]

    def _roll_back(self, target: str, *arguments: str) -> Action:
        wanted = replace(self._site.releases[target], has_rules=self._live.has_rules)
        yield from self._expect(self._run("rollback", self._name, *arguments), wanted)

    def rollback(self) -> Action:
        if self._live.replaced in set(self._targets()) - {CWD}:  # that has to be named
            yield from self._roll_back(self._live.replaced)
        else:
            yield from self.rollback_older()

    def rollback_older(self) -> Action:
        if targets := self._targets():
            target = self._choose(targets)
            yield from self._roll_back(target, target)
        else:
            yield from self.update()
