"""The requests and messages of the helper program for DNS providers."""

from __future__ import annotations

import io
import os
from base64 import b64encode
from typing import Any
from urllib.parse import parse_qs, quote_plus, urlsplit

import dns.name
import dns.resolver
import requests
from twisted.trial.unittest import SynchronousTestCase

from ood.certs.dns import lookup
from ood.certs.dns.client import add, check, describe_failure
from ood.certs.dns.programs import ProviderRequest
from ood.system.programs.protocol import HelperProgramError


class MessageTests(SynchronousTestCase):
    def test_credentials_are_masked_in_every_spelling(self) -> None:
        secret = "top secret/+\\"
        login = b64encode(f"admin:{secret}".encode()).decode()
        for text in (secret, quote_plus(secret), login, "https://api.example/session", "?id=1"):
            self.assertEqual(describe_failure(Exception(f"bad {text}"), [secret]), "bad ***")

    def test_wrong_providers_and_options_are_refused(self) -> None:
        for provider, options, reason in (
            ("auto", {}, "no DNS provider auto"),
            ("powerdns", {"token": "a"}, "only these options: auth_token, pdns_server"),
            ("namecheap", {"auth_sandbox": "maybe"}, "auth_sandbox is invalid"),
            ("ovh", {"auth_entrypoint": "eu"}, "auth_entrypoint must be one of: ovh-eu, ovh-ca"),
        ):
            request = ProviderRequest(provider, options, (), "")
            self.assertIn(reason, self.assertRaises(HelperProgramError, check, request).message)


class ProviderTests(SynchronousTestCase):
    """dns-lexicon's providers, with made-up responses. Each zone has two labels."""

    def setUp(self) -> None:
        self.urls: list[str] = []
        self.status, self.body = 200, "OK"
        self.patch(os, "environ", dict(os.environ))
        self.patch(lookup, "resolve", lambda *_: [])
        self.patch(dns.resolver, "zone_for_name", lambda name: dns.name.from_text(name).split(3)[1])
        self.patch(requests.Session, "send", self.respond)

    def respond(self, request: requests.PreparedRequest, **_: Any) -> requests.Response:
        self.urls.append(str(request.url))
        response = requests.Response()
        response.status_code, response.raw = self.status, io.BytesIO(self.body.encode())
        return response

    def add_record(self, provider: str, domain: str) -> None:
        options = {"auth_token": "top/secret"}
        add(ProviderRequest(provider, options, (f"_acme-challenge.{domain}",), "value"))

    def refusal(self, provider: str, status: int, body: str) -> str:
        self.status, self.body = status, body
        error = self.assertRaises(HelperProgramError, self.add_record, provider, "shop.example")
        return str(error.message).partition("shop.example: its API returned ")[2]

    def test_duckdns_gets_the_registered_name_instead_of_its_own_zone(self) -> None:
        for domain in ("shop.duckdns.org", "www.shop.duckdns.org"):
            self.add_record("duckdns", domain)
            self.assertEqual(parse_qs(urlsplit(self.urls.pop()).query).get("domains"), ["shop"])

    def test_refusal_has_the_reason_from_the_response_without_credentials(self) -> None:
        for body, reason in (
            ('{"success": false, "errors": [{"message": "Turn on access"}]}', ": Turn on access"),
            ('{"error": "top\\/secret has expired"}', ": *** has expired"),
            ("No such\nzone\n", ": No such zone"),
            ("<html><title>Error</title></html>", ""),
            ("Bad Request", ""),
            ("{}", ""),
        ):
            self.assertEqual(self.refusal("cloudflare", 400, body), f"HTTP 400 Bad Request{reason}")

    def test_response_counts_rather_than_the_librarys_guess_about_it(self) -> None:
        """For deSEC, dns-lexicon calls every refusal a missing domain."""
        refusal = self.refusal("desec", 401, '{"detail": "Invalid token."}')
        self.assertEqual(refusal, "HTTP 401 Unauthorized: Invalid token.")
