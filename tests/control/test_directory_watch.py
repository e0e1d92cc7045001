"""An app in its own directory gets the restrictions that are added there while it runs."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.control.databases.open_steps import OpenSteps
from ood.control.deploying.directory_reader import DirectoryReader
from ood.control.deploying.directory_watch import PAUSE_SECONDS, SETTLE_SECONDS, DirectoryWatch
from ood.control.machines import Machines
from ood.errors import InvalidError, OodError
from ood.model.document import App
from ood.model.http.private_files import Withheld
from ood.store.config_file import FileStore
from ood.testing.releases import MemoryReleases
from tests.control.test_rule_edits import OFFICE, USERS
from tests.procmon.test_watchedtree import Readers
from tests.support.control import make_dependencies
from tests.support.sources import write_sources

STAFF = {"/staff": "staff/.htaccess"}
NEWS = {"/news": "news/.htaccess"}


class WatchCase(SynchronousTestCase):
    def setUp(self) -> None:
        home, self.clock, self.reactor = Path(self.mktemp()).absolute(), Clock(), Readers()
        self.site = home / "site"
        (self.site / "staff").mkdir(parents=True)
        self.store, self.releases = FileStore(home, maybeDeferred), MemoryReleases(home)
        deps = make_dependencies(home, self.store, clock=self.clock, releases=self.releases)
        self.steps = OpenSteps(deps, Machines(deps))
        self.reader = DirectoryReader(deps, Machines(deps), self.steps)
        watch = DirectoryWatch(deps, self.reader, self.reactor)
        watch.startService()
        self.addCleanup(watch.stopService)

    def add(self, name: str = "club", **settings: Any) -> None:
        port = 3001 + len(self.store.document.apps)
        app = App(**{"cwd": str(self.site), "port": port, "running": True, **settings})
        self.successResultOf(self.store.update(lambda document: document.with_app(name, app)))
        self.write({})

    def write(self, files: dict[str, Any]) -> None:
        write_sources(self.site, files)
        self.reactor.pump()
        self.clock.pump([0, SETTLE_SECONDS, SETTLE_SECONDS])

    @property
    def app(self) -> App:
        return self.store.document.app("club")


class OtherHostsTests(WatchCase):
    def closed_later(self, before: dict[str, str] | None, in_files: dict[str, str]) -> object:
        self.add(type="static", closed_paths=before)
        self.releases.in_files = Withheld(in_files)
        self.write({"staff/.htaccess": ""})
        return self.app.closed_paths

    def test_new_restriction_closes_its_path_at_once(self) -> None:
        self.assertEqual(self.closed_later({}, STAFF), STAFF)

    def test_missing_file_opens_nothing(self) -> None:
        self.assertEqual(self.closed_later(STAFF, NEWS), STAFF | NEWS)

    def test_site_of_an_earlier_ood_is_left_to_its_administrator(self) -> None:
        self.assertIsNone(self.closed_later(None, STAFF))

    def test_change_that_the_kernel_does_not_report_is_found_later(self) -> None:
        self.add(type="static", closed_paths={})
        self.releases.in_files = Withheld(STAFF)
        self.clock.advance(PAUSE_SECONDS)
        self.assertEqual(self.app.closed_paths, STAFF)

    def test_directory_stays_watched_when_another_site_in_it_is_deleted(self) -> None:
        self.add("twin", type="static", closed_paths={})
        self.add(type="static", closed_paths={})
        self.successResultOf(self.store.update(lambda document: document.without_app("twin")))
        self.releases.in_files = Withheld(STAFF)
        self.write({"staff/.htaccess": ""})
        self.assertEqual((self.app.closed_paths, len(self.reactor.readers)), (STAFF, 1))


class OwnRulesTests(WatchCase):
    def setUp(self) -> None:
        super().setUp()
        self.add(script="server.js")

    def declare(self, **settings: Any) -> None:
        self.write({"ood.json": json.dumps(settings)})

    def restart(self) -> Deferred[None]:
        return Deferred.fromCoroutine(self.reader.before_start("club"))

    def test_new_rule_applies_at_once_and_no_other_setting_is_read(self) -> None:
        self.declare(rules={"/admin": {"allow": [OFFICE]}}, instances=3, killTimeout="soon")
        self.assertEqual((self.app.rules["/admin"].allow, self.app.instances), ((OFFICE,), 1))
        self.successResultOf(self.restart())

    def test_looser_rule_waits_for_consent_while_a_stricter_one_applies(self) -> None:
        self.declare(allow=[OFFICE])
        self.declare(allow=["0.0.0.0/0"], rules={"/admin": {"deny": ["all"]}})
        self.assertEqual((self.app.allow, [*self.app.rules]), ((OFFICE,), ["/admin"]))
        self.assertIn("is now open", str(self.failureResultOf(self.restart(), OodError).value))

    def test_rules_outlast_their_file(self) -> None:
        self.declare(allow=[OFFICE])
        (self.site / "ood.json").unlink()
        self.write({})
        self.successResultOf(self.restart())
        self.assertEqual(self.app.allow, (OFFICE,))

    def test_user_who_is_removed_from_the_file_is_locked_out(self) -> None:
        hashed = next(iter(USERS.values()))
        self.declare(basicAuth={"ann": hashed, "bob": hashed})
        self.declare(basicAuth={"ann": hashed})
        self.assertEqual([*self.app.basic_auth], ["ann"])

    def test_invalid_file_is_a_step_and_stops_a_restart(self) -> None:
        self.declare(alow=[OFFICE])
        [step] = self.steps.of("club")
        self.assertIn("ood.json, line 1: alow", step.cause)
        self.failureResultOf(self.restart(), InvalidError)
        self.declare(allow=[OFFICE])
        self.assertEqual([*self.steps.of("club")], [])
