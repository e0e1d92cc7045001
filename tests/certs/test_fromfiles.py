"""Certificates from files: validation and reloading."""

from __future__ import annotations

import os
from datetime import datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization.pkcs7 import serialize_certificates
from cryptography.hazmat.primitives.serialization.pkcs12 import serialize_key_and_certificates
from twisted.trial.unittest import SynchronousTestCase

from ood.certs.errors import CertificateError
from ood.certs.fromfiles import CertificatePaths, FileCertificates, require_absolute_paths
from ood.certs.pem import load_signer
from ood.certs.replication.files import ReplicatedCertificates, import_peer_certificates
from ood.common import userfiles
from ood.common.clock import wall_time
from ood.common.signing import certificate_builder, key_pem
from ood.errors import ConflictError, NotFoundError
from tests.certs.ca import EPOCH
from tests.certs.pki import Authority, make_pair, write_pair


class OwnCase(SynchronousTestCase):
    """A certificate directory and one app that serves shop.example.com."""

    def setUp(self) -> None:
        self.directory = Path(self.mktemp()).absolute()
        self.files = self.directory / "files"
        self.now = EPOCH
        self.own = self.begin()

    def begin(self) -> FileCertificates:
        def useful(names: object) -> tuple[str, ...]:
            return ("shop",) if {"shop.example.com", "*.example.com"} & set(names) else ()

        return FileCertificates(self.directory / "own", self.moment, useful)

    def moment(self) -> datetime:
        return self.now

    def write(self, names: list[str], **options: timedelta) -> CertificatePaths:
        return CertificatePaths(*write_pair(self.files, names, self.now, **options))

    def add(self) -> str:
        return self.own.add(self.write(["shop.example.com", "www.example.com"]))

    def refused(self, paths: CertificatePaths) -> str:
        with self.assertRaises(CertificateError) as caught:
            self.own.add(paths)
        self.assertEqual(self.own.certificates, {})
        return str(caught.exception)


class AddTests(OwnCase):
    def test_added_certificate_survives_a_restart(self) -> None:
        """An added certificate survives a restart, and its key is kept private."""
        self.assertEqual(self.add(), "shop.example.com")
        own = self.begin().certificates["shop.example.com"]
        self.assertEqual(own.certificate.names, ("shop.example.com", "www.example.com"))
        self.assertEqual((own.problem, own.certificate.source), ("", "file"))
        self.assertNotIn("PRIVATE", repr(own))
        for path in (self.directory / "own").iterdir():
            self.assertEqual(path.stat().st_mode & 0o077, 0)

    def test_site_that_edits_the_files_cannot_gain_extra_names(self) -> None:
        """A site that can edit the files can't gain extra names, even after a restart."""
        self.add()
        listed = self.directory / "own" / "list.json"
        names = '"names":["shop.example.com","www.example.com"]'
        listed.write_text(listed.read_text().replace(f",{names}", ""))  # the old file format
        self.patch(userfiles, "owner_of", lambda _: 4711)
        self.begin()
        self.assertIn(names, listed.read_text())
        self.write(["shop.example.com", "bank.example.com"])
        self.own.refresh()
        for every in (self.own, self.begin()):
            own = every.certificates["shop.example.com"]
            self.assertEqual(own.certificate.names, ("shop.example.com",))
            self.assertIn("it wasn't added for bank.example.com", own.warning)
        others = ReplicatedCertificates(self.directory / "files")
        others.publish("one", self.own.certificates)
        shared = others.certificates["shop.example.com"]
        self.assertEqual(shared.certificate.names, ("shop.example.com",))

    def test_unusable_certificates_and_files_are_rejected(self) -> None:
        """Mismatched keys, expired certificates, unused names and bad files are rejected."""
        paths = self.write(["shop.example.com"])
        _, other = make_pair(["shop.example.com"], self.now)
        Path(paths.key).write_bytes(other)
        self.assertIn("it is not the key of", self.refused(paths))
        ended = self.write(["shop.example.com"], lifetime=timedelta(minutes=-5))
        self.assertIn("expired on 2025-12-31", self.refused(ended))
        self.assertIn("no app has such a domain", self.refused(self.write(["other.example.com"])))
        self.assertIn("contains no host name", self.refused(self.write([])))
        paths = self.write(["shop.example.com"])
        for path in (paths.cert, paths.key):
            good = Path(path).read_bytes()
            Path(path).write_bytes(b"rubbish")
            self.assertIn(f"{path}: there is no ", self.refused(paths))
            Path(path).write_bytes(good)
        gone = CertificatePaths(paths.cert, "/nowhere/key.pem")
        self.assertIn("/nowhere/key.pem can't be read: No such file", self.refused(gone))

    def test_certificate_that_is_not_yet_valid_is_rejected(self) -> None:
        """A certificate that only becomes valid tomorrow is rejected."""
        paths = self.write(["shop.example.com"])
        self.now -= timedelta(days=1)
        self.assertIn("not valid yet", self.refused(paths))

    def test_encrypted_key_is_rejected_as_encrypted(self) -> None:
        """An encrypted key is rejected with an error that says it is encrypted."""
        paths = self.write(["shop.example.com"])
        key = load_signer(Path(paths.key).read_bytes())
        secret = serialization.BestAvailableEncryption(b"secret")
        form = serialization.PrivateFormat.PKCS8
        pem = key.private_bytes(serialization.Encoding.PEM, form, secret)
        Path(paths.key).write_bytes(pem)
        self.assertIn(f"{paths.key}: the key is protected by a password", self.refused(paths))

    def test_encrypted_key_is_accepted_with_a_password_file(self) -> None:
        """An encrypted key is accepted with a password file, and again after renewal."""
        password = self.files / "password"
        paths = self.write(["shop.example.com"])
        paths = CertificatePaths(paths.cert, paths.key, password=str(password))
        for secret in ("first", "second"):
            cert, key = make_pair(["shop.example.com"], self.now)
            locked = serialization.BestAvailableEncryption(secret.encode())
            pem, form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
            Path(paths.cert).write_bytes(cert)
            Path(paths.key).write_bytes(load_signer(key).private_bytes(pem, form, locked))
            password.write_text("wrong")
            if secret == "first":
                self.assertIn(f"{paths.key}: the password is wrong", self.refused(paths))
            password.write_text(f"{secret}\n")
            self.own.refresh() if self.own.certificates else self.own.add(paths)
            own = self.own.certificates["shop.example.com"]
            self.assertEqual((own.problem, own.certificate.chain_pem), ("", cert))

    def test_weak_keys_are_rejected(self) -> None:
        """Keys that OpenSSL or browsers would refuse are rejected."""
        for key in (rsa.generate_private_key(65537, 1024), ec.generate_private_key(ec.SECP256K1())):
            paths = self.write(["shop.example.com"])
            builder = certificate_builder("a", "b", key, self.now, timedelta(days=9))
            alternative = x509.SubjectAlternativeName([x509.DNSName("shop.example.com")])
            signed = builder.add_extension(alternative, False).sign(key, hashes.SHA256())
            Path(paths.cert).write_bytes(signed.public_bytes(serialization.Encoding.PEM))
            Path(paths.key).write_bytes(key_pem(key))
            self.assertIn("browsers would refuse it", self.refused(paths))

    def test_weak_intermediate_is_rejected_but_weak_root_is_not(self) -> None:
        """A weak intermediate is rejected; a weak root does not matter."""
        paths = self.write(["shop.example.com"])
        key = rsa.generate_private_key(65537, 1024)
        for issuer in ("a root", "a CA"):
            builder = certificate_builder("a CA", issuer, key, self.now, timedelta(days=9))
            weak = builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
            (self.files / "chain.pem").write_bytes(weak)
            with_chain = CertificatePaths(paths.cert, paths.key, str(self.files / "chain.pem"))
            if issuer == "a root":
                self.assertIn("RSA key of 1024 bits", self.refused(with_chain))
            else:
                self.assertEqual(self.own.add(with_chain), "shop.example.com")

    def test_fifo_is_rejected_without_blocking(self) -> None:
        paths = self.write(["shop.example.com"])
        pipe = self.files / "pipe"
        os.mkfifo(pipe)
        self.assertIn("is not a file", self.refused(CertificatePaths(str(pipe), paths.key)))

    def test_intermediates_may_come_from_a_separate_file(self) -> None:
        paths = self.write(["shop.example.com"])
        between, _ = make_pair(["a CA"], self.now)
        chain = self.files / "chain.pem"
        chain.write_bytes(between)
        self.own.add(CertificatePaths(paths.cert, paths.key, str(chain)))
        served = self.own.certificates["shop.example.com"].certificate.chain_pem
        self.assertEqual(served, Path(paths.cert).read_bytes() + between)

    def test_der_and_pkcs_formats_are_served_like_pem(self) -> None:
        """A DER or PKCS#7 chain, or a PKCS#12 bundle, is served the same as PEM."""
        authority = Authority("a CA")
        leaf, key = authority.pair("shop.example.com")
        self.now = wall_time()
        paths = self.write(["shop.example.com"])
        chain = self.files / "chain"
        signer = x509.load_pem_x509_certificate(authority.pem)
        own, private = x509.load_pem_x509_certificate(leaf), load_signer(key)
        der, none = serialization.Encoding.DER, serialization.NoEncryption()
        container = serialize_key_and_certificates(b"shop", private, own, [signer], none)
        for cert, private_key, between in (
            (leaf, key, signer.public_bytes(der)),
            (leaf, key, serialize_certificates([signer], der)),
            (container, container, b""),
        ):
            Path(paths.cert).write_bytes(cert)
            Path(paths.key).write_bytes(private_key)
            chain.write_bytes(between)
            name = self.own.add(CertificatePaths(*paths.files(), str(chain) if between else ""))
            served = self.own.certificates[name].certificate
            self.assertEqual(served.chain_pem, leaf + authority.pem)

    def test_chain_is_sorted_and_deduplicated(self) -> None:
        """The chain is sorted and deduplicated, whatever its order in the files."""
        root = Authority("root")
        high = Authority("high", issuer=root)
        low = Authority("low", issuer=high)
        leaf, key = low.pair("shop.example.com")
        self.now = wall_time()
        paths = self.write(["shop.example.com"])
        Path(paths.key).write_bytes(key)
        chain = self.files / "chain.pem"
        for first, others in (
            (leaf, (low.pem, high.pem)),
            (leaf, (high.pem, low.pem)),
            (low.pem, (leaf, high.pem)),
            (leaf, (leaf, low.pem, high.pem)),
        ):
            Path(paths.cert).write_bytes(first)
            chain.write_bytes(b"".join(others))
            self.own.add(CertificatePaths(paths.cert, paths.key, str(chain)))
            served = self.own.certificates["shop.example.com"].certificate.chain_pem
            self.assertEqual(served, leaf + low.pem + high.pem)

    def test_missing_intermediate_gets_a_warning(self) -> None:
        """A publicly logged certificate without its intermediate gets a warning."""
        self.now = wall_time()
        low = Authority("low", issuer=Authority("root"))
        paths = self.write(["shop.example.com"])
        for logged, chain, missing in (
            (True, b"", True),
            (True, low.pem, False),
            (False, b"", False),
        ):
            leaf, key = low.pair("shop.example.com", logged=logged)
            Path(paths.cert).write_bytes(leaf + chain)
            Path(paths.key).write_bytes(key)
            self.own.add(paths)
            own = self.own.certificates["shop.example.com"]
            self.assertEqual("its issuer CN=low is missing" in own.warning, missing)
            self.assertEqual(own.problem, "")

    def test_relative_paths_are_rejected(self) -> None:
        """Relative paths are rejected, since they would depend on the service's directory."""
        self.assertRaises(ConflictError, require_absolute_paths, "cert.pem", "/key.pem", "")


class ChangeTests(OwnCase):
    """Files that change while they are served."""

    def test_new_pair_is_picked_up_on_the_next_refresh(self) -> None:
        name = self.add()
        before = self.own.certificates[name].certificate
        self.assertEqual(self.own.refresh(), [])
        self.now += timedelta(days=60)
        self.write(["shop.example.com"])
        self.assertEqual(self.own.refresh(), [name])
        after = self.own.certificates[name]
        self.assertNotEqual(after.certificate.fingerprint, before.fingerprint)
        self.assertGreater(after.certificate.not_after, before.not_after)

    def test_old_pair_is_served_until_both_new_files_are_written(self) -> None:
        """The old pair is served until both the new certificate and the new key are written."""
        name = self.add()
        before = self.own.certificates[name].certificate
        cert, key = make_pair(["shop.example.com"], self.now)
        Path(self.own.certificates[name].paths.cert).write_bytes(cert)
        self.assertEqual(self.own.refresh(), [name])
        self.assertIn("it is not the key of", self.own.certificates[name].problem)
        self.assertEqual(self.own.certificates[name].certificate, before)
        Path(self.own.certificates[name].paths.key).write_bytes(key)
        self.assertEqual(self.own.refresh(), [name])
        self.assertEqual(self.own.certificates[name].problem, "")
        self.assertNotEqual(self.own.certificates[name].certificate, before)

    def test_refused_for_a_while(self) -> None:
        """A pair that was not valid yet is accepted once it is, without any file changing."""
        name = self.add()
        before = self.own.certificates[name].certificate
        self.now += timedelta(days=2)
        self.write(["shop.example.com"])
        self.now -= timedelta(days=1)
        self.assertEqual(self.own.refresh(), [name])
        self.assertIn("not valid yet", self.own.certificates[name].problem)
        self.assertEqual(self.own.refresh(), [])
        self.assertEqual(self.begin().refresh(), [])
        self.now += timedelta(days=1)
        self.assertEqual(self.own.refresh(), [name])
        self.assertEqual(self.own.certificates[name].problem, "")
        self.assertNotEqual(self.own.certificates[name].certificate, before)
        self.assertEqual(self.own.refresh(), [])

    def test_new_pair_is_served_even_if_no_copy_can_be_stored(self) -> None:
        name = self.add()
        before = self.own.certificates[name].certificate
        copy = self.directory / "own" / f"{name}.pem"
        copy.unlink()
        copy.mkdir()
        self.write(["shop.example.com"])
        self.own.refresh()
        self.assertNotEqual(self.own.certificates[name].certificate, before)

    def test_certificate_is_still_served_after_its_files_are_deleted(self) -> None:
        """The certificate is still served after its files are deleted, even across a restart."""
        name = self.add()
        before = self.own.certificates[name].certificate
        Path(self.own.certificates[name].paths.cert).unlink()
        self.own.refresh()
        again = self.begin().certificates[name]
        self.assertEqual(again.certificate, before)
        self.assertIn("can't be read", again.problem)
        self.write(["shop.example.com"])
        own = self.begin()
        self.assertEqual(own.certificates[name].problem, "")

    def test_removing_a_certificate_leaves_its_files_in_place(self) -> None:
        name = self.add()
        paths = self.own.certificates[name].paths
        self.own.remove(name)
        self.assertEqual(self.begin().certificates, {})
        self.assertTrue(Path(paths.cert).exists())
        self.assertRaises(NotFoundError, self.own.remove, name)


class LeavingTests(OwnCase):
    """A machine leaves a cluster whose other machines have certificates from files."""

    def test_certificates_are_served_without_access_to_their_files(self) -> None:
        """The machine keeps serving those certificates without access to the files."""
        self.add()
        one = self.own.certificates["shop.example.com"]
        others = ReplicatedCertificates(self.directory / "files")
        others.publish("one", self.own.certificates)
        wild = FileCertificates(self.directory / "two", self.moment, tuple)
        name = wild.add(self.write(["*.example.com"]))
        others.publish("two", wild.certificates)

        import_peer_certificates(self.directory, "one")
        wild.remove(name)
        own = self.begin().certificates
        self.assertEqual(own["shop.example.com"].paths, one.paths)
        self.assertEqual((own[name].certificate.names, own[name].problem), ((name,), ""))
