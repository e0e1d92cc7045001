"""Closed paths and private files of a static site, over real connections."""

from __future__ import annotations

import tempfile
from pathlib import Path
from shutil import rmtree
from typing import Any

from ood.model.document import App, Document
from ood.model.http.directories import ServedDirectory
from ood.model.http.passwords import make_hash
from ood.model.http.rules import PathRule, Route
from tests.proxy.support import ProxyTestCase
from tests.support.ports import free_port
from tests.support.sources import write_sources

PRIVATE = (
    *("config.php", "lib/db.PHP", "config.php.bak", "config.php~", "app.py", "prod.env"),
    *("backup.sql", "backup.sql.gz", "data.sqlite3", "_headers", "vercel.json", "Dockerfile"),
    *("id_rsa", "server.key", "secrets.yml", "serviceAccountKey.json", "error_log"),
)
DOWNLOADS = ("a.zip", "a.pdf", "a.csv", "a.tar.gz", "app.js", "env.js", "data.json", "install.sh")
DOWNLOADS += ("slides.key", "ca.pem", "id_rsa.pub")
USERS = {"ann": make_hash(b"secret", bytes(16))}
CLOSED = {"/members": "_headers"}


class WithheldTests(ProxyTestCase):
    def setUp(self) -> None:
        self.root = Path(tempfile.mkdtemp(prefix="ood-www-"))
        self.addCleanup(rmtree, self.root)
        pages = ("index.html", "members/index.html", "members/list.html", "membership.html")
        write_sources(self.root, dict.fromkeys((*pages, *PRIVATE, *DOWNLOADS), "text"))
        super().setUp()

    def serve(self, others: dict[str, App] | None = None, **values: Any) -> None:
        app = App(type="static", cwd=str(self.root), port=free_port(), running=True, **values)
        self.proxy.converge(Document(apps={"site": app, **(others or {})}))

    async def assert_status(self, status: int, *paths: str, host: str = "site.localhost") -> None:
        for path in paths:
            client = await self.client()
            client.send(f"HEAD /{path} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
            head = await client.until(b"\r\n\r\n")
            self.assertEqual((path, int(head.split()[1])), (path, status))

    async def test_project_directory_serves_only_downloads(self) -> None:
        (self.root / "link.txt").symlink_to("config.php")
        self.serve(fallback="index.html", hidden_files=("/members/list.html",))
        await self.assert_status(404, *PRIVATE, "config%2Ephp", "link.txt", "members/list")
        await self.assert_status(200, *DOWNLOADS)

    async def test_directory_for_publishing_hides_only_configuration_and_keys(self) -> None:
        self.serve(root="public")
        await self.assert_status(200, "backup.sql", "app.py")
        await self.assert_status(404, "_headers", "vercel.json", "id_rsa", "server.key")

    async def test_project_directory_is_filtered_under_any_path(self) -> None:
        served = {"/all": ServedDirectory("."), "/files": ServedDirectory("lib")}
        self.serve(directories=served, public_files=("/all/backup.sql",))
        await self.assert_status(404, "all/config.php", "all/prod.env")
        await self.assert_status(200, "all/a.zip", "all/backup.sql", "files/db.PHP")

    async def test_administrator_can_publish_private_files(self) -> None:
        self.serve(public_files=("/backup.sql", "/lib"))
        await self.assert_status(200, "backup.sql", "lib/db.PHP")
        await self.assert_status(404, "config.php", "backup.sql.gz")

    async def test_path_is_closed_under_every_spelling(self) -> None:
        self.serve(closed_paths=CLOSED)
        await self.assert_status(
            403,
            *("members", "members/", "members/list", "/members//list.html", "%6dembers/"),
            *("MEMBERS/", "a/../members/", "./members/", "members%2Flist.html", "members/?a"),
        )
        await self.assert_status(200, "", "membership")

    async def test_nothing_leads_into_a_closed_path(self) -> None:
        (self.root / "link").symlink_to("members")
        front = App(
            type="static",
            cwd=str(self.root),
            port=free_port(),
            running=True,
            routes={"/club": Route("site", strip=True)},
        )
        self.serve(
            {"front": front},
            closed_paths=CLOSED,
            rewrites={"/list": "/members/list.html"},
            fallback="members/index.html",
        )
        await self.assert_status(403, "list", "missing", "link/", "link/list")
        await self.assert_status(403, "club/members/", "club/link/", host="front.localhost")

    async def test_access_rule_for_the_path_takes_over(self) -> None:
        self.serve(closed_paths=CLOSED, basic_auth=USERS, basic_auth_paths=("/members",))
        await self.assert_status(401, "members/")
        self.serve(
            closed_paths=CLOSED, rules={"/members": PathRule(allow=("127.0.0.1/32", "::1/128"))}
        )
        await self.assert_status(200, "members/")

    async def test_other_rules_leave_the_path_closed(self) -> None:
        self.serve(closed_paths=CLOSED, basic_auth=USERS, basic_auth_paths=("/staff",))
        await self.assert_status(403, "members/")
        self.serve(closed_paths=CLOSED, deny=("192.0.2.1/32",), rate_limit="100/s")
        await self.assert_status(403, "members/")

    async def test_opening_covers_only_the_named_path_and_file(self) -> None:
        opened = {"/": "middleware.js"}
        self.serve(closed_paths=CLOSED | opened, open_paths=opened)
        await self.assert_status(200, "")
        await self.assert_status(403, "members/")
        await self.assert_status(404, "config.php")
        self.serve(closed_paths={"/": "_headers,middleware.js"}, open_paths=opened)
        await self.assert_status(403, "")
