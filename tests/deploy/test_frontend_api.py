"""Rewriting the API's address in the built front end of the same site."""

from __future__ import annotations

import re
import shutil
import subprocess
import zlib
from pathlib import Path

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.deploy.planning.frontend_api import ApiAddress
from ood.deploy.releases.api_url_rewrite import REWRITE
from ood.errors import FrontendWithApi

SITE = FrontendWithApi("client", "server", ("/api",), strip=True, port=5000)
CODE = 'fetch("http://localhost:5000/x"); fetch("http://localhost:50001/y")'


class ApiAddressTests(SynchronousTestCase):
    """Servers use the API's port, and browsers the site's own address."""

    def setUp(self) -> None:
        self.address = ApiAddress.read(str(ApiAddress.of(SITE, 3001)))

    def test_built_files_and_their_compressed_copies_are_rewritten(self) -> None:
        """Built files and their compressed copies are rewritten; Nitro's files keep their size."""
        node = shutil.which("node")
        if node is None:
            raise SkipTest("there is no node")
        top = Path(self.mktemp())
        own = 'fetch("/api/x"); fetch("http://localhost:50001/y")'
        wanted = {
            "build/client/a.js": own,
            ".next/server/page.html": own,
            ".next/server/a.js": CODE.replace("localhost:5000/", "127.0.0.1:3001/"),
            "src/a.js": CODE,
        }
        names = (*wanted, ".output/public/a.js", "build/client/a.js.gz")
        for name in names:
            (top / name).parent.mkdir(parents=True, exist_ok=True)
            (top / name).write_text(CODE)
        command = (node, "-e", REWRITE, self.address.pattern, self.address.url, self.address.path)
        subprocess.run(command, cwd=top, check=True)
        self.assertEqual({name: (top / name).read_text() for name in wanted}, wanted)
        packed = (top / "build/client/a.js.gz").read_bytes()
        self.assertEqual(zlib.decompress(packed, 31).decode(), own)
        padded = (top / ".output/public/a.js").read_text()
        self.assertEqual(len(padded), len(CODE))
        self.assertEqual(re.sub(r"/\.\.?(?=/)", "", padded), own)
