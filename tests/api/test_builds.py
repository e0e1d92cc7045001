"""Builds can be listed, followed and cancelled over the API, whoever started them."""

from __future__ import annotations

import json
from pathlib import Path

from twisted.internet.defer import Deferred

from ood.api.site import Api
from ood.control.records.builds import BuildRecorder
from ood.model.deployment.release import DeployOrder, Step
from ood.model.status import AppStatus
from tests.api.support import TOKEN, ApiCase

BUILDS = "/api/v1/apps/blog.example/builds"


class BuildsTests(ApiCase):
    """A build of an app that doesn't exist yet."""

    def setUp(self) -> None:
        super().setUp()
        self.builds = BuildRecorder(Path(self.mktemp()), lambda _: False)
        self.api = Api(self.controller, TOKEN, builds=self.builds)
        self.treq = type(self.treq)(self.api.root)

        async def work(told) -> AppStatus:
            told(Step(step="installing", elapsed_ms=7))
            self.told = told
            await Deferred()
            raise AssertionError

        self.result = self.builds.record(
            "blog.example", DeployOrder(source="/srv/blog"), lambda _: None, work
        )

    def test_follower_gets_earlier_output_then_live_output(self) -> None:
        """A follower gets earlier output, then live output, then the build's final state."""
        (build,) = self.ask("GET", BUILDS).value["builds"]
        self.assertEqual(json.loads(json.dumps(self.api.extras()))["builds"], [build])
        path = f"{BUILDS}/{build['name']}"
        sent = self.send("GET", path)
        self.treq.flush()
        self.told(Step(step="installing", elapsed_ms=8, line="added 3 packages"))
        self.assertEqual(self.ask("DELETE", path).status, 204)
        self.result.addErrback(lambda _: None)
        first, second, last = map(json.loads, self.finish(sent).body.splitlines())
        self.assertEqual((first["line"], second["line"]), ("", "added 3 packages"))
        self.assertEqual(last["state"], "cancelled")
        again = self.ask("GET", path).body.splitlines()
        self.assertEqual(json.loads(again[-1]), last)

    def test_unknown_build_is_not_found(self) -> None:
        """Unknown builds and apps get 404. Without build recording, the response is 503."""
        self.assertEqual(self.ask("GET", f"{BUILDS}/1").status, 404)
        self.assertEqual(self.ask("GET", "/api/v1/apps/..%2Fx/builds").status, 404)
        self.treq = type(self.treq)(Api(self.controller, TOKEN).root)
        self.assertEqual(self.ask("GET", "/api/v1/apps/shop.example/builds").status, 503)

    def test_stopping_ends_the_responses_of_followers(self) -> None:
        """Stopping the API ends the responses of build followers."""
        (build,) = self.builds.present()
        sent = self.send("GET", f"{BUILDS}/{build.name}")
        self.treq.flush()
        self.api.stop()
        self.assertEqual(len(self.finish(sent).body.splitlines()), 1)
