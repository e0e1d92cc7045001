"""Host names as people type and read them."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.errors import InvalidError
from ood.model.document import App
from ood.model.schema import changed_app
from ood.model.schema.redirect_hosts import check_new_redirects
from ood.model.values.hostnames import parse_host, unicode_names


def app_with(**values: object) -> App:
    return changed_app("shop", App(cwd="/srv", port=3001), values)


class HostTests(SynchronousTestCase):
    def test_international_name_is_shown_as_it_was_typed(self) -> None:
        for name in ("bücher.example.com", "straße.example"):
            host = parse_host(name)
            self.assertEqual(unicode_names([host, "shop.example"]), {host: name})

    def test_name_that_only_looks_international_stays_as_it_is(self) -> None:
        reversing = "xn--" + "a\u202eb".encode("punycode").decode()
        self.assertEqual(unicode_names([f"{reversing}.example", "xn--0.example", "axn--b"]), {})

    def test_new_redirect_with_a_path_that_lacks_its_slash_is_refused(self) -> None:
        for redirects in ({"old2": "/new"}, {"/old": "new2"}):
            after = app_with(redirects=redirects)
            self.assertRaises(InvalidError, check_new_redirects, "shop", App(), after)

    def test_redirect_from_a_word_stays_if_it_is_a_domain_or_was_stored(self) -> None:
        stored = app_with(redirects={"wiki": "shop.example"})
        check_new_redirects("shop", stored, stored)
        own = app_with(redirects={"wiki": "shop.example"}, domains=["wiki"])
        check_new_redirects("shop", App(), own)
