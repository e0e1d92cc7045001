"""Certificate routes."""

from __future__ import annotations

from zope.interface.verify import verifyObject

from ood.api.openapi import openapi_document
from ood.api.site import Api
from ood.certs.errors import CertificateError
from ood.interfaces import ICertificateAdmin
from tests.api.support import TOKEN, ApiCase, StubTreq

PATH = "/api/v1/certificates"


class CertificateTests(ApiCase):
    def test_certificates_are_listed_without_keys(self) -> None:
        """Certificates are listed with the properties in the OpenAPI schema and without keys."""
        self.assertEqual(self.ask("GET", PATH).value, {"certificates": []})
        self.certificate_admin.put("shop.example", apps=("shop.example",))
        (one,) = self.ask("GET", PATH).value["certificates"]
        schema = openapi_document()["components"]["schemas"]["CertificateStatus"]
        self.assertEqual(set(one), set(schema["properties"]))
        self.assertFalse([name for name in schema["properties"] if "key" in name.lower()])
        self.assertEqual(self.ask("GET", f"{PATH}/shop.example").value, one)

    def test_name_without_a_certificate_is_not_found(self) -> None:
        """Every operation on a name without a certificate gets 404."""
        for method, path in (("GET", ""), ("POST", "/renew"), ("POST", "/revoke"), ("DELETE", "")):
            self.assertEqual(self.ask(method, f"{PATH}/x.example{path}").status, 404)

    def test_certificate_is_added_by_file_paths(self) -> None:
        """A certificate is added by file paths. A bad request's faults are all reported."""
        body = {"cert": "/etc/x.example.pem", "key": "/etc/x.key"}
        added = self.ask("POST", PATH, json=body)
        self.assertEqual((added.status, added.header("Location")), (201, f"{PATH}/x.example"))
        self.assertEqual(added.value["files"], ["/etc/x.example.pem", "/etc/x.key"])
        wrong = self.ask("POST", PATH, json={"cert": 1, "chain": 2, "more": 3})
        self.assertEqual(wrong.status, 400)
        keys = {fault["key"] for fault in wrong.error["faults"]}
        self.assertEqual(keys, {"cert", "key", "chain", "more"})
        self.certificate_admin.failure = CertificateError(
            "the key does not belong to the certificate"
        )
        refused = self.ask("POST", PATH, json=body)
        self.assertEqual((refused.status, refused.error["code"]), (400, "certificate"))

    def test_empty_optional_file(self) -> None:
        """An empty value of any type counts as omitting the optional file."""
        for empty in (None, "", [], {}):
            body = {"cert": "/etc/x.example.pem", "key": "/etc/x.key", "chain": empty}
            self.assertEqual(self.ask("POST", PATH, json=body).status, 201, empty)

    def test_renewal_moves_the_expiry_date_forward(self) -> None:
        before = self.certificate_admin.put("shop.example")
        after = self.ask("POST", f"{PATH}/shop.example/renew").value
        self.assertGreater(after["notAfter"], before.not_after)

    def test_only_unused_certificates_can_be_removed(self) -> None:
        self.certificate_admin.put("used.example", apps=("shop.example",))
        self.certificate_admin.put("old.example")
        self.assertEqual(self.ask("DELETE", f"{PATH}/old.example").status, 204)
        self.assertEqual(self.ask("DELETE", f"{PATH}/used.example").status, 409)
        self.assertEqual(list(self.certificate_admin.kept), ["used.example"])

    def test_without_a_certificate_admin(self) -> None:
        """A service that doesn't manage certificates responds with 503."""
        self.treq = StubTreq(Api(self.controller, TOKEN).root)
        self.assertEqual(self.ask("GET", PATH).status, 503)

    def test_fake_provides_the_admin_interface(self) -> None:
        """The in-memory fake provides ``ICertificateAdmin``."""
        verifyObject(ICertificateAdmin, self.certificate_admin)
