"""URL path normalization, and protection against escaping a prefix."""

from __future__ import annotations

from urllib.parse import unquote_to_bytes

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.model.http.path_variants import RuleScope, variants_of
from ood.model.http.urlpath import parse_path, read_target

targets = st.lists(
    st.sampled_from(
        ["/", "//", "a", "admin", "ADMIN", ".", "..", "%2e", "%2E", "%2f", "%5c", "\\", "%41",
         "%25", "%252e", "?x=/../", "#", ";", "%zz", "%"]
    ),
    max_size=9,
).map(lambda parts: b"/" + "".join(parts).encode())  # fmt: skip


class ReadTargetTests(SynchronousTestCase):
    def test_equivalent_paths_are_normalized_to_the_same_form(self) -> None:
        """Paths that are equivalent under RFC 3986 are normalized to the same form."""
        for target, exact in (
            (b"/", b"/"),
            (b"/a/b", b"/a/b"),
            (b"/%61/b", b"/a/b"),
            (b"/a//b", b"/a/b"),
            (b"/a/./b/../c", b"/a/c"),
            (b"/a/%2e%2E/c", b"/c"),
            (b"/../../x", b"/x"),
            (b"/a/..", b"/"),
            (b"/a/b/..", b"/a/"),
            (b"/caf%c3%a9", b"/caf%C3%A9"),
            (b"/a%2fb", b"/a%2Fb"),
            (b"/.well-known/x", b"/.well-known/x"),
            (b"*", b"/"),
        ):
            self.assertEqual(exact, read_target(target).exact, target)

    def test_query_and_fragment_are_not_part_of_the_path(self) -> None:
        """The query and the fragment, which some parsers strip, are not part of the path."""
        for target, exact, rest in (
            (b"/a?b=/../c", b"/a", b"?b=/../c"),
            (b"/admin#/x?y", b"/admin", b"#/x?y"),
            (b"/?", b"/", b"?"),
        ):
            path = read_target(target)
            self.assertEqual((exact, rest), (path.exact, path.rest))

    def test_app_gets_the_path_with_only_dot_segments_resolved(self) -> None:
        """The app gets the path unchanged, except that dot segments are resolved."""
        for target, sent in (
            (b"/img//https://x/y.png", b"/img//https://x/y.png"),
            (b"/%61", b"/%61"),
            (b"/a/../b", b"/b"),
            (b"/a/./b", b"/a/b"),
            (b"/.env", b"/.env"),
            (b"/@scope%2fname/a;b=1", b"/@scope%2fname/a;b=1"),
            (b"//caf%C3%A9//b", b"//caf%C3%A9//b"),
        ):
            self.assertEqual(sent, read_target(target).sent)

    def test_malformed_escapes_and_hidden_dot_segments_are_rejected(self) -> None:
        """Malformed escapes, and ``..`` segments that only some parsers would see, are rejected."""
        for target in (
            b"/a/..%2fb", b"/a/%2e.%2F", b"/a%5c..%5cb", b"/a/..\\b", b"/x/%", b"/x/%4",
            b"/a/..;/b", b"/a/..%3bx/b", b"/a#/../b", b"/a/b%2fc#/..%2Fb",
            b"/a/%252e%252e/b", b"/a/.%09./b", b"/a/..%00/b", b"/a/%EF%BC%8E%EF%BC%8E/b",
        ):  # fmt: skip
            self.assertRaises(ValueError, read_target, target)

    def test_path_that_begins_with_more_than_a_plain_host_is_refused(self) -> None:
        for target in (b"//a%2f@x/admin/users#", b"//a%5c@x/a", b"/\\/x:1/a", b"//x%61dmin#"):
            self.assertRaises(ValueError, read_target, target)

    def test_file_name_after_two_slashes_is_accepted(self) -> None:
        for target in (b"//price%20list%20(2).pdf", b"//a+b,c/x"):
            self.assertFalse(self.covers("/admin", target), target)
        self.assertTrue(self.covers("/admin", b"//a%20b/admin"))

    def test_decoding_is_bounded(self) -> None:
        self.assertRaises(ValueError, read_target, b"/%" + b"25" * 5000)

    def covers(self, rule: str, target: bytes) -> bool:
        return RuleScope(parse_path(rule)).may_cover(read_target(target).readings)

    def test_rule_covers_whatever_a_server_may_take_for_its_path(self) -> None:
        for target in (
            b"/admin", b"/admin/", b"/ADMIN/x", b"//admin", b"/%61dmin", b"/./admin",
            b"/x/../admin", b"/admin%2fx", b"/admin%5cx", b"/admin?x", b"/admin%3fx", b"/admin%23",
            b"/x/%2e%2e/admin", b"/%2fadmin", b"/admin;x", b"/admin%3Bx/y", b"/;/admin",
            b"//x/admin", b"//admin/x", b"/\\x//y/admin", b"/admin\\x", b"/admin#/x",
            b"/%2561dmin", b"/ad%09min", b"/admin%00.png", b"/admin.", b"/admin%20", b"/.;/admin",
            b"/adm%C4%B1n", b"/%EF%BD%81dmin", b"/admin%A0",
        ):  # fmt: skip
            self.assertTrue(self.covers("/admin", target), target)
        for target in (b"/shop//a@x%61dmin#", b"/shop;a%2fb/admin", b"/SHOP%2FAdmin"):
            self.assertTrue(self.covers("/shop/admin", target), target)
        self.assertTrue(self.covers("/café", b"/CAFE%CC%81"))

    def test_rule_leaves_ordinary_urls_alone(self) -> None:
        for target in (
            b"/administration", b"/x/admin", b"/", b"/admin/../x", b"/x//y/admin", b"/@admin",
            b"/x?#/../admin", b"/group%2Fadmin", b"/admin%20guide.pdf", b"/admin.css", b"//x",
            b"/img/https://x/admin", b"/a;b/admin", b"/caf%E9", b"/x#/admin",
        ):  # fmt: skip
            self.assertFalse(self.covers("/admin", target), target)

    def test_rule_for_a_page_covers_its_shorter_urls(self) -> None:
        for target, covered in (
            (b"/a/", True), (b"/a/index", True), (b"/a;x", True), (b"/a/b", False),
            (b"/a/b;x", False),
        ):  # fmt: skip
            self.assertEqual(covered, self.covers("/a/index.html", target), target)

    @given(st.text("aZ0._~@:+,=-/", max_size=8))
    def test_shortcut_for_plain_paths_finds_the_same_readings(self, text: str) -> None:
        path = read_target(b"/x" + text.encode())
        self.assertEqual(variants_of(path.sent), path.readings)

    @given(targets)
    def test_no_form_of_an_accepted_path_climbs(self, target: bytes) -> None:
        """No form of an accepted path contains ``..``, and normalization is idempotent."""
        try:
            path = read_target(target)
        except ValueError:
            return
        for reading in (path.exact, unquote_to_bytes(path.sent).replace(b"\\", b"/")):
            self.assertNotIn(b"..", reading.split(b"/"))
        again = read_target(path.sent + path.rest)
        self.assertEqual((path.exact, path.sent), (again.exact, again.sent))


class ParsePathTests(SynchronousTestCase):
    def test_configured_paths_are_encoded_and_normalized(self) -> None:
        """Configured paths are percent-encoded and normalized."""
        self.assertEqual("/caf%C3%A9", parse_path("/café"))
        self.assertEqual("/a%20b", parse_path("/a b"))
        self.assertEqual("/a", parse_path("/%61"))

    def test_relative_and_ambiguous_paths_are_rejected(self) -> None:
        for text in ("", "a", "/a?b", "/a#b", "/a\\b", "/a//b", "/a/../b", "/%zz"):
            self.assertRaises(ValueError, parse_path, text)
