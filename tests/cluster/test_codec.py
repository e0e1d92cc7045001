"""Encoding of the document for sharing between machines."""

import os
import zlib

import msgspec
from hypothesis import given
from twisted.trial.unittest import SynchronousTestCase

from ood.cluster.store.document import DocumentCodec
from ood.errors import StoreError
from ood.model.document import App, Document, Settings
from tests.model.test_merge import documents


class CodecTests(SynchronousTestCase):
    @given(documents, documents)
    def test_documents_round_trip_between_codecs(self, first: Document, second: Document) -> None:
        """Documents round-trip between codecs, whatever was decoded before."""
        one, two = DocumentCodec(), DocumentCodec()
        for document in (first, second, first):
            content = one.encode(document)
            self.assertEqual(two.decode(content), document)
            self.assertEqual(one.decode(content), document)

    def test_decoding_reuses_the_objects_of_unchanged_apps(self) -> None:
        one, two = DocumentCodec(), DocumentCodec()
        x, y = App(cwd="/srv", port=1), App(cwd="/srv", port=2, env={"A": "1"})
        known = two.decode(one.encode(Document(apps={"x": x, "y": y})))
        after = two.decode(
            one.encode(Document(apps={"x": x, "y": App(cwd="/srv", port=3), "z": y}))
        )
        self.assertIs(after.apps["x"], known.apps["x"])
        self.assertEqual((after.apps["y"].port, after.apps["z"]), (3, y))
        two.learn(Document(apps={"new": y}))
        self.assertIs(two.decode(one.encode(Document(apps={"new": y}))).apps["new"], y)
        self.assertIs(one.decode(one.encode(Document(apps={"x": x}))).apps["x"], x)

    def test_document_too_large_for_etcd_is_rejected(self) -> None:
        """A document too large for etcd is rejected with a clear error."""
        env = {f"N{one}": os.urandom(50_000).hex() for one in range(30)}
        document = Document(apps={"x": App(env=env)})
        error = self.assertRaises(StoreError, DocumentCodec().encode, document)
        self.assertIn("the configuration is too large for a cluster", error.message)

    def test_unknown_key_is_named_in_the_error(self) -> None:
        """An unknown key written by a newer ood is named in the error."""
        plain = {"schema": 1, "settings": {"novelty": 1}, "apps": {}, "services": []}
        content = zlib.compress(msgspec.json.encode(plain))
        error = self.assertRaises(StoreError, DocumentCodec().decode, content)
        self.assertIn("can't be used here: settings.novelty: unknown key", error.message)
        codec = DocumentCodec()
        document = Document(settings=Settings(acme_email="a@a.example"))
        self.assertEqual(codec.decode(codec.encode(document)), document)
