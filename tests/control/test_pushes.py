"""Push webhooks from forges: authentication, branch matching and coalescing."""

from __future__ import annotations

import hashlib
import hmac
import json
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from msgspec.structs import replace
from twisted.internet.defer import Deferred, fail, maybeDeferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.control.pushes import BUSY_SECONDS, PushHooks
from ood.errors import ConflictError, ReleaseError, SnapshotFailedError
from ood.events.action_log import ActionLog
from ood.model.deployment.pushes import derive_push_secret
from ood.model.deployment.release import DeployOrder, PushOrder, Step
from ood.model.document import App
from ood.store.config_file import FileStore
from ood.testing.controller import MemoryController

NAME = "shop.example"
KEY = b"key"
PUSH = {"ref": "refs/heads/main", "repository": {"default_branch": "main"}}
SECRET = derive_push_secret(KEY, NAME)


def signed(body: bytes, secret: str = SECRET.secret) -> bytes:
    """Return the header fields that GitHub would send with ``body``."""
    signature = hmac.new(secret.encode(), body, hashlib.sha256).hexdigest()
    return f"Host: {NAME}\r\nX-Hub-Signature-256: sha256={signature}\r\n".encode()


def bitbucket(kind: str, name: str, **more: Any) -> dict[str, Any]:
    return {"ref": None, "push": {"changes": [{"new": {"type": kind, "name": name, **more}}]}}


class PushTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        directory = Path(self.mktemp())
        directory.mkdir()
        self.store = FileStore(directory, maybeDeferred)
        self.deployments: list[Deferred[Any]] = []
        self.orders: list[DeployOrder] = []
        self.remarks: list[str] = []
        self.failure: Exception | None = None
        remark = lambda _, text: self.remarks.append(text)  # noqa: E731
        self.hooks = PushHooks(
            self.store, self.clock, self.deploy, partial(derive_push_secret, KEY), remark
        )
        self.keep()

    def keep(self, **values: Any) -> None:
        app = App(port=3001, source="https://git.example/shop.git", **{"on_push": True, **values})
        self.successResultOf(self.store.update(lambda now: now.with_app(NAME, app)))

    def deploy(self, _: str, order: DeployOrder, __: Callable[[Step], None]) -> Deferred[Any]:
        self.orders.append(order)
        if self.failure is not None:
            return fail(self.failure)
        self.deployments.append(Deferred())
        return self.deployments[-1]

    def push(self, **message: Any) -> int:
        body = json.dumps({**PUSH, **message}).encode()
        return int(self.hooks.take(NAME, signed(body), body)[0])

    def test_push_is_repeated_after_a_network_error_but_not_after_a_failed_snapshot(self) -> None:
        hiccup = ReleaseError("unreachable")
        hiccup.is_transient = True
        for error, tries in ((hiccup, 3), (SnapshotFailedError("full"), 1)):
            self.failure, self.orders = error, []
            self.push()
            self.clock.pump([60] * 5)
            self.assertEqual(len(self.orders), tries)

    def test_webhook_for_previews_does_not_deploy_the_app(self) -> None:
        self.keep(on_push=False, preview_branches=("*",))
        self.assertEqual((self.push(), self.hooks.take(NAME, signed(b""), b"")[0]), (200, 200))
        self.assertEqual((self.orders, [*self.hooks.targets()]), ([], [NAME]))

    def test_push_from_a_renamed_repository_logs_the_remedy(self) -> None:
        self.keep(on_push=False, preview_branches=("*",))
        self.push(ref="refs/heads/cart", repository={"full_name": "ann/store"})
        [remark] = self.remarks
        self.assertRegex(remark, "ann/store.* -s source ")

    def test_only_authenticated_pushes_are_accepted(self) -> None:
        """Each forge's authentication is accepted; anything else gets 403."""
        secret, body = SECRET.secret, json.dumps({"zen": "x"}).encode()
        plain = hmac.new(secret.encode(), body, hashlib.sha256).hexdigest()
        for fields, status in (
            (signed(body), 200),
            (f"X-Gitea-Signature: {plain}\r\n".encode(), 200),
            (f"X-Gogs-Signature: {plain}\r\n".encode(), 200),
            (f"X-Hub-Signature: sha256={plain}\r\n".encode(), 200),
            (b"X-Hub-Signature: sha1=00\r\n" + signed(body), 200),
            (f"X-Hub-Signature: sha256={plain[::-1]}\r\n".encode(), 403),
            (f"x-gitlab-token: {secret}\r\n".encode(), 200),
            (signed(body, "other"), 403),
            (signed(body + b" "), 403),
            (b"X-Gitlab-Token: \r\n", 403),
            (b"X-Gitlab-Token: \xff\r\n", 403),
            (b"Host: x\r\n", 403),
        ):
            self.assertEqual(self.hooks.take(NAME, fields, body)[0], status, fields)
        self.assertEqual(self.orders, [])

    def test_webhook_path_exists_only_while_on_push_is_set(self) -> None:
        address = SECRET.address.encode()
        self.assertEqual(self.hooks.targets(), {NAME: (address,)})
        self.keep(on_push=False)
        self.assertEqual(self.hooks.targets(), {})

    def test_only_pushes_to_the_apps_ref_trigger_a_deployment(self) -> None:
        for ref, message, status in (
            (None, {}, 202),
            (None, {"ref": "refs/heads/work"}, 200),
            (None, {"ref": "refs/tags/v1"}, 200),
            (None, {"ref": 1}, 200),
            (None, {"repository": None, "project": {"default_branch": "trunk"}}, 200),
            ("work", {}, 200),
            ("work", {"ref": "refs/heads/work"}, 202),
            ("work", {"ref": "refs/heads/work", "after": "0" * 40}, 200),
            ("refs/heads/main", {}, 202),
            ("refs/heads/main", {"ref": "refs/tags/main"}, 200),
            ("prod", {"ref": "refs/tags/prod"}, 202),
            ("refs/tags/prod", {"ref": "refs/tags/prod"}, 202),
            ("prod", {"ref": "refs/tags/prod", "deleted": True}, 200),
            (None, bitbucket("branch", "main"), 202),
            (None, bitbucket("branch", "work"), 200),
            ("prod", bitbucket("annotated_tag", "prod"), 202),
            (None, {"ref": None, "push": {"changes": [{"new": None}, 1]}}, 200),
            (None, {"ref": None, "changes": [{"ref": {"id": "refs/heads/main"}}]}, 202),
            (None, {"ref": None, "changes": [{"refId": "refs/heads/main", "type": "DELETE"}]}, 200),
        ):
            self.keep(ref=ref)
            self.assertEqual(self.push(**message), status, (ref, message))

    def test_last_commit_can_ask_not_to_be_deployed(self) -> None:
        commits = [{"id": "b", "message": "Docs\n\n[CI skip]"}, {"id": "a", "message": "Fix"}]
        skipped = {"message": "Release 1.2 [skip ci]"}
        for ref, message, status in (
            (None, {"head_commit": skipped}, 200),
            (None, {"after": "b", "commits": commits}, 200),
            (None, {"after": "a", "commits": commits}, 202),
            (None, bitbucket("branch", "main", target=skipped), 200),
            ("prod", {"ref": "refs/tags/prod", "head_commit": skipped}, 202),
        ):
            self.keep(ref=ref)
            self.assertEqual(self.push(**message), status, (ref, message))

    def test_form_encoded_payloads_are_accepted(self) -> None:
        """Form-encoded payloads, GitHub's default, are accepted."""
        body = b"payload=%7B%22ref%22%3A+%22refs%2Fheads%2Fmain%22%7D"
        self.assertEqual(self.hooks.take(NAME, signed(body), body)[0], 202)

    def test_pushes_during_a_deployment_cause_exactly_one_more(self) -> None:
        for _ in range(5):
            self.assertEqual(self.push(), 202)
        self.assertEqual(len(self.deployments), 1)
        self.deployments[0].callback(None)
        self.assertEqual(len(self.deployments), 2)
        self.deployments[1].callback(None)
        self.assertEqual(self.orders, [PushOrder(if_new=True, commits=frozenset({""}))] * 2)
        self.push()
        self.assertEqual(len(self.deployments), 3)

    def test_history_has_a_line_for_each_push_that_brought_something(self) -> None:
        actions = ActionLog(Path(self.mktemp()))
        self.addCleanup(actions.stopService)
        secret = partial(derive_push_secret, KEY)
        self.hooks = PushHooks(
            self.store, self.clock, self.deploy, secret, lambda *_: None, actions=actions
        )
        controller = MemoryController()
        self.successResultOf(controller.init(NAME, {"cwd": "/srv/shop"}))
        [unchanged] = controller.status(NAME)
        for result in (unchanged, replace(unchanged, release="r2")):
            self.push()
            self.deployments[-1].callback(result)
        for failure in (ReleaseError("npm failed", ""), ConflictError("it is busy", "")):
            self.failure = failure
            self.push()
        lines = self.successResultOf(actions.newest(10))
        self.assertEqual(
            [(line.by.via, line.outcome, line.detail) for line in lines],
            [("push", "failed", "npm failed"), ("push", "done", "release r2")],
        )

    def test_push_waits_for_a_deployment_and_failures_are_logged(self) -> None:
        """A push waits for a deployment in progress, and failures go to the app's log."""
        self.failure = ConflictError("shop.example is already being deployed", "")
        self.push()
        self.failure = ReleaseError("npm failed", "look")
        self.clock.advance(BUSY_SECONDS)
        self.assertEqual(len(self.orders), 2)
        self.assertIn("npm failed", self.remarks[-1])
        self.successResultOf(self.hooks.stopService())
