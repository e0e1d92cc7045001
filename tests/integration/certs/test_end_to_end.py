"""The whole service, from ``ood start`` to HTTPS with a certificate, including crashes."""

from __future__ import annotations

import contextlib
import hashlib
import json
import socket
import ssl
import subprocess
from collections.abc import Callable
from datetime import timedelta
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.common.clock import wall_time
from tests.certs.pki import write_pair
from tests.support.apps import nodes
from tests.support.gate import Gate
from tests.support.ood import RunningOod, wait_until
from tests.support.pebble import MISSING, Pebble

SERVER = "require('http').createServer((q, s) => s.end('hello')).listen(process.env.PORT)"
PATIENCE_SECONDS = 60
SHOP = "shop.ood-test.com"
BLOG = "blog.ood-test.com"
FIRST_ANSWERS, MORE_ANSWERS = 3, 1
"""Chunks of CA responses that the service receives before it is killed: initially, and the
increment per restart. An order takes about six, after about six for setup.
"""


def peer(port: int, name: str, authority: Path | None = None) -> str:
    """Make an HTTPS request for ``name`` and return the certificate's fingerprint.

    :param authority: CA to verify against; None skips verification.
    """
    context = ssl.create_default_context(cafile=str(authority) if authority else None)
    if authority is None:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    with (
        socket.create_connection(("127.0.0.1", port), timeout=15) as sock,
        context.wrap_socket(sock, server_hostname=name) as wire,
    ):
        wire.sendall(f"GET / HTTP/1.1\r\nHost: {name}\r\nConnection: close\r\n\r\n".encode())
        answer = b""
        while part := wire.recv(65536):
            answer += part
        assert answer.endswith(b"hello") or b"hello" in answer, answer
        return hashlib.sha256(wire.getpeercert(binary_form=True) or b"").hexdigest()


class AcmeServiceCase(SynchronousTestCase):
    """A service listening on the ports that the CA validates against."""

    if MISSING:
        skip = MISSING
    challenges = "http-01"

    def setUp(self) -> None:
        if not nodes():
            self.skipTest("there is no node")
        self.ca = Pebble()
        self.addCleanup(self.ca.stop)
        self.ca.start()
        self.service = RunningOod(node=list(nodes().values())[-1])
        self.addCleanup(self.service.close)
        self.set_ports()
        self.service.start()
        self.site = self.service.directory / "site"
        self.site.mkdir()
        (self.site / "server.js").write_text(SERVER)

    def set_ports(self) -> None:
        self.service.http_port = self.ca.http_port
        self.service.https_port = self.ca.tls_port

    def agree(self, *more: str) -> None:
        settings = {"acmeDirectory": self.ca.url, "acmeCaFile": str(self.ca.ca_file)}
        settings |= {"acmeChallenges": self.challenges, "acmeAgreeTos": "true"}
        settings |= dict(zip(more[::2], more[1::2], strict=True))
        words = (word for pair in settings.items() for word in ("--set", *pair))
        self.service.ood("config", *words)

    def die(self, meanwhile: Callable[[], None] = lambda: None) -> None:
        """Kill the service, and start it again."""
        self.service.kill()
        meanwhile()
        (self.service.home / "run" / "api.json").unlink(missing_ok=True)
        self.service.start()

    def state(self, name: str) -> dict[str, Any]:
        listed = self.service.json("cert", "list")["certificates"]
        return next((one for one in listed if one["name"] == name), {})

    def until_valid(self, *names: str) -> None:
        def every() -> bool:
            return all(self.state(name).get("state") == "valid" for name in names)

        try:
            wait_until(every, f"certificates of {names}", PATIENCE_SECONDS)
        except AssertionError as error:
            listed = json.dumps(self.service.json("cert", "list"), indent=1)
            self.fail(f"{error}\n{listed}\n{self.service.log()[-3000:]}")


class Cdn(BaseHTTPRequestHandler):
    """A CDN that fetches from the origin over HTTPS without verifying its certificate."""

    https_port = 0

    def do_GET(self) -> None:
        host = self.headers["Host"].partition(":")[0]
        context = ssl._create_unverified_context()
        with (
            socket.create_connection(("127.0.0.1", self.https_port), timeout=15) as sock,
            context.wrap_socket(sock, server_hostname=host) as wire,
        ):
            asked = f"GET {self.path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n"
            wire.sendall(asked.encode())
            while part := wire.recv(65536):
                self.wfile.write(part)

    def log_message(self, *_: object) -> None:
        pass


class CdnTests(AcmeServiceCase):
    """http-01 through a CDN that reaches the site only by HTTPS."""

    def set_ports(self) -> None:
        self.service.https_port = self.ca.tls_port
        kind = type("ThisCdn", (Cdn,), {"https_port": self.ca.tls_port})
        cdn = ThreadingHTTPServer(("127.0.0.1", self.ca.http_port), kind)
        self.addCleanup(cdn.server_close)
        self.addCleanup(cdn.shutdown)
        Thread(target=cdn.serve_forever, daemon=True).start()

    def test_name_gets_a_self_signed_certificate_during_validation(self) -> None:
        self.service.add("shop", self.site, "--domain", SHOP)
        self.agree()
        self.until_valid(SHOP)
        self.assertEqual(peer(self.service.https_port, SHOP), self.state(SHOP)["fingerprint"])


class HttpTests(AcmeServiceCase):
    """http-01 through the edge."""

    def test_names_get_https_once_the_terms_are_accepted(self) -> None:
        """Names get HTTPS once the terms are accepted, including a domain added later."""
        self.service.add("shop", self.site, "--domain", SHOP)
        status = self.service.json("status", "shop")["certificate"]
        self.assertEqual(status["state"], "terms")
        self.agree()
        self.until_valid(SHOP)
        served = peer(self.service.https_port, SHOP)
        self.assertEqual(served, self.state(SHOP)["fingerprint"])
        self.service.ood("config", "-a", "shop", "--set", "domains", f"{SHOP},{BLOG}")
        self.until_valid(BLOG)
        self.assertEqual(peer(self.service.https_port, BLOG), self.state(BLOG)["fingerprint"])
        status = self.service.json("status", "shop")["certificate"]
        self.assertEqual((status["state"], status["names"]), ("valid", [SHOP, BLOG]))
        self.assertIn(SHOP, self.service.ood("status", "shop"))

    def test_one_bad_name(self) -> None:
        """If one of two names does not resolve, the other is served and the status says why."""
        self.ca.spoil(BLOG)
        self.service.add("shop", self.site, "--domain", SHOP, "--domain", BLOG)
        self.agree()
        self.until_valid(SHOP)
        wait_until(lambda: self.state(BLOG).get("trouble"), "the reason", PATIENCE_SECONDS)
        self.assertIn("could not resolve", self.state(BLOG)["trouble"])
        self.assertEqual(peer(self.service.https_port, SHOP), self.state(SHOP)["fingerprint"])
        status = self.service.json("status", "shop")["certificate"]
        self.assertEqual((status["state"], status["names"]), ("partial", [SHOP]))
        self.assertIn(BLOG, self.service.run("status", "shop").stdout)

    def test_renewed_by_hand(self) -> None:
        """``ood cert renew`` replaces the certificate without a restart."""
        self.service.add("shop", self.site, "--domain", SHOP)
        self.agree()
        self.until_valid(SHOP)
        before = peer(self.service.https_port, SHOP)
        self.service.ood("cert", "renew", SHOP)
        after = peer(self.service.https_port, SHOP)
        self.assertNotEqual(before, after)
        self.assertEqual(after, self.state(SHOP)["fingerprint"])
        refused = self.service.run("cert", "remove", SHOP)
        self.assertIn("in use by shop", refused.stderr)

    def test_key_is_p384_and_changes_its_type_only_at_a_renewal(self) -> None:
        def served_key() -> str:
            address = f"127.0.0.1:{self.service.https_port}"
            command = ["openssl", "s_client", "-connect", address, "-servername", SHOP]
            return subprocess.run(
                command, input="", capture_output=True, text=True, check=True
            ).stdout

        self.service.add("shop", self.site, "--domain", SHOP)
        self.agree()
        self.until_valid(SHOP)
        before = 384
        for key_type, bits in (("rsa3072", 3072), ("p256", 256)):
            self.service.ood("config", "-s", "acmeKeyType", key_type)
            self.assertIn(f"public key is {before} bit", served_key())
            self.service.ood("cert", "renew", SHOP)
            self.assertIn(f"public key is {bits} bit", served_key())
            before = bits

    def test_certificate_is_obtained_despite_a_kill_at_every_step(self) -> None:
        """A service killed at every step of an order still obtains and keeps the certificate."""
        gate = Gate(self.ca.port)
        self.addCleanup(gate.stop)
        gate.let(FIRST_ANSWERS)
        self.service.add("shop", self.site, "--domain", SHOP)
        self.agree("acmeDirectory", f"https://127.0.0.1:{gate.port}/dir")
        certs = self.service.home / "certs"
        order, kept = certs / "orders" / f"{SHOP}.json", certs / "acme" / f"{SHOP}.pem"
        interrupted, answers = 0, FIRST_ANSWERS
        while not kept.exists():
            wait_until(lambda: gate.held or kept.exists(), "an answer held", PATIENCE_SECONDS)
            interrupted += order.exists() and not kept.exists()
            answers += MORE_ANSWERS
            self.die(partial(gate.let, answers))
        self.assertGreater(interrupted, 0)
        gate.let(None)
        self.until_valid(SHOP)
        first = self.state(SHOP)["fingerprint"]
        self.service.ood("cert", "renew", SHOP)
        last = self.state(SHOP)["fingerprint"]
        self.assertNotEqual(last, first)
        self.ca.stop_ca()
        self.die()
        self.assertEqual(self.state(SHOP)["fingerprint"], last)
        self.assertEqual(peer(self.service.https_port, SHOP), last)


class TlsTests(AcmeServiceCase):
    """tls-alpn-01 through the edge."""

    challenges = "tls-alpn-01"

    def test_ca_gets_the_challenge_certificate_and_clients_the_real_one(self) -> None:
        """The CA validates with the challenge certificate, and clients get the real one."""
        self.service.add("shop", self.site, "--domain", SHOP)
        self.agree()
        self.until_valid(SHOP)
        self.assertEqual(peer(self.service.https_port, SHOP), self.state(SHOP)["fingerprint"])


class WildcardTests(AcmeServiceCase):
    """dns-01 through the settings."""

    challenges = "http-01,dns-01"

    def test_wildcard_from_the_dns_hook_serves_any_name_below_it(self) -> None:
        """A wildcard obtained through the DNS hook serves any name below it."""
        self.service.add("shop", self.site, "--domain", "*.ood-test.com")
        self.agree("acmeDnsHook", self.ca.hook()[0])
        self.until_valid("*.ood-test.com")
        self.assertEqual(
            peer(self.service.https_port, "any.ood-test.com"),
            self.state("*.ood-test.com")["fingerprint"],
        )


class WithoutCaTests(AcmeServiceCase):
    """Certificates that do not come from an ACME CA."""

    def test_local_name_verifies_against_the_ca_of_ood(self) -> None:
        self.service.add("shop", self.site)
        with contextlib.suppress(ssl.SSLError):  # the first connection creates it
            peer(self.service.https_port, "shop.localhost")
        authority = self.service.home / "certs" / "local" / "ca.pem"
        peer(self.service.https_port, "shop.localhost", authority)

    def test_supplied_files_are_served_and_reloaded(self) -> None:
        """User-supplied files are served and reloaded, and an expired pair is rejected."""
        self.service.add("shop", self.site, "--domain", SHOP)
        files = self.service.directory / "tls"
        cert, key = write_pair(files, [SHOP], wall_time())
        self.service.ood("cert", "add", cert, key)
        first = peer(self.service.https_port, SHOP, Path(cert))
        write_pair(files, [SHOP], wall_time())
        self.service.ood("cert", "renew", SHOP)
        second = peer(self.service.https_port, SHOP, Path(cert))
        self.assertNotEqual(first, second)
        write_pair(files, [SHOP], wall_time(), timedelta(minutes=-1))
        self.service.ood("cert", "renew", SHOP)
        self.assertIn("expired on", self.state(SHOP)["trouble"])
        self.assertEqual(peer(self.service.https_port, SHOP), second)
        refused = self.service.run("cert", "add", cert, key)
        self.assertEqual(refused.returncode, 1)
        self.assertIn("expired on", refused.stderr)
        self.service.ood("cert", "remove", SHOP)
        self.assertEqual(self.state(SHOP).get("source"), "acme")

    def test_keys_appear_in_neither_output_nor_log(self) -> None:
        """Keys appear in neither output nor log, and all certificate files are owner-only."""
        self.service.add("shop", self.site, "--domain", SHOP)
        self.agree()
        self.until_valid(SHOP)
        said = self.service.ood("--json", "cert", "list") + self.service.log()
        self.assertNotIn("PRIVATE KEY", said)
        certs = self.service.home / "certs"
        for path in (certs, *certs.rglob("*")):
            self.assertEqual(path.stat().st_mode & 0o077, 0, path)
