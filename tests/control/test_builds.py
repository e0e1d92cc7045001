"""Builds are recorded with their output, whoever started them."""

from __future__ import annotations

import json
from pathlib import Path

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.control.records.builds import BUILDS_KEPT, BuildRecorder
from ood.errors import Choice, NotFoundError, QuestionError, WorkerError
from ood.model.deployment.release import AttributedOrder, Commit, DeployOrder, PushOrder, Step
from ood.model.monitoring.actions import Actor
from ood.model.status import AppStatus

RELEASE = "20260102-030400-0000"


class BuildsTests(SynchronousTestCase):
    """One app's builds, whose outcome each test decides."""

    def setUp(self) -> None:
        self.apps: set[str] = set()
        self.place = Path(self.mktemp())
        self.clock = Clock()
        self.builds = BuildRecorder(self.place, self.apps.__contains__, self.clock)
        self.told: list[Step] = []

    def begin(self, app: str = "shop", *lines: str) -> tuple[Deferred[AppStatus], Deferred[None]]:
        """Start a build; return its result and a Deferred that ends it when fired."""
        gate: Deferred[None] = Deferred()

        async def work(told) -> AppStatus:
            for line in ("", *lines):
                told(Step(step="installing", elapsed_ms=7, line=line))
            await gate
            self.apps.add(app)
            return AppStatus(
                name=app, state="stopped", running=False, wanted=1, port=1, user="", release=RELEASE
            )

        order = DeployOrder(source="https://ann:secret@git.example/shop.git", ref="main")
        return self.builds.record(app, order, self.told.append, work), gate

    def test_duration_includes_the_silence_before_a_failure(self) -> None:
        result, gate = self.begin()
        self.clock.advance(31)
        gate.errback(WorkerError("it doesn't listen"))
        self.failureResultOf(result, WorkerError)
        self.assertEqual(self.builds.listed("shop")[0].elapsed_ms, 31_000)

    def test_output_after_the_end_of_a_build_is_dropped(self) -> None:
        reporters = []

        async def work(told) -> AppStatus:
            reporters.append(told)
            told(Step(step="installing", elapsed_ms=1))
            raise WorkerError("it failed")

        result = self.builds.record("shop", DeployOrder(), self.told.append, work)
        self.failureResultOf(result, WorkerError)
        reporters[0](Step(step="installing", elapsed_ms=2, line="late"))
        self.assertEqual([step.line for step in self.told], [""])

    def test_failed_build_keeps_its_sender_and_commit(self) -> None:
        commit = Commit(name="a" * 40, author="Bob", message="Break it")

        async def work(told) -> AppStatus:
            told(Step(step="planning", elapsed_ms=1, commit=commit))
            told(Step(step="installing", elapsed_ms=2))
            raise WorkerError("it crashed")

        for order, sender in (
            (AttributedOrder(by=Actor("page", "ann")), Actor("page", "ann")),
            (AttributedOrder(), None),
            (PushOrder(commits=frozenset()), Actor("push")),
            (DeployOrder(), Actor("ood")),
        ):
            self.failureResultOf(self.builds.record("shop", order, self.told.append, work))
            build = self.builds.listed("shop")[0]
            self.assertEqual((build.by, build.commit), (sender, commit))

    def test_late_follower_gets_the_output_from_the_start(self) -> None:
        """A late follower gets the output from the start, and sees the build end."""
        result, gate = self.begin("shop", "added 3 packages")
        (build,) = self.builds.present()
        self.assertEqual((build.state, build.step, build.ref), ("running", "installing", "main"))
        self.assertNotIn("secret", build.source)
        heard: list[bytes] = []
        before = self.builds.follow("shop", build.name, heard.append).splitlines()
        self.assertEqual([json.loads(line)["line"] for line in before], ["", "added 3 packages"])
        gate.callback(None)
        self.assertEqual(self.successResultOf(result).release, RELEASE)
        *_, last, end = heard
        self.assertEqual((json.loads(last)["state"], end), ("succeeded", b""))
        self.assertEqual(self.builds.present(), [])
        again = BuildRecorder(self.place, self.apps.__contains__)
        *_, last = again.follow("shop", build.name, heard.append).splitlines()
        self.assertEqual(json.loads(last)["release"], RELEASE)

    def test_failed_build_is_listed_until_dismissed(self) -> None:
        """The failed build of an app that was never created is listed until dismissed."""
        for error, state in (
            (WorkerError("it died", "see above", ("ENOENT",)), "failed"),
            (QuestionError("Which one?", "directory", (Choice("a", "A"),)), "question"),
        ):
            result, gate = self.begin()
            gate.errback(error)
            self.failureResultOf(result, type(error))
            (build,) = self.builds.present()
            self.assertEqual((build.state, build.reason), (state, error.message))
        first = self.builds.listed("shop")[-1]
        self.assertIn(b"ENOENT", self.builds.follow("shop", first.name, lambda _: None))
        self.builds.dismiss("shop", build.name)
        self.assertEqual((self.builds.present(), self.builds.listed("shop")), ([], [first]))

    def test_dismissing_a_running_build_cancels_it(self) -> None:
        """Dismissing a running build cancels it and keeps its record."""
        result, _ = self.begin()
        self.builds.dismiss("shop", self.builds.present()[0].name)
        self.failureResultOf(result, CancelledError)
        self.assertEqual(self.builds.present(), [])
        self.assertEqual([build.state for build in self.builds.listed("shop")], ["cancelled"])

    def test_build_interrupted_by_a_kill_is_reported_as_failed(self) -> None:
        self.begin()
        (build,) = BuildRecorder(self.place, self.apps.__contains__).listed("shop")
        self.assertEqual((build.state, build.reason), ("failed", "ood exited during the build"))

    def test_oldest_builds_are_pruned(self) -> None:
        """The oldest builds are pruned, and names can't escape the directory."""
        for _ in range(BUILDS_KEPT + 2):
            self.begin()[1].callback(None)
        self.assertEqual(len(self.builds.listed("shop")), BUILDS_KEPT)
        self.assertEqual(self.builds.listed("../shop"), [])
        with self.assertRaises(NotFoundError):
            self.builds.dismiss("shop", "../x")
