"""Serving and caching of the web page's files."""

from __future__ import annotations

import gzip
import re
from graphlib import TopologicalSorter
from pathlib import Path
from typing import Any

from treq import content
from treq.testing import RequestTraversalAgent
from twisted.web.http_headers import Headers

from ood.api.adminpage import POLICY, TYPES, Assets
from ood.common.html_report import FILES
from ood.events.bus import KINDS
from tests.api.support import BASE, Answer, ApiCase

SENT_BYTES_MAX = 240 * 1024
"""All views together, compressed: under two seconds at 1 Mbit/s."""
FIRST_BYTES_MAX = 134 * 1024
STATIC_IMPORT = r"""(?m)^(?:import|export) [^;]*?["'](\.[\w./-]+\.js)["'];"""
ANY_IMPORT = r"""["'](\.[\w./-]+\.js)["']"""
"""Also matches modules that are loaded on demand, and imports of types."""


def imports(script: Path, pattern: str) -> set[Path]:
    return {(script.parent / name).resolve() for name in re.findall(pattern, script.read_text())}


def imported(script: Path) -> set[Path]:
    """Return a script and its transitive static imports."""
    found, left = set[Path](), [script]
    while left:
        found.add(left[-1])
        left += imports(left.pop(), STATIC_IMPORT) - found
    return found


class PageFilesTests(ApiCase):
    """Files are served without authentication."""

    def get(self, path: str, method: str = "GET", **headers: str) -> Answer:
        sent: dict[str, Any] = {"Authorization": None}
        sent |= {name.replace("_", "-"): value for name, value in headers.items()}
        return self.ask(method, path, headers=sent, allow_redirects=False)

    def test_index_is_never_cached_and_allows_only_its_own_files(self) -> None:
        """The index page is never cached, and its CSP allows only its own files."""
        answer = self.get("/ui/")
        self.assertEqual(answer.status, 200)
        self.assertIn(b"<!doctype html>", answer.body)
        for name, value in (
            ("content-type", "text/html; charset=utf-8"),
            ("cache-control", "no-store"),
            ("content-security-policy", POLICY),
            ("x-content-type-options", "nosniff"),
            ("referrer-policy", "no-referrer"),
        ):
            self.assertEqual(answer.header(name), value)

    def test_html_has_no_inline_code_or_external_urls(self) -> None:
        """The HTML has no inline code or external URLs, which its CSP would block."""
        for path in FILES.rglob("*.html"):
            text = path.read_text()
            self.assertNotRegex(text, r"(?i)<style|\sstyle=|\son[a-z]+=|javascript:|https?://")
            for script in re.findall(r"(?i)<script[^>]*>", text):
                self.assertIn("src=", script)

    def test_everything_is_served(self) -> None:
        """Every file is served with its content type."""
        for path in (path for path in FILES.rglob("*") if path.is_file()):
            answer = self.get(f"/ui/{path.relative_to(FILES)}")
            self.assertEqual((answer.status, answer.body), (200, path.read_bytes()), path)
            self.assertEqual(answer.header("content-type"), TYPES[path.suffix])

    def test_file_is_compressed_only_for_clients_that_accept_gzip(self) -> None:
        agent = RequestTraversalAgent(self.api.root)  # treq would decompress it
        for accepted, encoding, decode in (
            ("br, gzip", ["gzip"], gzip.decompress),
            ("br", None, bytes),
        ):
            headers = Headers({"Accept-Encoding": [accepted]})
            sent = agent.request(b"GET", f"{BASE}/ui/page.js".encode(), headers)
            agent.flush()
            response = self.successResultOf(sent)
            self.assertEqual(response.headers.getRawHeaders("vary"), ["Accept-Encoding"])
            self.assertEqual(response.headers.getRawHeaders("content-encoding"), encoding)
            body = self.successResultOf(content(response))
            self.assertEqual(decode(body), (FILES / "page.js").read_bytes())

    def test_files_stay_within_their_size_budgets(self) -> None:
        """The compressed total and the files of the first view stay within their size budgets."""
        assets = Assets(FILES)
        names = [str(path.relative_to(FILES)) for path in FILES.rglob("*") if path.is_file()]
        found = {name: assets.find(name) for name in names}
        sent = [one.compressed or one.content for one in found.values() if one is not None]
        self.assertEqual(len(sent), len(names))
        self.assertLess(sum(map(len, sent)), SENT_BYTES_MAX)
        first = {"index.html", "page.css", "theme.js", "icon.svg", *imported(FILES / "page.js")}
        self.assertLess(sum((FILES / name).stat().st_size for name in first), FIRST_BYTES_MAX)

    def test_modules_have_no_import_cycle(self) -> None:
        graph = {path.resolve(): imports(path, ANY_IMPORT) for path in FILES.rglob("*.js")}
        TopologicalSorter(graph).prepare()

    def test_page_subscribes_to_every_event_kind(self) -> None:
        """The page subscribes to every event kind, because EventSource drops unlisted kinds."""
        listed = (FILES / "js/live.js").read_text().split("EVENT_KINDS = [")[1].split("]")[0]
        self.assertEqual(set(re.findall(r"\w+", listed)), set(KINDS))

    def test_matching_etag_gets_304(self) -> None:
        """A matching If-None-Match gets 304."""
        first = self.get("/ui/page.js")
        tag = first.header("etag") or ""
        self.assertEqual(first.header("cache-control"), "no-cache")
        again = self.get("/ui/page.js", If_None_Match=f'"x", {tag}')
        self.assertEqual((again.status, again.body), (304, b""))
        self.assertEqual(self.get("/ui/page.js", If_None_Match='W/"x"').status, 200)

    def test_only_files_of_the_page_are_served(self) -> None:
        """Path traversal fails, and only the page's own files are served."""
        for path in (
            "/ui/nothing.js",
            "/ui/..%2fpage.py",
            "/ui/../page.py",
            "/ui/%2e%2e/page.py",
            "/ui//etc/passwd",
            "/ui/js/",
            "/ui/.hidden.js",
            "/ui/page.js%00.html",
            "/ui/page.py",
        ):
            answer = self.get(path)
            self.assertIn(answer.status, (401, 404), path)

    def test_head_is_allowed_and_writing_methods_get_405(self) -> None:
        head = self.get("/ui/page.js", "HEAD")
        self.assertEqual((head.status, head.body), (200, b""))
        self.assertEqual(self.get("/ui/page.js", "POST").status, 405)
        self.assertEqual(self.get("/ui/", "DELETE").status, 405)

    def test_ways_to_the_page(self) -> None:
        """Browsers are redirected from ``/`` to the page. Other clients still get 401."""
        for path in ("/", "/ui", "/ui/login"):
            answer = self.get(path, Accept="text/html")
            self.assertEqual((answer.status, answer.header("location")), (303, "/ui/"), path)
        self.assertEqual(self.get("/").status, 401)


class AssetsTests(ApiCase):
    def test_cached_file_is_reloaded_when_it_changes(self) -> None:
        directory = Path(self.mktemp())
        directory.mkdir()
        file = directory / "a.css"
        file.write_text("a" * 1000)
        assets = Assets(directory)
        first = assets.find("a.css")
        assert first is not None
        assert first.compressed is not None
        self.assertIs(assets.find("a.css"), first)
        file.write_text("b")
        second = assets.find("a.css")
        assert second is not None
        self.assertEqual((second.content, second.compressed), (b"b", None))
        self.assertNotEqual(first.etag, second.etag)
