"""A setting is declared once, and its declaration is consistent."""

from typing import Annotated

import msgspec
from twisted.trial.unittest import SynchronousTestCase

from ood.model.document import App, Settings
from ood.model.settings.key import Key, declarations, fields_where, keys_where
from ood.model.values import kinds


class Extended(App, frozen=True, kw_only=True):
    new_limit: Annotated[int, Key(kinds.DURATION, "A new limit.")] = 0


class DeclarationTests(SynchronousTestCase):
    def test_new_setting_is_granted_nothing_and_needs_a_restart(self) -> None:
        self.assertIn("newLimit", keys_where(Extended, lambda key: key.needs_restart))
        self.assertIn("new_limit", fields_where(Extended, lambda key: key.needs_restart))
        self.assertNotIn("newLimit", keys_where(Extended, lambda key: key.in_project))
        self.assertNotIn("newLimit", keys_where(Extended, lambda key: key.for_proxy))

    def test_field_without_a_declaration_is_refused_by_name(self) -> None:
        class Forgetful(msgspec.Struct):
            limits: tuple[int, int] = (0, 0)

        error = self.assertRaises(TypeError, declarations, Forgetful)
        self.assertIn("Forgetful.limits", str(error))

    def test_edges_get_every_rule_that_they_must_enforce(self) -> None:
        rules = keys_where(App, lambda key: key.proxied or key.restricts_visitors or key.by_address)
        self.assertLessEqual({*rules}, {*keys_where(App, lambda key: key.for_proxy)})

    def test_edges_get_no_secrets(self) -> None:
        for kind, secrets in ((App, {"env", "args", "source"}), (Settings, {"notify", "backupTo"})):
            self.assertEqual(secrets & {*keys_where(kind, lambda key: key.for_proxy)}, set())

    def test_setting_that_needs_a_restart_of_the_service_is_per_machine(self) -> None:
        shared = keys_where(Settings, lambda key: key.needs_restart and not key.per_machine)
        self.assertEqual(shared, ())
