"""The default user of apps that don't name one."""

import os

from ood.common.userfiles import directory_owner
from ood.control.startup import start_with_document
from ood.errors import InvalidError
from ood.store.config_file import LastGoodDocument
from tests.control.test_controller import ControllerCase


class UserTests(ControllerCase):
    """A service that runs as root."""

    def setUp(self):
        super().setUp()
        self.patch(os, "geteuid", lambda: 0)
        self.owner = directory_owner(str(self.site))

    def test_app_runs_as_the_owner_of_its_directory(self):
        """An app runs as its directory's owner, initially and after ``user`` is unset."""
        self.successResultOf(self.init())
        self.assertEqual(self.app().user, self.owner)
        self.successResultOf(self.controller.configure("example.com", {"user": "root"}))
        self.successResultOf(self.controller.configure("example.com", {"user": None}))
        self.assertEqual(self.app().user, self.owner)

    def test_app_in_a_directory_of_root_gets_its_own_user(self):
        """An app in a root-owned directory gets its own user, who must be able to enter it."""
        self.data.users["example.com"] = "nobody"
        self.successResultOf(self.init(cwd="/usr", script="bin", interpreter="none"))
        self.assertEqual(self.app().user, "nobody")
        self.site.chmod(0o700)
        error = self.failureResultOf(self.init("b.example", user="new"), InvalidError).value
        self.assertIn("is closed to other users", error.message)

    def test_user_comes_and_goes_with_the_type_of_the_app(self):
        """A proxy app gets a user when it becomes a Node app, and loses it when changed back."""
        self.data.users["api"] = "nobody"
        values = {"type": "proxy", "upstreams": ["10.0.0.1:80"]}
        self.successResultOf(self.controller.init("api", values))
        self.assertIsNone(self.app("api").user)
        changes = {"type": "node", "upstreams": None, "cwd": "/usr", "script": "bin"}
        self.successResultOf(self.controller.configure("api", {**changes, "interpreter": "none"}))
        self.assertEqual(self.app("api").user, "nobody")
        changes = {**values, "script": None, "interpreter": None}
        self.successResultOf(self.controller.configure("api", changes))
        self.assertIsNone(self.app("api").user)

    def start(self, text):
        (self.directory / "config.json").write_text(text)
        store = start_with_document(self.directory, {}, lambda _: None).store
        self.assertEqual((self.directory / "config.json").read_text(), text)
        return [app.user for app in store.document.apps.values()]

    def test_apps_in_a_hand_written_config_get_users_too(self):
        """Apps in a hand-written config get users too, unless an older ood ran them as root."""
        app = '{{"port": {}, "cwd": "{}", "script": "server.js"}}'
        apps = [app.format(3001, self.site), app.format(3002, "/usr")]
        text = f'{{"apps": {{"a.example": {apps[0]}, "b.example": {apps[1]}}}}}'
        self.assertEqual(self.start(text), [self.owner, "ood-b"])
        (self.directory / "api-token").touch()
        self.assertEqual(self.start(text), [None, None])
        working = LastGoodDocument(self.directory)
        working.path.parent.mkdir(exist_ok=True)
        working.path.write_text(f'{{"apps": {{"b.example": {apps[1]}}}}}')
        self.assertEqual(self.start(text), [self.owner, None])
