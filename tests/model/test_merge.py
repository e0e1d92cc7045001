"""The shared part of the document, and merging of concurrent changes."""

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.errors import InvalidError
from ood.model.cluster.merge import merge_documents, with_machine_settings, without_machine_settings
from ood.model.document import App, Document, Settings
from ood.model.schema import SETTINGS_KEYS, changed_app

apps = st.builds(
    App, cwd=st.just("/srv"), port=st.integers(1, 3), domains=st.sampled_from([(), ("a.example",)])
)
documents = st.builds(
    Document,
    settings=st.builds(Settings, acme_email=st.sampled_from([None, "a@a.example", "b@a.example"])),
    apps=st.dictionaries(st.sampled_from("abc"), apps),
)


class MergeTests(SynchronousTestCase):
    def test_per_machine_settings_are_not_shared(self) -> None:
        """Per-machine settings are removed from the shared part and restored on each machine."""
        own = Settings(http_port=81, api_port=2030, edges=3, acme_email="a@a.example")
        document = Document(settings=own, apps={"x": App()})
        shared = without_machine_settings(document)
        self.assertEqual(shared.settings, Settings(acme_email="a@a.example"))
        self.assertEqual(with_machine_settings(shared, own), document)
        self.assertLessEqual({"edges", "apiTls"}, {*SETTINGS_KEYS})

    @given(documents, documents, documents)
    def test_merge_applies_the_edit_and_keeps_concurrent_changes(
        self, before: Document, edited: Document, now: Document
    ) -> None:
        """A three-way merge applies the edit and keeps concurrent changes to other apps."""
        self.assertEqual(merge_documents(before, edited, before), edited)
        self.assertEqual(merge_documents(before, before, now), now)
        after = merge_documents(before, edited, now)
        for name in "abc":
            if edited.apps.get(name) == before.apps.get(name):
                self.assertEqual(after.apps.get(name), now.apps.get(name))
            elif now.apps.get(name) == before.apps.get(name):
                self.assertEqual(after.apps.get(name), edited.apps.get(name))

    def test_keys_of_one_app(self) -> None:
        """Concurrent changes to different keys of one app are both kept."""
        before = Document(apps={"x": App(port=3000)})
        edited = Document(apps={"x": App(port=3001)})
        now = Document(apps={"x": App(port=3000, instances=4), "y": App()})
        self.assertEqual(
            merge_documents(before, edited, now).apps["x"], App(port=3001, instances=4)
        )

    def test_machine_names_must_be_unique_dns_labels(self) -> None:
        """Machine names must be unique, valid DNS labels."""
        app = App(cwd="/srv", port=3000)
        after = changed_app("x", app, {"machines": "Web1,web2"})
        self.assertEqual(after.machines, ("web1", "web2"))
        for wrong in ("web 1.example", "-a", "a" * 64, ["a", "a"]):
            self.assertRaises(InvalidError, changed_app, "x", app, {"machines": wrong})
