"""Packages that insist on /tmp work in the sandbox without a setting."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Mapping

from tests import FOR_REGISTRY
from tests.sandbox.support import PrivateTmpTestCase
from tests.support.apps import require_registry
from tests.support.ood import RunningOod

UPLOAD = """
const kept = `${__dirname}/uploads/photo`;
const options = { useTempFiles: true, tempFileDir: '/tmp/', createParentPath: true };
require('express')()
  .use(require('express-fileupload')(options))
  .post('/work', async (request, response) => {
    await request.files.photo.mv(kept);
    response.sendFile(kept);
  })
  .listen(process.env.PORT);
"""
OFFICE = r"""
const { convert } = require('libreoffice-convert');
require('http').createServer((request, response) => {
  if (request.url !== '/work') return response.end();
  const letter = Buffer.from('{\\rtf1 Dear customer}');
  convert(letter, 'pdf', undefined, (error, pdf) => response.end(pdf ?? String(error)));
}).listen(process.env.PORT);
"""


class PackageTests(PrivateTmpTestCase):
    def make_service(self, variables: Mapping[str, str]) -> RunningOod:
        require_registry()
        return super().make_service({**variables, **FOR_REGISTRY})

    def answer(self, server: str, dependencies: Mapping[str, str], *options: str) -> bytes:
        manifest = json.dumps({"dependencies": dependencies})
        site = self.deployed({"server.js": server, "package.json": manifest})
        url = f"http://127.0.0.1:{self.service.http_port}/work"
        return subprocess.check_output(
            ("curl", "-sS", "-m120", "-H", f"Host: {site.name}.localhost", *options, url)
        )

    def test_express_fileupload_saves_an_upload(self) -> None:
        packages = {"express": "5.1.0", "express-fileupload": "1.5.1"}
        self.assertEqual(self.answer(UPLOAD, packages, "-Fphoto=pixels;filename=a.png"), b"pixels")

    def test_libreoffice_makes_a_pdf(self) -> None:
        if shutil.which("soffice") is None:
            self.skipTest("LibreOffice is not installed")
        self.assertRegex(self.answer(OFFICE, {"libreoffice-convert": "1.6.0"}), b"^%PDF")
