"""Which secrets count as ood's own, and the webhook's new one."""

from __future__ import annotations

from base64 import b64decode, b64encode
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.control.settings.generated_secrets import generated_variables
from ood.model.apps.variables import ACTIONS_KEY
from ood.model.document import FOUND, App
from ood.model.secret_values import new_secret_value
from ood.snapshots.app_secrets import AppSecrets


class SecretTests(SynchronousTestCase):
    def test_key_of_next_js_is_renewed_unless_a_user_has_set_it(self) -> None:
        first, renewed = {ACTIONS_KEY: b64encode(bytes(32)).decode()}, new_secret_value(ACTIONS_KEY)
        self.assertEqual(generated_variables(App(env=first)), [])
        generated = App(env=first, origins={f"env.{ACTIONS_KEY}": FOUND})
        for app in (generated, App(env={ACTIONS_KEY: renewed})):
            self.assertEqual(generated_variables(app), [ACTIONS_KEY])
        self.assertEqual(len(b64decode(renewed, validate=True)), 32)

    def test_webhook_keeps_its_address_and_gets_a_lasting_new_secret(self) -> None:
        directory = Path(self.mktemp())
        files = AppSecrets(directory, b"key")
        before, other = files.webhook_secret("shop"), files.webhook_secret("blog")
        files.begin_rotation("shop")
        files.rotate_webhook_secret("shop")
        after = AppSecrets(directory, b"key").webhook_secret("shop")
        self.assertEqual((after.address, files.webhook_secret("blog")), (before.address, other))
        self.assertNotEqual(after.secret, before.secret)

    def test_restore_does_not_revive_a_rotated_webhook_secret(self) -> None:
        files, saved = AppSecrets(Path(self.mktemp()), b"key"), Path(self.mktemp())
        app, stolen = App(on_push=True), files.webhook_secret("shop")
        saved.mkdir()
        files.save("shop", app, saved)
        files.begin_rotation("shop")
        files.rotate_webhook_secret("shop")
        rotated = files.webhook_secret("shop")
        self.assertEqual([*files.restore("shop", app, saved)], [])
        self.assertEqual(files.webhook_secret("shop"), rotated)
        files.forget("shop")
        self.assertIn("new secret", next(files.restore("shop", app, saved)))
        self.assertNotEqual(files.webhook_secret("shop").secret, stolen.secret)
