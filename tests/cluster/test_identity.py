"""Machine certificates: signing by the cluster CA, renewal and file permissions."""

from __future__ import annotations

import subprocess
from datetime import datetime, timedelta, timezone
from pathlib import Path

from cryptography import x509
from twisted.trial.unittest import SynchronousTestCase

from ood.cluster.features.lifecycle.rollover import rollover_steps
from ood.cluster.membership.identity import AUTHORITY_DAYS, MemberIdentity, new_authority
from ood.errors import StartupError

START = datetime(2030, 1, 1, tzinfo=timezone.utc)


class IdentityTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.directory = Path(self.mktemp()).absolute() / "cluster"
        self.time = START

    def establish(self, name: str = "server1", **options: object) -> MemberIdentity:
        return MemberIdentity.establish(
            self.directory / name, name, "10.0.0.1", now=lambda: self.time, **options
        )

    def load(self, address: str = "10.0.0.1") -> MemberIdentity:
        directory = self.directory / "server1"
        return MemberIdentity(directory, "server1", address, now=lambda: self.time)

    def openssl(self, trusted: MemberIdentity, shown: MemberIdentity) -> str:
        """Return the output of ``openssl verify`` for ``shown`` against ``trusted``'s CA."""
        at = str(int(self.time.timestamp()))
        command = ["openssl", "verify", "-x509_strict", "-attime", at, "-CAfile"]
        files = [trusted.authority_file, shown.machine_file]
        done = subprocess.run([*command, *files], capture_output=True, text=True, check=False)
        return done.stdout + done.stderr

    def test_files_are_private_and_survive_a_restart(self) -> None:
        """The files are owner-only, and a restart loads the same identity."""
        made = self.establish()
        directory = self.directory / "server1"
        self.assertEqual(directory.stat().st_mode & 0o777, 0o700)
        self.assertEqual({one.stat().st_mode & 0o777 for one in directory.iterdir()}, {0o600})
        loaded = self.load()
        self.assertEqual((loaded.certificate, loaded.pin), (made.certificate, made.pin))

    def test_certificate_covers_the_name_and_address_of_the_machine(self) -> None:
        """The certificate covers the machine's name and address, and follows an address change."""
        before = self.establish()
        after = self.load("fd00::1")
        self.assertEqual(after.pin, before.pin)
        names = after.certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        self.assertIn("server1", names.value.get_values_for_type(x509.DNSName))
        addresses = [str(one) for one in names.value.get_values_for_type(x509.IPAddress)]
        self.assertIn("fd00::1", addresses)
        self.assertNotIn("10.0.0.1", addresses)

    def test_machines_keep_trusting_each_other_while_each_renews(self) -> None:
        """Machines keep trusting each other for years while each renews independently."""
        authority = new_authority(START)
        one, other = (self.establish(name, authority=authority) for name in ("server1", "server2"))
        pin, first = one.pin, one.authority
        self.assertFalse(one.renew())
        while self.time < START + timedelta(days=2 * AUTHORITY_DAYS):
            self.time += timedelta(days=170)
            one.renew()
            self.time += timedelta(days=20)
            other.renew()
            self.assertIn("OK", self.openssl(one, other))
            self.assertIn("OK", self.openssl(other, one))
        self.assertNotEqual(one.authority, first)
        self.assertEqual(one.pin, pin)

    def test_machines_trust_each_other_at_every_step_of_a_ca_rollover(self) -> None:
        """Machines trust each other at every step of a CA rollover, even after a crash."""
        old, new = new_authority(START), new_authority(START)
        one, other = (self.establish(name, authority=old) for name in ("server1", "server2"))
        for step in rollover_steps(old, new, ()):
            for identity in (one, other):
                identity.adopt(step)
                self.assertIn("OK", self.openssl(one, other))
                self.assertIn("OK", self.openssl(other, one))
        self.assertEqual(one.shared_authority(), new)
        self.assertNotIn("OK", self.openssl(one, self.establish("server3", authority=old)))

        one.adopt(next(rollover_steps(new, old, ())))
        (self.directory / "server1" / "ca.key").write_text(old.key)  # crash after this write
        loaded = self.load()
        self.assertEqual(loaded.shared_authority().key, old.key)
        self.assertIn("OK", self.openssl(loaded, loaded))

    def test_certificate_from_another_cluster_is_rejected(self) -> None:
        """A certificate from another cluster's CA is rejected, although the CA name matches."""
        one, other = self.establish(), self.establish("server2")
        self.assertNotIn("OK", self.openssl(one, other))

    def test_clock_went_back(self) -> None:
        """Certificates created while the clock was years ahead are reissued."""
        self.time = START + timedelta(days=9000)
        self.establish()
        self.time = START
        loaded = self.load()
        self.assertIn("OK", self.openssl(loaded, loaded))

    def test_damaged_file_is_an_error(self) -> None:
        """A damaged file is an error, since a new key would lock the machine out of the cluster."""
        self.establish()
        for name in ("machine.pem", "ca.pem", "ca.key"):
            path = self.directory / "server1" / name
            content = path.read_bytes()
            path.write_text("damaged")
            self.assertIn(
                f"{name}: it is damaged", self.assertRaises(StartupError, self.load).message
            )
            path.unlink()
            self.assertIn("No such file", self.assertRaises(StartupError, self.load).message)
            path.write_bytes(content)
        self.load()
