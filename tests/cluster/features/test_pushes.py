"""A push that reaches the site's machine while that has no majority."""

from __future__ import annotations

import json
from functools import partial
from io import BytesIO
from types import SimpleNamespace
from typing import Any, cast

from twisted.internet.defer import Deferred

from ood.cluster.features import pushes
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.control.pushes import BUSY_SECONDS, PushHooks
from ood.errors import UnavailableError
from ood.model.deployment.pushes import derive_push_secret
from ood.model.document import App, Document
from tests.control.test_pushes import KEY, NAME, PUSH, signed
from tests.support.seen import SeenCase


class WithoutMajorityTests(SeenCase):
    def setUp(self) -> None:
        super().setUp()
        self.deployed: list[str] = []
        app = App(source="https://git.example/shop.git", on_push=True)
        store: Any = SimpleNamespace(document=Document(apps={NAME: app}))
        secret = partial(derive_push_secret, KEY)
        self.hooks = PushHooks(store, self.cluster.clock, self.deploy, secret, lambda *_: None)
        self.addCleanup(self.hooks.stopService)
        controller = SimpleNamespace(machines=SimpleNamespace(deployment_machine=lambda _: None))
        parts = SimpleNamespace(store=store, secrets=None, controller=controller, pushes=self.hooks)
        cluster = ClusterContext(self.cluster.members[0], self.cluster.shared, self.one.routes)
        self.hooks.others = self.pushes = pushes.SharedWebhooks(
            cluster, cast(FeatureDependencies, parts)
        )
        self.cluster.shared.quorum = False

    def deploy(self, app: str, *_: object) -> Deferred[Any]:
        self.deployed.append(app)
        return Deferred()

    def test_push_is_deployed_when_the_majority_is_back(self) -> None:
        body = json.dumps(PUSH).encode()
        self.hooks.take(NAME, signed(body), body)
        self.cluster.clock.advance(BUSY_SECONDS)
        self.assertEqual(self.deployed, [])
        self.cluster.shared.quorum = True
        self.cluster.clock.advance(BUSY_SECONDS)
        self.assertEqual(self.deployed, [NAME])

    def test_another_machine_is_told_to_keep_its_push(self) -> None:
        request: Any = SimpleNamespace(content=BytesIO(b'{"commits": []}'))
        self.failureResultOf(self.pushes.receive_push(request, NAME), UnavailableError)
