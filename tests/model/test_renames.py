"""What a rename changes in the document, and in the names of backups."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.model.apps.former_names import Rename, stable_app_id
from ood.model.deployment.renames import with_app_renamed
from ood.model.document import App, Document, Settings
from ood.model.http.rules import Redirect, Route
from ood.model.monitoring.notify import NotifyTarget
from ood.model.settings.key import fields_where
from ood.model.values.names import APP, APPS

RENAME = Rename("a.test", "b.test")


def referring_to(name: str) -> Document:
    one = dict.fromkeys(fields_where(App, lambda key: key.kind is APP), name)
    lists = {*fields_where(App, lambda key: key.kind is APPS)} - {"former_names"}
    other = App(routes={"/api": Route(name)}, **one, **dict.fromkeys(lists, (name,)))
    settings = Settings(notify=(NotifyTarget(email="ann@example.org", apps=(name,)),))
    return Document(settings=settings, apps={"other": other})


class RenameTests(SynchronousTestCase):
    def test_every_setting_that_names_an_app_follows(self) -> None:
        after = with_app_renamed(
            referring_to("a.test").with_app("a.test", App()), RENAME, redirect=False
        )
        expected = referring_to("b.test").with_app("b.test", App(former_names=("a.test",)))
        self.assertEqual(after, expected)

    def test_redirects_lead_to_the_new_domain_without_a_loop(self) -> None:
        app = App(redirects=dict.fromkeys(("www.a.test", "b.test"), Redirect("a.test")))
        after = with_app_renamed(Document(apps={"a.test": app}), RENAME, redirect=True).app(
            "b.test"
        )
        targets = {source: redirect.to for source, redirect in after.redirects.items()}
        self.assertEqual(targets, {"www.a.test": "b.test", "a.test": "b.test"})

    def test_identities_follow_apps_that_swap_names(self) -> None:
        swap = [Rename("a", "c"), Rename("b", "a"), Rename("c", "b")]
        self.assertEqual([stable_app_id(name, swap) for name in "abcd"], ["b", "a", "c@3", "d"])

    def test_backups_of_a_deleted_namesake_stay_apart(self) -> None:
        self.assertEqual(
            [*map(RENAME.apply_to_backup, ("a.test", "b.test"))], ["b.test", "former.b.test"]
        )
