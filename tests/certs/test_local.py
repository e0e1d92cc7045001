"""Certificates from ood's local CA."""

from __future__ import annotations

import subprocess
from datetime import timedelta
from pathlib import Path

from cryptography import x509
from twisted.trial.unittest import SynchronousTestCase

from ood.certs.local import LEAF_DAYS, LocalAuthority
from ood.common.clock import wall_time
from ood.model.values.hostnames import LOCAL_SUFFIXES


class LocalTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.directory = Path(self.mktemp()).absolute()
        self.now = wall_time()
        self.local = LocalAuthority(self.directory, lambda: self.now)

    def test_certificate_is_created_once_and_renewed_in_time(self) -> None:
        """A certificate is created on first use, survives a restart, and is renewed in time."""
        self.assertFalse(self.directory.exists())
        made = self.local.get("shop.localhost")
        self.assertEqual((made.names, made.source), (("shop.localhost",), "self-signed"))
        again = LocalAuthority(self.directory, lambda: self.now)
        self.assertEqual(again.get("shop.localhost"), made)
        self.now += timedelta(days=LEAF_DAYS - 10)
        self.assertNotEqual(again.get("shop.localhost"), made)
        for path in self.directory.iterdir():
            self.assertEqual(path.stat().st_mode & 0o077, 0, path)

    def test_corrupt_files_are_regenerated(self) -> None:
        made = self.local.get("localhost")
        for name in ("ca.pem", "ca.key", "localhost.pem"):
            (self.directory / name).write_bytes(b"rubbish")
            again = LocalAuthority(self.directory, lambda: self.now).get("localhost")
            self.assertEqual(again == made, name != "localhost.pem")

    def test_ca_cannot_sign_internet_names(self) -> None:
        """Name constraints prevent the CA from signing Internet names."""
        self.local.get("localhost")
        authority = x509.load_pem_x509_certificate(self.local.authority_file.read_bytes())
        found = authority.extensions.get_extension_for_class(x509.NameConstraints)
        self.assertTrue(found.critical)
        permitted = [one.value for one in found.value.permitted_subtrees or ()]
        self.assertEqual(permitted, list(LOCAL_SUFFIXES))

    def test_openssl_verifies_the_certificate_for_its_own_name_only(self) -> None:
        """OpenSSL verifies the certificate against the CA for its own name only."""
        self.local.get("shop.localhost")
        leaf = self.directory / "shop.localhost.pem"

        def verified(name: str) -> bool:
            command = ["openssl", "verify", "-x509_strict", "-CAfile"]
            files = [str(self.local.authority_file), "-verify_hostname", name, str(leaf)]
            done = subprocess.run([*command, *files], capture_output=True, check=False)
            return done.returncode == 0

        self.assertTrue(verified("shop.localhost"))
        self.assertFalse(verified("other.localhost"))
