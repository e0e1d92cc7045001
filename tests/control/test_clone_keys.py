"""Which signing keys a clone gets of its own."""

from __future__ import annotations

from collections.abc import Mapping

from twisted.trial.unittest import SynchronousTestCase

from ood.control.clones.signing_keys import AppKeys, keys_for_clones, recipe_keys
from ood.model.apps.recipes import AppliedRecipe
from ood.model.document import App
from ood.recipes.shipped import catalog
from tests.detect.test_variables import JWT, analysed

KEY = "const key = process.env.JWT_SECRET || 'dev';"
SIGNS, VERIFIES = KEY + "jwt.sign(user, key);", KEY + "jwt.verify(token, key);"
LIVE = {"JWT_SECRET": "k3Jd8sLq0Zr5Vb7Nw2Xy"}


def app(code: str, env: Mapping[str, str] = LIVE, **of_clone: str) -> AppKeys:
    return AppKeys(keys=analysed(JWT + code, None).signing_keys, env=env, of_clone=of_clone)


class CloneKeyTests(SynchronousTestCase):
    def test_key_is_replaced_whether_it_is_set_or_a_fallback(self) -> None:
        for env in ({**LIVE, "STRIPE_KEY": "live", "VAULT": LIVE["JWT_SECRET"]}, {}):
            [(name, value)] = keys_for_clones({"shop": app(SIGNS, env)})["shop"].items()
            self.assertEqual((name, len(value)), ("JWT_SECRET", 64))

    def test_components_with_a_common_key_get_a_common_new_one(self) -> None:
        apps = {"api": app(SIGNS), "chat": app(VERIFIES), "web": app("")}
        keys = keys_for_clones({**apps, "admin": app(SIGNS, {"JWT_SECRET": "another"})})
        self.assertEqual([keys[name] for name in apps], [keys["api"]] * 3)
        self.assertNotIn(keys["api"], (LIVE, {}, keys["admin"]))

    def test_key_stays_if_data_needs_it_or_no_random_one_can_work(self) -> None:
        for apps in (
            {"api": app(SIGNS), "vault": app(SIGNS + "new Cryptr(key)")},
            {"api": app(VERIFIES)},
            {"api": app(SIGNS, {"JWT_SECRET": "-----BEGIN PRIVATE KEY-----"})},
            {"api": app(SIGNS + "jwt.verify(token, 'dev')")},
        ):
            self.assertEqual(keys_for_clones(apps)["api"], {})

    def test_refresh_keeps_a_clones_own_key_and_replaces_the_originals(self) -> None:
        keys = keys_for_clones({"api": app(SIGNS, JWT_SECRET="own"), "chat": app(VERIFIES, **LIVE)})
        self.assertEqual([*keys.values()], [{"JWT_SECRET": "own"}] * 2)


class RecipeKeyTests(SynchronousTestCase):
    def replaced(self, app: App) -> set[str]:
        keys = AppKeys(keys=[*recipe_keys(app)], env=app.env)
        return {*keys_for_clones({"app": keys})["app"]}

    def test_secrets_of_the_catalog_are_replaced_whoever_has_set_them(self) -> None:
        for recipe in catalog().values():
            env = {name: f"live {name}" for name in (*recipe.secrets, "STRIPE_KEY")}
            app = App(source=f"npm:{recipe.package}", env=env)
            self.assertEqual(self.replaced(app), {*recipe.secrets})

    def test_secret_of_a_local_recipe_stays_if_it_protects_data(self) -> None:
        names = ("SECRET", "LICENCE_TOKEN", "ENCRYPTION_KEY", "DB_ENC_KEY", "API_TOKEN_SALT")
        record = AppliedRecipe(title="Notes", secrets=names, local=True)
        app = App(source="npm:notes", recipe=record, env={name: name for name in names})
        self.assertEqual(self.replaced(app), {"SECRET", "LICENCE_TOKEN"})

    def test_unset_secret_is_only_set_in_place_of_a_file_that_ood_has_written(self) -> None:
        self.assertEqual(self.replaced(App(source="npm:directus")), {"SECRET"})
        self.assertEqual(self.replaced(App(source="npm:code-server")), set())
