"""Creating an app from a source, and deploying its later releases."""

from __future__ import annotations

from typing import Any

from twisted.internet.defer import Deferred, fail

from ood.control.apps import creation
from ood.errors import (
    ConflictError,
    FrontendWithApi,
    InvalidError,
    NotFoundError,
    QuestionError,
    ReleaseError,
    WorkerError,
)
from ood.model.data.persistent_files import WrittenPaths
from ood.model.deployment.release import DeployOrder
from ood.model.document import App
from ood.model.http.rules import Route
from ood.model.status import AppStatus
from tests.control.test_controller import ControllerCase

SOURCE = "https://git.example/blog.git"


class SourceCase(ControllerCase):
    """A service that doesn't run as root by default."""

    NAME = "blog.example"
    root = False

    def setUp(self) -> None:
        super().setUp()
        self.patch(creation.os, "geteuid", lambda: 0 if self.root else 1000)
        self.releases.found = {"script": "server.js", "env": {"NODE_ENV": "production"}}
        self.notes: list[str] = []

    def note(self, step: Any) -> None:
        if step.note:
            self.notes.append(step.note)

    def bring(
        self, source: str | None = SOURCE, ref: str | None = None, **values: Any
    ) -> Deferred[AppStatus]:
        return self.controller.init_from(
            self.NAME, DeployOrder(source=source, ref=ref), values, self.note
        )

    def deploy(self, **order: Any) -> Deferred[AppStatus]:
        return self.controller.deploy(self.NAME, DeployOrder(**order), self.note)


class InitTests(SourceCase):
    """init creates the app with its first release, or nothing at all."""

    def test_new_app_is_stopped_and_has_its_source_and_script(self) -> None:
        """The new app is stopped, and has its source and the detected script."""
        status = self.successResultOf(self.bring(instances=2))
        app = self.app(self.NAME)
        self.assertEqual((app.script, app.instances, app.source), ("server.js", 2, SOURCE))
        self.assertEqual((status.state, status.release), ("stopped", app.release))
        self.assertIn("Express", self.notes)
        self.assertIn(app.release, self.data.shared)

    def test_repeating_the_same_init_changes_nothing(self) -> None:
        """Repeating the same init changes nothing; a different one is refused."""
        self.successResultOf(self.bring(instances=2))
        before = self.store.document
        self.successResultOf(self.bring(instances="2"))
        self.assertIs(self.store.document, before)
        for again, words in (
            (self.bring(instances=3), "different settings: instances"),
            (self.bring("/srv/other"), f"from {SOURCE}"),
            (self.bring(ref="v2"), f"from {SOURCE}"),
        ):
            self.assertIn(words, self.failureResultOf(again, ConflictError).value.message)

    def test_nothing_is_left(self) -> None:
        """A failed init leaves no app, user or files behind."""
        self.root = True
        self.releases.failure = ReleaseError("npm failed")
        self.failureResultOf(self.bring(), ReleaseError)
        self.releases.found = {"script": "none.js"}
        self.failureResultOf(self.bring(), InvalidError)
        self.releases.held = []
        cancelled = self.bring()
        cancelled.cancel()
        self.failureResultOf(cancelled)
        self.failureResultOf(self.bring(port="x"), InvalidError)
        self.failureResultOf(self.bring(None), InvalidError)
        self.failureResultOf(self.bring(type="proxy", upstreams=["http://a"]), InvalidError)
        self.assertEqual((self.store.document.apps, self.data.users), ({}, {}))
        self.assertFalse((self.directory / "apps" / self.NAME).exists())

    def test_port_taken_during_the_build_is_replaced_unless_explicit(self) -> None:
        """A port that another app took during the build is replaced, unless explicitly set."""
        for port in ({}, {"port": 3004}):
            self.releases.held = []
            made = self.bring(**port)
            taken = self.successResultOf(self.init("other"))["port"] if not port else 3004
            if port:
                self.successResultOf(self.controller.configure("other", port))
            held, self.releases.held = self.releases.held, None
            held[0].callback(None)
            if port:
                self.failureResultOf(made, InvalidError)
            else:
                self.successResultOf(made)
                self.assertNotEqual(self.app(self.NAME).port, taken)
                self.successResultOf(self.controller.delete(self.NAME))

    def test_app_gets_its_own_user_unless_one_is_named(self) -> None:
        """Under root the app gets its own user unless one is named; a purge removes it."""
        self.root = True
        self.successResultOf(self.bring())
        self.assertEqual(self.app(self.NAME).user, "ood-blog")
        self.successResultOf(self.controller.delete(self.NAME, purge=True))
        self.assertEqual(self.data.users, {})
        self.successResultOf(self.bring(user="www-data"))
        self.assertEqual((self.app(self.NAME).user, self.data.users), ("www-data", {}))


class PartsTests(SourceCase):
    """A front end and its API, managed as one site."""

    NAME = "shop.example"
    API = "shop-example-api"

    def setUp(self) -> None:
        super().setUp()
        self.root = True

    def bring_both(self) -> Deferred[AppStatus]:
        site = FrontendWithApi("client", "server", ("/api", "/files"), strip=False, port=5000)
        self.releases.failure = QuestionError("Which one?", "directory", (), site)
        return self.bring(env={"A": "1"}, instances=2)

    def running(self) -> list[bool]:
        return [self.app(name).running for name in (self.API, self.NAME)]

    def test_front_end_has_the_address_and_routes_to_the_api(self) -> None:
        """The front end has the site's address and routes the API's paths to the API app."""
        self.successResultOf(self.bring_both())
        api, site = self.app(self.API), self.app(self.NAME)
        self.assertEqual(site.routes, {"/api": Route(self.API), "/files": Route(self.API)})
        self.assertEqual((api.part_of, api.env["A"], api.instances), (self.NAME, "1", 1))
        self.assertEqual((site.part_of, site.env["A"], site.instances), (None, "1", 2))
        self.assertEqual(api.answers, {"directory": "server"})
        self.assertEqual(site.answers, {"directory": "client", "api": f"5000 {api.port}"})

    def fail_front_end(self) -> str:
        self.releases.found = {"script": "server.js"}
        made = self.releases.build

        def build(name: str, app: App, *others: Any, **options: Any) -> Deferred[str]:
            if name == self.NAME and self.store.document.apps:
                self.releases.failure = ReleaseError("npm failed")
            return made(name, app, *others, **options)

        self.patch(self.releases, "build", build)
        return str(self.failureResultOf(self.bring_both(), ReleaseError).value)

    def test_failed_cleanup_is_reported_for_both_apps(self) -> None:
        self.patch(self.data, "remove_user", lambda *_: fail(ConflictError("userdel failed")))
        self.assertRegex(self.fail_front_end(), f"^npm failed; .* for {self.API}: userdel failed")
        self.assertRegex(self.notes[-1], f"^warning: .* for {self.NAME}: userdel failed")

    def test_failure_keeps_what_a_deleted_api_has_left(self) -> None:
        self.successResultOf(self.bring_both())
        release = self.app(self.API).release
        self.successResultOf(self.controller.delete(self.NAME))
        self.fail_front_end()
        self.assertIn(release, [kept.name for kept in self.releases.listed(self.API, None)])

    def test_nothing_is_left(self) -> None:
        """If the front end can't be built, the API app is removed too."""
        self.fail_front_end()
        self.assertEqual((self.store.document.apps, self.data.users), ({}, {}))

    def test_commands_on_the_site_apply_to_its_api_too(self) -> None:
        """Commands on the site apply to its API too, and are undone if the site fails."""
        self.successResultOf(self.bring_both())
        self.successResultOf(self.controller.start(self.NAME))
        self.assertEqual(self.running(), [True, True])
        first = [self.app(name).release for name in (self.API, self.NAME)]
        self.successResultOf(self.deploy())
        second = [self.app(name).release for name in (self.API, self.NAME)]
        self.assertFalse({*first} & {*second})
        self.assertIn(f"{self.API}: Express", self.notes)
        self.monitor.broken.add(self.NAME)
        self.failureResultOf(self.deploy(), WorkerError)
        self.monitor.broken.clear()
        self.assertEqual([self.app(name).release for name in (self.API, self.NAME)], second)
        self.successResultOf(self.controller.rollback(self.NAME, None))
        self.assertEqual([self.app(name).release for name in (self.API, self.NAME)], first)
        self.successResultOf(self.controller.stop(self.NAME))
        self.assertEqual(self.running(), [False, False])
        self.successResultOf(self.controller.delete(self.NAME, purge=True))
        self.assertEqual((self.store.document.apps, self.data.users), ({}, {}))


class LaterTests(SourceCase):
    """Deployments of an app that has a source."""

    def setUp(self) -> None:
        super().setUp()
        self.successResultOf(self.bring(ref="main"))

    def test_deploying_without_a_source_reuses_the_stored_one(self) -> None:
        """Deploying without a source reuses the stored one and detects the settings again."""
        self.releases.file = "main.js"
        self.releases.found = {"script": "main.js"}
        self.successResultOf(self.deploy())
        app = self.app(self.NAME)
        self.assertEqual((app.script, app.env, app.ref), ("main.js", {}, "main"))
        self.assertEqual(self.controller.releases(self.NAME)[0].source, SOURCE)
        self.successResultOf(self.controller.rollback(self.NAME, None))
        self.assertEqual(self.app(self.NAME).script, "server.js")

    def test_app_from_a_source_has_no_directory_to_roll_back_to(self) -> None:
        """An app created from a source has no cwd to roll back to."""
        back = self.controller.rollback(self.NAME, "cwd")
        error = self.failureResultOf(back, NotFoundError).value
        self.assertIn("has only releases", error.message)

    def test_if_new_deploys_nothing_without_changes(self) -> None:
        before = self.store.document
        self.successResultOf(self.deploy(if_new=True))
        self.assertIs(self.store.document, before)
        self.assertIn("nothing new", self.notes[-1])

    def test_new_source_is_stored_only_once_the_deployment_succeeds(self) -> None:
        """A new source and answers are stored only once the deployment succeeds."""
        self.successResultOf(self.controller.start(self.NAME))
        self.monitor.broken.add(self.NAME)
        self.failureResultOf(self.deploy(source="/srv/new"), WorkerError)
        self.assertEqual(self.app(self.NAME).source, SOURCE)
        self.monitor.broken.clear()
        self.successResultOf(self.deploy(source="/srv/new", answers={"directory": "web"}))
        app = self.app(self.NAME)
        self.assertEqual(
            (app.source, app.ref, app.answers), ("/srv/new", None, {"directory": "web"})
        )

    def test_user_setting_overrides_later_releases_until_unset(self) -> None:
        """A user's setting overrides later releases, with a note, until it is unset."""
        self.releases.config = {"instances": 4}
        self.successResultOf(self.deploy())
        self.assertEqual(self.app(self.NAME).instances, 4)
        self.successResultOf(self.controller.configure(self.NAME, {"instances": 1}))
        self.successResultOf(self.deploy())
        self.assertEqual(self.app(self.NAME).instances, 1)
        self.assertIn(f"ood config -a {self.NAME} --unset instances", self.notes[-1])
        self.successResultOf(self.controller.configure(self.NAME, {"instances": None}))
        self.assertEqual(self.app(self.NAME).instances, 4)

    def test_written_files_are_shared_and_survive_a_rollback(self) -> None:
        """Files that the app wrote are recorded as shared, and survive a rollback too."""
        self.data.wrote = WrittenPaths(("uploads",))
        self.successResultOf(self.deploy())
        app = self.app(self.NAME)
        self.assertEqual(app.shared, ("uploads",))
        self.assertEqual(self.data.shared[str(app.release)], ("uploads",))
        self.assertIn("persistent files of blog.example: uploads", self.notes[-1])
        self.successResultOf(self.controller.rollback(self.NAME, None))
        self.assertEqual(self.data.shared[str(self.app(self.NAME).release)], ("uploads",))
