"""Which pushes concern previews, how they are queued, and what forges are told."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from msgspec.structs import replace
from twisted.internet.defer import CancelledError, Deferred, maybeDeferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.control.previews.queue import QUEUED_MAX, SWEEP_SECONDS, PreviewQueue
from ood.control.previews.reports import LAST_POST_SECONDS, PreviewReporter
from ood.control.settings.checks import check_unreferenced
from ood.errors import ConflictError
from ood.model.apps.former_names import Rename
from ood.model.deployment.forges import (
    FAILURE,
    OVER_LIMIT,
    PENDING,
    SUCCESS,
    status_body,
    status_url,
)
from ood.model.deployment.previews import BranchEvent, branch_events, preview_name, previews_of
from ood.model.deployment.pushes import GITEA, GITHUB, GITLAB, read_push
from ood.model.deployment.renames import with_app_renamed
from ood.model.document import App, Document
from ood.model.values.names import parse_app_name
from ood.net.httpsclient import escape_url
from ood.store.config_file import FileStore

SHOP = App(port=3001, source="git@github.com:Ann/shop.git", preview_branches=("*",))
PREVIEW = App(port=3002, source=SHOP.source, preview_of="shop", preview_branch="cart")
SHA = "a" * 40
REPOSITORY = {"default_branch": "main", "full_name": "ann/shop"}


def events(app: App = SHOP, header: str = "X-GitHub-Event: push", **more: Any) -> list[BranchEvent]:
    body = json.dumps({"ref": "refs/heads/cart", "after": SHA, "repository": REPOSITORY, **more})
    return [*branch_events(app, read_push(body.encode(), f"{header}\r\n".encode()))]


class InterruptionTests(SynchronousTestCase):
    def test_interruption_is_posted_without_waiting_long_for_the_forge(self) -> None:
        states: list[str] = []

        async def call(_url: str, body: bytes, _headers: object) -> None:
            states.append(json.loads(body)["state"])
            if states[1:]:
                await Deferred()

        async def deploy() -> None:
            async with reporter.pending("shop", BranchEvent("cart", SHA, GITHUB)):
                await Deferred()

        document = Document().with_app("shop", replace(SHOP, forge_token="t" * 8))
        parts: Any = SimpleNamespace(document=document, call=call, clear=lambda *_: None)
        reporter = PreviewReporter(parts, clock := Clock(), parts, parts, lambda *_: None, parts)
        work = Deferred.fromCoroutine(deploy())
        work.cancel()
        self.assertNoResult(work)
        clock.advance(LAST_POST_SECONDS)
        self.failureResultOf(work, CancelledError)
        self.assertEqual(states, ["pending", "error"])


class BranchTests(SynchronousTestCase):
    def test_push_names_branch_commit_and_forge(self) -> None:
        for header, forge in (
            ("X-GitHub-Event: push", GITHUB),
            ("X-Gitlab-Event: Push Hook", GITLAB),
            ("X-GitHub-Event: push\r\nX-Forgejo-Event: push", GITEA),
        ):
            self.assertEqual(events(header=header), [BranchEvent("cart", SHA, forge)])

    def test_only_other_matching_branches_count(self) -> None:
        for ref in ("heads/main", "tags/v1", "pull/1/head", "heads/a\nb", "heads/" + "a" * 300):
            self.assertEqual(events(replace(SHOP, ref=SHA), ref=f"refs/{ref}"), [], ref)
        self.assertEqual(events(replace(SHOP, ref="cart")), [])
        self.assertEqual(events(replace(SHOP, preview_branches=("fix/*",))), [])
        self.assertEqual(events(head_commit={"message": "[skip ci]"}), [])

    def test_fork_neither_deploys_nor_deletes(self) -> None:
        fork = {**REPOSITORY, "full_name": "nn/shop"}
        self.assertEqual([*events(repository=fork), *events(repository=fork, deleted=True)], [])

    def test_deletion_is_read_in_each_format(self) -> None:
        for found in (
            events(deleted=True),
            events(after="0" * 40),
            events(header="X-Gitea-Event: delete", ref="cart", ref_type="branch"),
            events(header="X-Forgejo-Event: delete", ref_type="branch", after=None),
            events(ref=None, push={"changes": [{"old": {"type": "branch", "name": "cart"}}]}),
            events(ref=None, changes=[{"type": "DELETE", "refId": "refs/heads/cart"}]),
        ):
            self.assertEqual(found, [BranchEvent("cart", deleted=True)])
        for event, kind in (("create", "branch"), ("delete", "tag")):
            self.assertEqual(events(SHOP, f"X-Gitea-Event: {event}", ref="cart", ref_type=kind), [])

    def test_any_branch_gets_one_valid_label(self) -> None:
        for branch in ("日本語", "-/-", "a/" * 200, "xn--a", "../V1.2_x", "İ"):
            name = preview_name("shop.example", SHOP, branch)
            self.assertEqual((parse_app_name(name), name.count(".")), (name, 2))

    def test_app_is_in_use_while_previews_of_another_are_cloned_from_it(self) -> None:
        shop = replace(SHOP, preview_from="staging")
        document = Document(apps={"shop": shop})
        error = self.assertRaises(ConflictError, check_unreferenced, document, "staging")
        self.assertIn("ood preview disable shop", error.hint)
        check_unreferenced(document.with_app("shop", replace(shop, preview_branches=())), "staging")
        check_unreferenced(Document(apps={"staging": shop}), "staging")

    def test_previews_stay_with_a_renamed_app(self) -> None:
        document = Document(apps={"shop": SHOP, "cart-1": PREVIEW})
        document = with_app_renamed(document, Rename("shop", "store"), redirect=False)
        self.assertEqual(previews_of(document, "store"), {"cart": "cart-1"})


class StatusTests(SynchronousTestCase):
    def test_url_is_that_of_each_documented_api(self) -> None:
        for forge, source, home, expected in (
            (GITHUB, "git@github.com:a/b.git", None, "api.github.com/repos/a/b"),
            (GITHUB, "https://me:secret@git.test/a/b", None, "git.test/api/v3/repos/a/b"),
            (GITLAB, "ssh://git@git.test:22/a/b/c.git", None, "git.test/api/v4/projects/a%2Fb%2Fc"),
            (GITEA, "https://x.test/git/a/b", "https://x.test/git/", "x.test/git/api/v1/repos/a/b"),
        ):
            url = status_url(App(source=source, forge_url=home), forge, SHA)
            self.assertEqual(escape_url(url), f"https://{expected}/statuses/{SHA}")

    def test_gitlab_pipeline_is_not_blocked_by_a_limit_or_an_unfinished_build(self) -> None:
        for state, posted in ((PENDING, "pending"), (OVER_LIMIT, "error")):
            self.assertEqual(status_body(GITLAB, "shop", "cart", state, ""), {})
            self.assertEqual(status_body(GITHUB, "shop", "cart", state, "")["state"], posted)

    def test_message_cannot_choose_the_path(self) -> None:
        self.assertEqual(status_url(SHOP, GITHUB, "../hooks"), "")

    def test_body_has_the_documented_keys_and_states(self) -> None:
        body = status_body(GITHUB, "shop", "cart", SUCCESS, "https://cart.test")
        self.assertEqual({*body}, {"state", "context", "description", "target_url"})
        body = status_body(GITLAB, "shop", "cart", FAILURE, "")
        self.assertEqual((body["state"], body["ref"]), ("failed", "cart"))


class QueueTests(SynchronousTestCase):
    def setUp(self) -> None:
        directory = Path(self.mktemp())
        directory.mkdir()
        self.clock, self.store = Clock(), FileStore(directory, maybeDeferred)
        self.done: list[object] = []
        self.queue = PreviewQueue(self.store, self.clock, self)
        self.queue.startService()
        self.addCleanup(lambda: self.successResultOf(self.queue.stopService()))

    async def handle(self, name: str, event: BranchEvent, *, here: bool) -> None:
        self.done.append(event)
        self.step: Deferred[None] = Deferred()
        await self.step

    async def sweep(self, name: str) -> None:
        self.done.append(name)

    def test_only_the_last_event_of_a_branch_follows_the_running_one(self) -> None:
        sent = [BranchEvent("a", "1"), BranchEvent("a", "2"), BranchEvent("a", deleted=True)]
        for event in sent:
            self.queue.add("shop", event)
            self.clock.advance(0)
        self.step.callback(None)
        self.assertEqual(self.done, [sent[0], sent[2]])

    def test_each_app_has_a_bounded_queue(self) -> None:
        added = [self.queue.add("shop", BranchEvent(str(n))) for n in range(QUEUED_MAX + 1)]
        self.assertEqual(added.index(False), QUEUED_MAX)
        self.assertTrue(self.queue.add("blog", BranchEvent("a")))

    def test_previews_are_swept_regularly_and_when_their_app_is_deleted(self) -> None:
        self.successResultOf(
            self.store.update(lambda now: now.with_app("shop", SHOP).with_app("cart", PREVIEW))
        )
        self.clock.pump([0, SWEEP_SECONDS])
        self.successResultOf(self.store.update(lambda now: now.without_app("shop")))
        self.clock.advance(0)
        self.assertEqual(self.done, ["shop"] * 3)
