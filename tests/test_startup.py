"""Which document a service starts with."""

from __future__ import annotations

import os
from pathlib import Path

from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase

from ood.control.startup import start_with_document
from ood.errors import OodError, StartupError
from ood.model.document import App, Document, Settings
from ood.store.config_file import LastGoodDocument, encode

SHOP = App(cwd="/srv/shop", script="server.js", port=3001, user="nobody")


class StartupTests(SynchronousTestCase):
    """A home with a possibly invalid document, on a machine where port 90 is taken."""

    def setUp(self) -> None:
        self.home = Path(self.mktemp())
        self.home.mkdir()
        self.path = self.home / "config.json"

    @staticmethod
    def listen(settings: Settings) -> int | None:
        if settings.http_port == 90:
            raise StartupError("port 90 is taken")
        return settings.http_port

    def start(self, text: str, overrides: dict[str, int] | None = None) -> int | None:
        """Return the port that a service with this document listens on."""
        self.path.write_text(text)
        started = start_with_document(self.home, overrides or {}, self.listen)
        self.assertEqual(self.path.read_text(), text)
        return started.listening

    def test_last_working_document_is_the_fallback(self) -> None:
        """If the document doesn't work for any reason, the last working one is used."""
        worked = Settings(http_port=81)
        LastGoodDocument(self.home).keep(Document(settings=Settings(http_port=90)), worked)
        for text in (
            "{",
            '{"settings": {"httpPort": 90}}',
            '{"settings": {"httpPort": 82, "httpsPort": 82}}',
            '{"settings": {"apiPort": 82, "httpPort": 82}}',
        ):
            self.assertEqual(self.start(text), 81)
        self.assertEqual(self.start('{"settings": {"httpPort": 83}}'), 83)

    def default_apps(self, **apps: App) -> list[str]:
        self.path.write_bytes(encode(Document(apps=apps)))
        document = start_with_document(self.home, {}, self.listen).store.document
        return [name for name, app in document.apps.items() if app.default]

    def test_only_app_of_an_earlier_release_becomes_the_default_once(self) -> None:
        LastGoodDocument(self.home).keep(Document(), Settings())
        job = App(type="worker", cwd="/srv/shop", script="mail.js", user="nobody")
        self.assertEqual(self.default_apps(shop=SHOP, mailer=job), ["shop"])
        self.assertEqual(self.default_apps(shop=SHOP), [])

    def test_one_of_two_apps_does_not_become_the_default(self) -> None:
        LastGoodDocument(self.home).keep(Document(), Settings())
        self.assertEqual(self.default_apps(shop=SHOP, blog=replace(SHOP, port=3002)), [])

    def test_first_app_of_a_new_server_does_not_become_the_default(self) -> None:
        self.default_apps()
        LastGoodDocument(self.home).keep(Document(), Settings())
        self.assertEqual(self.default_apps(shop=SHOP), [])

    def test_nothing_to_fall_back_on(self) -> None:
        """If the fallback fails too, the original error is reported."""
        self.assertRaises(OodError, self.start, "{")
        taken = Settings(http_port=90)
        LastGoodDocument(self.home).keep(Document(settings=taken), taken)
        error = self.assertRaises(OodError, self.start, "{")
        self.assertIn("{ begins here", error.message)

    def test_port_conflict_is_harmless_if_an_option_overrides_the_port(self) -> None:
        http, _ = Settings().ports(root=os.geteuid() == 0)
        text = f'{{"settings": {{"httpsPort": {http}}}}}'
        self.assertRaises(OodError, self.start, text)
        self.assertEqual(self.start(text, {"httpPort": 84}), 84)
