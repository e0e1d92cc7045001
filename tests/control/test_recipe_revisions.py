"""What a newer recipe changes in an installed app, and what it leaves alone."""

from __future__ import annotations

from pathlib import Path

import msgspec
from msgspec.structs import replace
from twisted.trial.unittest import SynchronousTestCase

from ood.control.settings.provenance import configure_for_release
from ood.deploy.nodes.requirements import required_version
from ood.errors import ConflictError
from ood.model.deployment.release import Release
from ood.model.document import BY_HAND
from ood.model.schema import changed_app
from ood.recipes.format import parse_recipe
from ood.recipes.guides import guide_page
from ood.recipes.revisions import new_recipe_advice, newer_recipe, with_newer_recipe
from ood.recipes.shipped import catalog
from tests.control.test_recipes import created

RELEASED = Path(__file__).parents[1] / "compat/released/ghost-7.yaml"
OLD, NEW = "20270101-000000-aaaa", "20270102-000000-bbbb"


def installed(**changes):
    """Return Ghost as release 52b5ec96 has set it up, with changes of its recipe's settings."""
    recipe = msgspec.to_builtins(parse_recipe("ghost", RELEASED.read_bytes()))
    recipe["settings"] = {**recipe["settings"], **changes}
    app = created(local=recipe).app
    return replace(app, release=OLD, recipe=replace(app.recipe, local=False))


def switched(app, name, recipe):
    return configure_for_release(
        "blog", app, Release(name=name, time="", source="", recipe=recipe)
    )[0]


class RevisionTests(SynchronousTestCase):
    def test_new_installation_gets_no_advice(self) -> None:
        for name in catalog():
            self.assertIsNone(newer_recipe(created(f"app:{name}", None).app), name)

    def test_own_recipe_for_the_same_package_gets_no_advice(self) -> None:
        app = installed()
        self.assertIsNone(newer_recipe(replace(app, recipe=replace(app.recipe, local=True))))

    def test_advice_shows_the_difference_and_ends_once_it_is_applied(self) -> None:
        (advice,) = new_recipe_advice("blog", installed())
        self.assertIn("node: 22 -> 24", advice.evidence)
        self.assertIn("shared: adds content/, config.production.json", advice.evidence)
        app = with_newer_recipe("blog", installed())
        self.assertEqual([*new_recipe_advice("blog", app)], [])
        self.assertRaises(ConflictError, with_newer_recipe, "blog", app)

    def test_administrators_values_stay(self) -> None:
        changes = {
            "node": "20",
            "private": None,
            "shared": ["mine/"],
            "env.logging__transports": None,
        }
        app = with_newer_recipe("blog", changed_app("blog", installed(), changes))
        self.assertEqual((app.node, app.private, app.shared[0]), ("20", False, "mine/"))
        self.assertNotIn("logging__transports", app.env)
        self.assertIsNone(newer_recipe(app))

    def test_default_that_the_administrator_has_chosen_stays(self) -> None:
        app = replace(installed(listenTimeout="1m"), origins={"listenTimeout": BY_HAND})
        self.assertEqual(with_newer_recipe("blog", app).listen_timeout, app.listen_timeout)

    def test_databases_and_paths_stay(self) -> None:
        old = installed(env={"paths__contentPath": "{data}/old", "GONE": "1"}, shared=["old/"])
        app = with_newer_recipe("blog", old)
        self.assertEqual((app.env["paths__contentPath"], app.shared[0]), ("{data}/old", "old/"))
        for name in (name for name in old.env if name.startswith("database__")):
            self.assertEqual(app.env[name], old.env[name])
        self.assertNotIn("GONE", app.env)

    def test_values_follow_the_release_in_both_directions(self) -> None:
        old = installed()
        record = newer_recipe(old)
        new = switched(old, NEW, record)
        back = switched(new, OLD, None)
        self.assertEqual((new.node, back.node, back.recipe), ("24", "22", old.recipe))
        self.assertEqual(replace(back, shared=old.shared), old)
        self.assertEqual(switched(back, NEW, record), new)

    def test_rollback_keeps_what_the_administrator_had_set_to_the_new_value(self) -> None:
        old = changed_app("blog", installed(), {"node": "24"})
        self.assertEqual(switched(switched(old, NEW, newer_recipe(old)), OLD, None).node, "24")

    def test_recipes_node_yields_to_the_packages_engines(self) -> None:
        directory = self.mktemp()
        Path(directory).mkdir()
        app = replace(created("app:ghost", None).app, cwd=directory)
        for engines, allowed, refused in (("^22.1", 22, 24), ("^22 || ^24.20", 24, 22)):
            Path(directory, "package.json").write_text(f'{{"engines": {{"node": "{engines}"}}}}')
            versions = required_version(app, None).range
            self.assertEqual([(major, 20, 0) in versions for major in (allowed, refused)], [1, 0])
        self.assertIn((26, 0, 0), required_version(replace(app, node="26"), None).range)


class GuideTests(SynchronousTestCase):
    def test_every_app_has_a_licence_and_a_whole_page(self) -> None:
        for name, recipe in catalog().items():
            self.assertTrue(recipe.license and all(msgspec.structs.astuple(recipe.guide)), name)
            self.assertNotIn("{app}", guide_page(name, recipe))
