"""``ood cert``, and the prompt to accept the CA's terms."""

from __future__ import annotations

import getpass
import io
import os
import sys
from pathlib import Path

import msgspec
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    PrivateFormat,
)
from cryptography.hazmat.primitives.serialization.pkcs12 import serialize_key_and_certificates

from ood.certs.pem import load_signer
from ood.cli.console.text import escape_controls
from ood.common.clock import wall_time
from ood.model.status import AppCertificate, AppStatus
from tests.certs.pki import make_pair
from tests.cli.support import CliCase, Terminal


class CertTests(CliCase):
    def test_list_has_a_row_per_certificate(self) -> None:
        """The list has a row per certificate, followed by any problems, and supports JSON."""
        self.assertIn("no certificates", self.ood("cert", "list").out)
        self.certificate_admin.put("shop.example", apps=("shop.example",))
        again = "2026-11-21T12:00:00Z"
        lack = {"state": "failed", "trouble": "it does not resolve", "not_after": None}
        self.certificate_admin.put("bad.example", next_try=again, **lack)
        lines = self.ood("cert", "list").out.splitlines()
        self.assertEqual(
            lines[1].split(),
            ["shop.example", "valid", "2027-01-31", "acme", "shop.example", "a", "CA"],
        )
        self.assertEqual(lines[-1], f"bad.example: it does not resolve; next try {again}")
        listed = self.ood("--json", "cert", "list").value["certificates"]
        self.assertEqual([one["name"] for one in listed], ["shop.example", "bad.example"])

    def test_nothing_is_truncated_at_80_columns(self) -> None:
        """At 80 columns, long names, many apps and a long issuer cause no truncation."""
        self.patch_environment("COLUMNS", "80")
        apps = tuple(f"app{number}.shop.example" for number in range(5))
        issuer = "DigiCert Global G2 TLS RSA SHA256 2020 CA1"
        self.certificate_admin.put("assets.shop.example", apps=apps, issuer=issuer)
        out = self.ood("cert", "list", terminal=True).out
        self.assertLessEqual(max(len(escape_controls(line)) for line in out.splitlines()), 80, out)
        self.assertLessEqual({"assets.shop.example", "valid", "2027-01-31", *apps}, {*out.split()})
        self.assertNotIn("…", out)

    def test_show_prints_details(self) -> None:
        """``show`` prints details. An unknown name is an error with a hint."""
        self.certificate_admin.put("shop.example", fingerprint="ab12")
        shown = self.ood("cert", "show", "shop.example").out
        self.assertIn("shop.example is valid; it expires 2027-01-31", shown)
        self.assertIn("sha256   ab12", shown)
        missing = self.ood("cert", "show", "x/../y")
        self.assertEqual(missing.status, 1)
        self.assertIn("ood cert list", missing.err)

    def test_paths_are_made_absolute(self) -> None:
        """Paths are made absolute, because the service has another working directory."""
        self.ood("cert", "add", "x.example.pem", "/etc/x.key", "--chain", "ca.pem")
        files = self.certificate_admin.kept["x.example"].files
        here = Path.cwd()
        self.assertEqual(files, (f"{here}/x.example.pem", "/etc/x.key", f"{here}/ca.pem"))

    def test_encrypted_key_is_added_with_a_password_file_or_prompt(self) -> None:
        """A password file is passed to the service. A typed password creates a decrypted copy."""
        directory = Path(self.mktemp()).absolute()
        directory.mkdir()
        _, pem = make_pair(["shop.example"], wall_time())
        locked = BestAvailableEncryption("Grüße".encode())
        content = serialize_key_and_certificates(b"a", load_signer(pem), None, None, locked)
        container, secret = directory / "shop.pfx", directory / "password"
        container.write_bytes(content)
        command = ("cert", "add", str(container))
        self.assertIn("--password-file", self.ood(*command).err)
        self.ood(*command, "--password-file", str(secret))
        files = (str(container), str(container), str(secret))
        self.assertEqual(next(iter(self.certificate_admin.kept.values())).files, files)
        self.certificate_admin.kept.clear()
        self.patch(sys, "stdin", Terminal())
        self.patch(getpass, "getpass", lambda _: "wrong")
        self.assertIn(f"it is wrong for {container}", self.ood(*command).err)
        self.patch(getpass, "getpass", lambda _: "Grüße".encode("latin-1").decode())
        self.assertIn("is not UTF-8", self.ood(*command).err)
        typed = iter(("wrong", "Grüße"))
        self.patch(getpass, "getpass", lambda _: next(typed))
        added = self.ood(*command)
        copy = directory / "shop.pfx.ood.pem"
        self.assertIn(str(copy), added.err)
        self.assertEqual(copy.read_bytes(), pem)
        self.assertEqual(copy.stat().st_mode & 0o077, 0)
        self.assertEqual(next(iter(self.certificate_admin.kept.values())).files[0], str(copy))

    def test_add_one_file(self) -> None:
        """An encrypted key after the certificate is found, and the copy keeps the file's owner."""
        directory = Path(self.mktemp()).absolute()
        directory.mkdir()
        cert, key = make_pair(["shop.example"], wall_time())
        form, locked = PrivateFormat.PKCS8, BestAvailableEncryption(b"secret")
        both = directory / "shop.pem"
        both.write_bytes(cert + load_signer(key).private_bytes(Encoding.PEM, form, locked))
        owner = 64_101 if os.geteuid() == 0 else os.geteuid()
        for path in (directory, both):
            os.chown(path, owner, -1)
        self.patch(sys, "stdin", Terminal())
        self.patch(getpass, "getpass", lambda _: "secret")
        self.ood("cert", "add", str(both))
        copy = directory / "shop.pem.ood.pem"
        self.assertEqual((copy.read_bytes(), copy.stat().st_uid), (key + cert, owner))

    def test_renew_and_remove(self) -> None:
        """``renew``, ``revoke`` and ``remove`` each report their result."""
        self.certificate_admin.put("shop.example")
        self.assertIn("2027-04-30", self.ood("cert", "renew", "shop.example").out)
        self.assertIn("2027-04-30", self.ood("cert", "revoke", "shop.example").out)
        self.assertIn("was removed", self.ood("cert", "remove", "shop.example").out)
        self.assertEqual(self.certificate_admin.kept, {})

    def test_every_subcommand_has_help_with_an_example(self) -> None:
        for verb in ("list", "show", "add", "renew", "revoke", "remove"):
            out = self.ood("cert", verb, "--help").out
            self.assertIn(f"Usage: ood cert {verb} ", out)
            self.assertIn(f"  ood cert {verb}", out.partition("\nExample")[2])


class TermsTests(CliCase):
    """Starting an app with a public name prompts once for the CA's terms."""

    def setUp(self) -> None:
        super().setUp()
        start = self.controller.start
        self.certificate = AppCertificate(state="terms", trouble=("not accepted",))

        def waiting(status: AppStatus) -> AppStatus:
            return msgspec.structs.replace(status, certificate=self.certificate)

        self.controller.start = lambda name: start(name).addCallback(waiting)

    def start(self, answer: str) -> str:
        self.patch(sys, "stdin", Terminal(answer))
        done = self.ood("start", "shop.example", terminal=True)
        return done.out + done.err

    def agreed(self) -> bool | None:
        return self.controller.document.settings.acme_agree_tos

    def test_acceptance_is_stored_and_not_asked_again(self) -> None:
        """Acceptance is stored, and the next start doesn't prompt."""
        asked = self.start("y\n")
        self.assertIn("Its terms: https://ca.example/terms\n", asked)
        self.assertIn("do you accept them?", asked)
        self.assertIs(self.agreed(), True)
        self.assertNotIn("accept", self.start(""))

    def test_refusal_is_stored_and_not_asked_again(self) -> None:
        """Refusal is stored, and the next start doesn't prompt."""
        self.assertIn("acmeAgreeTos true", self.start("n\n"))
        self.assertIs(self.agreed(), False)
        self.assertNotIn("accept", self.start(""))

    def test_no_prompt_without_a_terminal_or_need_for_a_certificate(self) -> None:
        """There is no prompt without a terminal, or if the app needs no certificate."""
        self.patch(sys, "stdin", io.StringIO(""))
        self.assertNotIn("accept them", self.ood("start", "shop.example", terminal=True).out)
        self.patch(sys, "stdin", Terminal(""))
        self.assertNotIn("accept them", self.ood("start", "shop.example").out)
        self.certificate = AppCertificate(state="none")
        self.assertNotIn("accept them", self.start(""))
        self.assertIsNone(self.agreed())

    def test_status_shows_the_state_of_certificates(self) -> None:
        status = self.controller.status
        good = AppCertificate(
            state="partial",
            names=("shop.example",),
            not_after="2027-01-31T00:00:00Z",
            trouble=("www.shop.example: it does not resolve",),
        )
        self.controller.status = lambda name: [
            msgspec.structs.replace(one, certificate=good) for one in status(name)
        ]
        self.controller.statuses = lambda: iter(self.controller.status("shop.example"))
        shown = self.ood("status", "shop.example").out
        self.assertIn("https       partial for shop.example until 2027-01-31", shown)
        self.assertIn("www.shop.example: it does not resolve", shown)
        self.assertIn("www.shop.example: it does not resolve", self.ood("status").out)
