"""Redirects files: the formats that people write, and how requests are matched."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.model.http import rules
from ood.model.http.rules import Redirect
from ood.model.http.urlpath import read_target
from ood.proxy.core.rules import redirectfile
from ood.proxy.core.rules.paths import FileRedirects
from ood.proxy.core.rules.redirectfile import read_redirects

SAME = {
    "CSV": "/old,/new\n/gone,https://b.example/x,302\n",
    "a spreadsheet's": '\n"Redirect from";"Redirect to";"Code"\r\n"/old";"/new";\r\n'
    "/gone; https://b.example/x; 302",
    "status first": "status,old,new\n301,/old,/new\n302,/gone,https://b.example/x",
    "status first, no header": "301;/old;/new\ntemporary;/gone;https://b.example/x",
    "status first, in words": "301 /old /new\n302 /gone https://b.example/x",
    "status second": "from,status,to\n/old,,/new\n/gone,302,https://b.example/x",
    "a database's": "id,statusCode,new_url,old_url\n307,301,/new,/old\n8,302,https://b.example/x,/gone",
    "numbered rows": "id,old,new,note\n307,/old,/new\n308,/gone,https://b.example/x,302",
    "tabs": "source\ttarget\ttype\n/old\t/new\t301\n/gone\thttps://b.example/x\t302\n",
    "a plugin's": "source,target,regex,code\n/old,/new,0,301\n/gone,https://b.example/x,0,302",
    "whole addresses": "https://www.a.example/old,/new\n"
    "http://a.example/gone https://b.example/x 302",
    "Netlify's": "# moved\n/old    /new\n\n/gone  https://b.example/x  302!\n/old /second\n",
    "nginx's": 'map $uri $moved {\n    default "";\n    /old /new;\n'
    '    "/gone" "https://b.example/x" 302;\n}',
}


class ReadTests(SynchronousTestCase):
    def test_all_supported_formats_yield_the_same_redirects(self) -> None:
        for form, text in SAME.items():
            found, troubles = read_redirects(text)
            plain = {source: (one.to, one.status) for source, one in found.items()}
            expected = {"/old": ("/new", 301), "/gone": ("https://b.example/x", 302)}
            self.assertEqual((expected, []), (plain, troubles), form)

    def test_splat_and_apache_redirect_match_everything_below_a_path(self) -> None:
        """Netlify's splat and Apache's Redirect both match everything below a path."""
        for line in (
            "/a/* /b/:splat 302",
            "/a/*,/b/*,302",
            "Redirect /a /b",
            "redirect temp /a/ /b/",
        ):
            found, troubles = read_redirects(line)
            self.assertEqual([], troubles)
            self.assertEqual(
                [("/a/*", "/b/*", 302)], [(a, b.to, b.status) for a, b in found.items()]
            )

    def read(self, text: str) -> tuple[dict[str, tuple[str, int]], list[str]]:
        found, troubles = read_redirects(text)
        return {source: (one.to, one.status) for source, one in found.items()}, troubles

    def test_column_titles_determine_their_meaning(self) -> None:
        """Column titles determine the columns' meaning, and disabled or empty rows are skipped."""
        plugin = "source,target,regex,code,type,hits,title,status\n"
        for text, expected in (
            ("New URL;Old URL\n/neu;/alt\n", {"/alt": ("/neu", 301)}),
            ("/a,/b,301\n,,\n,,\n/c,/d,302\n", {"/a": ("/b", 301), "/c": ("/d", 302)}),
            (f"{plugin}/off/,/x/,0,301,url,0,,disabled\n/on,/x,0,302,url,7,,enabled",
             {"/on": ("/x", 302)}),
            ('"Origin","Target","Type","Format"\n"/a/","/b/","302","plain"\n"/gone","","410","plain"',
             {"/a/": ("/b/", 302), "/gone": ("", 410)}),
            ("From\tTo\tType\n/a\t/b\tTemporary redirect\n/c\t/d\t308 Permanent\n",
             {"/a": ("/b", 302), "/c": ("/d", 308)}),
        ):  # fmt: skip
            self.assertEqual(self.read(text), (expected, []), text)

    def test_unsupported_features_are_reported(self) -> None:
        """Unsupported features are reported, not silently ignored."""
        for text, words in (
            ("Old;New;Type\nold-page;new-page;301\n/a;/b;302", "line 2: old-page is not a path"),
            ("/a,d,301\n/b,/c", "add / or https://"),
            ("/a /b Country=de", "conditions can't be used: Country=de"),
            ("/a id=:id /b/:id 301", "conditions can't be used: id=:id"),
            ("/news/:year/:slug /blog/:slug 301", ":year"),
            ("map $uri $new {\n  /c $scheme://x.example/c;\n}", "variables can't be used"),
            ("source,target,regex\n/a.*,/b,1", "regular expressions"),
        ):
            _, troubles = self.read(text)
            self.assertEqual(len(troubles), 1, text)
            self.assertIn(words, troubles[0])

    def test_apache_and_nginx_syntax_keeps_its_meaning(self) -> None:
        """Apache and nginx syntax keeps its original meaning."""
        for text, expected in (
            ("Redirect 301 /old.php /index.php?page=5\nRedirect /faq /help#faq\nRedirect gone /x",
             {"/old.php": ("/index.php?page=5", 301), "/faq": ("/help#faq", 302), "/x": ("", 410)}),
            ("map $uri $new {\n  /old /new; # moved\n  /c https://x.example/c$is_args$args;\n}",
             {"/old": ("/new", 301), "/c": ("https://x.example/c", 301)}),
        ):  # fmt: skip
            self.assertEqual(self.read(text), (expected, []), text)

    def test_non_ascii_characters_are_encoded_as_browsers_do(self) -> None:
        found, _ = read_redirects("/Grüße,/größe XL")
        self.assertEqual(["/Gr%C3%BC%C3%9Fe"], list(found))
        self.assertEqual("/gr%C3%B6%C3%9Fe%20XL", found["/Gr%C3%BC%C3%9Fe"].to)
        found, _ = read_redirects("/a\u0308;https://bücher.example/;302.0")  # a Mac's spreadsheet
        wanted = {"/%C3%A4": Redirect("https://xn--bcher-kva.example/", 302)}
        self.assertEqual(wanted, found)

    def test_what_can_not_be_used(self) -> None:
        """Each bad line is reported with its number, and the other lines still apply."""
        text = "/a /b\n/* /index.html 200\n~^/x$ /y;\n/c ftp://d\n/e\n/f /f\n"
        found, troubles = read_redirects(text)
        self.assertEqual(["/a"], list(found))
        self.assertEqual(
            [f"line {number}" for number in range(2, 7)], [one[:6] for one in troubles]
        )
        self.assertEqual(({}, ["there is no redirect in it"]), read_redirects("From,To\n"))
        _, troubles = read_redirects("/a\n" * 10)
        self.assertEqual("and 5 more lines", troubles[-1])

    def test_lines_beyond_the_limit_are_reported_and_unused(self) -> None:
        self.patch(redirectfile, "REDIRECTS_FILE_LINES_MAX", 2)
        found, troubles = read_redirects("/a /b\n/c /d\n/e /f\n")
        self.assertEqual(
            (["/a", "/c"], ["only the first 2 lines are used"]), (list(found), troubles)
        )
        self.assertGreaterEqual(rules.REDIRECTS_FILE_LINES_MAX, 10_000)


class FindTests(SynchronousTestCase):
    def location(self, text: str, target: str) -> bytes | None:
        found, troubles = read_redirects(text)
        self.assertEqual([], troubles)
        path = read_target(target.encode())
        location = FileRedirects(found).find(b"a.example", b"https", path)
        return None if location is None else location[1]

    def test_longest_prefix_wins_and_an_unmatched_query_is_kept(self) -> None:
        """A matched query is dropped, any other query is kept, and the longest prefix wins."""
        text = "/p?id=7 /seven\n/p /all\n/a/* /x/:splat\n/a/b/* /y/:splat\n/a/b/c /z\n"
        for asked, expected in (
            ("/p?id=7", b"/seven"),
            ("/p?id=8", b"/all?id=8"),
            ("/p/", b"/all"),
            ("/%70", b"/all"),
            ("/a", b"/x"),
            ("/a/c/d?e", b"/x/c/d?e"),
            ("/a/b/d", b"/y/d"),
            ("/a/b/c/", b"/z"),
            ("/ab", None),
            ("/", None),
        ):
            self.assertEqual(expected, self.location(text, asked), asked)

    def test_each_line_applies_to_its_own_host(self) -> None:
        """If a file names several hosts, or a whole host, each line applies to its own host."""
        text = "Old;New\nhttps://a.example/x;/of-a\nhttps://www.b.example/x;/of-b\n/y;/all\n"
        self.assertEqual(b"/of-a", self.location(text, "/x"))
        self.assertEqual(b"/all", self.location(text, "/y"))
        blog = "http://blog.example/* https://a.example/blog/:splat 301!\n"
        self.assertIsNone(self.location(blog, "/x"))
        found = FileRedirects(read_redirects(blog)[0])
        moved = found.find(b"blog.example", b"https", read_target(b"/x/y"))
        self.assertEqual(moved, (301, b"https://a.example/blog/x/y"))

    def test_redirect_to_the_requested_url_itself_is_ignored(self) -> None:
        """A redirect to the requested URL itself is ignored, to avoid a loop."""
        text = "http://old.example/a https://a.example/a\n/b https://a.example/c\n"
        self.assertIsNone(self.location(text, "/a"))
        self.assertEqual(b"https://a.example/c", self.location(text, "/b"))
