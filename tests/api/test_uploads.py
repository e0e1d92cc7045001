"""Uploads from the web page: chunks, limits and expiry."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path
from shutil import rmtree

from treq.testing import StubTreq
from twisted.internet.task import Clock

from ood.api import uploads
from ood.api.site import Api, WebInterfaceFiles
from ood.api.types import UPLOAD_BYTES_MAX
from ood.api.uploads import KEPT_SECONDS, UPLOADS_MAX
from ood.certs.errors import CertificateError
from ood.testing.certificate_admin import MemoryCertificateAdmin
from tests.api.support import TOKEN, Answer, ApiCase


class UploadTests(ApiCase):
    """An API with an upload directory."""

    def setUp(self) -> None:
        super().setUp()
        self.directory = Path(tempfile.mkdtemp(prefix="ood-uploads-"))
        self.addCleanup(rmtree, self.directory)
        self.clock = Clock()
        self.place = self.directory / "uploads"
        (self.place / "of-another-run").mkdir(parents=True)
        self.api = Api(
            self.controller, TOKEN, page=WebInterfaceFiles(uploads=self.place), clock=self.clock
        )
        self.treq = StubTreq(self.api.root)

    def begin(self, name: str = "site.zip", size: int = 6) -> Answer:
        return self.ask("POST", "/api/v1/uploads", json={"name": name, "size": size})

    def piece(self, upload: str, offset: int, data: bytes) -> Answer:
        headers = {"Content-Type": "application/octet-stream"}
        path = f"/api/v1/uploads/{upload}?offset={offset}"
        return self.ask("PUT", path, headers=headers, data=data)

    def test_chunks_are_assembled_into_a_private_file(self) -> None:
        """Chunks are assembled into a file that only its owner can read."""
        made = self.begin("Meine Seite (1).zip").value
        self.assertEqual(self.piece(made["upload"], 0, b"abc").value, {"received": 3})
        self.assertEqual(self.piece(made["upload"], 3, b"def").value, {"received": 6})
        path = Path(made["path"])
        self.assertEqual((path.name, path.read_bytes()), ("Meine Seite (1).zip", b"abcdef"))
        self.assertEqual(path.stat().st_mode & 0o777, 0o600)
        self.assertEqual([one.name for one in self.place.iterdir()], [made["upload"]])
        self.api.stop()
        self.assertFalse(self.place.exists())

    def test_uploaded_certificate_is_kept_until_removed_or_replaced(self) -> None:
        """An uploaded certificate is kept until removed or replaced. A rejected one is deleted."""
        admin, kept = MemoryCertificateAdmin(), self.directory / "kept"
        page = WebInterfaceFiles(uploads=self.place, certificates=kept)
        self.api = Api(self.controller, TOKEN, certificates=admin, page=page)
        self.treq = StubTreq(self.api.root)
        path = "/api/v1/certificates"
        for failure in (None, CertificateError("it is no certificate")):
            sent = self.begin("site.pem", 1).value["path"]
            admin.failure = failure
            answer = self.ask("POST", path, json={"cert": sent, "key": sent})
            self.assertEqual(answer.status, 201 if failure is None else 400)
            self.assertEqual(len(list(kept.glob("*/site.pem"))), 1)
        admin.failure = None
        (file, _) = self.ask("GET", path).value["certificates"][0]["files"]
        self.assertTrue(Path(file).is_relative_to(kept))
        key = self.begin("site.key", 1).value["path"]
        self.assertEqual(self.ask("POST", path, json={"cert": file, "key": key}).status, 201)
        self.assertEqual(len(list(kept.iterdir())), 2)
        sent = self.begin("site.pem", 1).value["path"]
        self.assertEqual(self.ask("POST", path, json={"cert": sent, "key": sent}).status, 201)
        (left,) = kept.glob("*/*")
        self.assertEqual((left.name, Path(file).exists()), ("site.pem", False))
        self.assertEqual(self.ask("DELETE", f"{path}/site").status, 204)
        self.assertEqual(list(kept.iterdir()), [])

    def test_wrong_chunks_are_rejected_and_change_nothing(self) -> None:
        """Repeated, out-of-order and oversized chunks are rejected and change nothing."""
        made = self.begin().value
        self.piece(made["upload"], 0, b"abc")
        for offset, data in ((0, b"abc"), (4, b"f"), (3, b"defg")):
            answer = self.piece(made["upload"], offset, data)
            self.assertEqual(answer.status, 400, offset)
            self.assertEqual(answer.error["faults"][0]["allowed"], "3, of 6")
        self.assertEqual(Path(made["path"]).read_bytes(), b"abc")
        self.assertEqual(self.piece("0" * 24, 0, b"a").status, 404)

    def test_unsafe_names_and_sizes_out_of_range_are_rejected(self) -> None:
        for name, size in (
            ("../x", 1),
            ("..", 1),
            ("", 1),
            ("a\nb", 1),
            ("a", 0),
            ("a", UPLOAD_BYTES_MAX + 1),
        ):
            self.assertEqual(self.begin(name, size).status, 400, name)
        self.assertFalse(self.place.exists())

    def test_uploads_are_limited_in_number_and_age(self) -> None:
        """Beyond ``UPLOADS_MAX`` the oldest upload is deleted. Unused ones expire after an hour."""
        files = [Path(self.begin().value["path"])]
        for _ in range(UPLOADS_MAX):
            self.clock.advance(1)
            files.append(Path(self.begin().value["path"]))
        self.assertEqual([file.exists() for file in files], [False] + [True] * UPLOADS_MAX)
        self.clock.advance(KEPT_SECONDS + 1)
        self.begin()
        self.assertEqual(len(list(self.place.iterdir())), 1)

    def test_file_system_error_gets_503(self) -> None:
        self.place.write_text("in the way")
        answer = self.begin()
        self.assertEqual((answer.status, answer.error["code"]), (503, "unavailable"))

    def test_upload_can_be_removed(self) -> None:
        made = self.begin().value
        self.assertEqual(self.ask("DELETE", f"/api/v1/uploads/{made['upload']}").status, 204)
        self.assertFalse(Path(made["path"]).exists())

    def test_large_upload_needs_room_and_can_pass_a_gigabyte(self) -> None:
        self.patch(uploads, "unreserved_bytes", lambda _: 3 << 29)
        self.assertIn("disk space", self.begin(size=2 << 30).error["message"])
        made = self.begin(size=3 << 29).value
        os.truncate(made["path"], 1 << 30)
        self.assertEqual(self.piece(made["upload"], 1 << 30, b"a").status, 200)
