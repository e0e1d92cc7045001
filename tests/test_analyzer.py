"""The source analysis runs once, outside the service, and may fail."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from unittest import skipUnless

from msgspec.structs import replace
from twisted.internet import reactor
from twisted.trial.unittest import TestCase

from ood.common import landlock
from ood.common.clock import MonotonicClock
from ood.detect.analyzer.service import OWN_DIRECTORY_SECONDS, Analyzer
from ood.detect.request import BUILT, SOURCES, AnalysisRequest
from ood.errors import ReleaseError
from ood.model.document import App, Document
from ood.system.accounts import find_account
from ood.system.runner import Runner
from tests.deploy.test_releases import run

RELEASE = "20260102-030405-0000"


class CountingRunner(Runner):
    """Kills the first ``victims`` of its processes."""

    started = victims = 0

    async def run(self, *arguments, **options):
        def on_start(pid):
            self.started, self.pid = self.started + 1, pid
            if self.started <= self.victims:
                os.kill(pid, 9)
                os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)

        return await super().run(*arguments, on_start=on_start, **options)


class AnalyzerTests(TestCase):
    def setUp(self):
        self.apps = Path(tempfile.mkdtemp(prefix="ood-"))
        self.addCleanup(shutil.rmtree, self.apps)
        self.root = self.apps / "shop/releases" / RELEASE
        (self.root / "web").mkdir(parents=True)
        (self.root / "web/package.json").write_text('{"scripts": {"start": "node a.js"}}')
        (self.root / "web/a.js").write_text("require('http').createServer().listen(3000)")
        self.runner = CountingRunner(reactor, MonotonicClock(reactor))
        self.analyzer = Analyzer(self.runner, self.apps)

    def analyse(self):
        request = AnalysisRequest(stage=SOURCES, root=str(self.root), app="shop")
        return self.analyzer.analyse(request, find_account(None, None))

    @run
    async def test_crash_leaves_what_is_declared(self):
        self.runner.victims = 1
        facts = await self.analyse()
        self.assertEqual(facts.build.directory, "web")
        self.assertIn("killed by SIGKILL", facts.failure)

    @run
    async def test_sources_and_build_each_find_a_process_waiting(self):
        account = find_account(None, None)
        async with self.analyzer.prestart(str(self.root), account, at_once=True):
            self.assertEqual(self.runner.started, 2)
            facts = await self.analyse()
            self.assertEqual((facts.build.directory, self.runner.started), ("web", 2))
            built = AnalysisRequest(stage=BUILT, root=str(self.root), app="shop")
            await self.analyzer.analyse(built, account)
        self.assertEqual(self.runner.started, 2)

    @run
    async def test_process_that_dies_on_standby_is_replaced(self):
        self.runner.victims = 2
        async with self.analyzer.prestart(str(self.root), find_account(None, None), at_once=True):
            facts = await self.analyse()
        self.assertEqual((facts.build.directory, facts.failure), ("web", ""))

    @run
    async def test_unused_process_ends_with_its_standby(self):
        async with self.analyzer.prestart(str(self.root), find_account(None, None), at_once=True):
            pass
        self.assertRaises(ProcessLookupError, os.kill, self.runner.pid, 0)

    @run
    async def test_broken_manifest_is_named(self):
        (self.root / "package.json").write_text("{")
        with self.assertRaisesRegex(ReleaseError, r"^package\.json is not valid JSON"):
            await self.analyse()

    @run
    async def test_facts_of_a_release_outlive_the_service_but_not_its_script(self):
        app = App(release=RELEASE, directory="web", script="a.js")
        facts = await self.analyzer.of("shop", app)
        self.assertEqual(await Analyzer(self.runner, self.apps).of("shop", app), facts)
        self.assertEqual((facts.failure, self.runner.started), ("", 1))
        await self.analyzer.of("shop", replace(app, script="b.js"))
        self.assertEqual(self.runner.started, 2)

    @run
    async def test_facts_of_a_deleted_app_are_forgotten(self):
        app = App(cwd=str(self.root / "web"), script="a.js")
        facts = await self.analyzer.of("shop", app)
        self.analyzer.converge(Document(apps={"shop": app}))
        self.assertEqual(self.analyzer.latest("shop", app), facts)
        self.analyzer.converge(Document())
        self.assertIsNone(self.analyzer.latest("shop", app))

    def expire_facts(self):
        now = self.runner.clock.seconds() + OWN_DIRECTORY_SECONDS
        self.runner.clock.seconds = lambda: now

    @run
    async def test_own_directory_is_analysed_again_only_if_its_code_has_changed(self):
        app = App(cwd=str(self.root / "web"), script="a.js")
        (self.root / "web/lib").mkdir()
        (self.root / "web/lib/b.js").write_text("")
        facts = await self.analyzer.of("shop", app)
        self.expire_facts()
        self.assertEqual((await self.analyzer.of("shop", app), self.runner.started), (facts, 1))
        (self.root / "web/lib/b.js").write_text("process.env.MAIL_TOKEN")
        await self.analyzer.of("shop", app)
        self.assertEqual(self.runner.started, 2)

    @skipUnless(landlock.version(), "the kernel has no Landlock")
    def test_program_cannot_change_the_files_of_its_own_user(self):
        code = "from ood.detect.analyzer.program import restrict; restrict(); open('web/a.js', 'w')"
        done = subprocess.run(
            (sys.executable, "-c", code), cwd=self.root, capture_output=True, check=False
        )
        self.assertIn(b"PermissionError", done.stderr)
