"""Certificates and keys in the formats that CAs, Windows and copy-and-paste produce."""

from __future__ import annotations

import base64
from datetime import datetime, timezone
from unittest import TestCase

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import pkcs7, pkcs12

from ood.certs.formats import PasswordError, read_certificates, read_key, without_password
from tests.certs.pki import Authority, make_pair

PEM, DER = serialization.Encoding.PEM, serialization.Encoding.DER
PKCS8 = serialization.PrivateFormat.PKCS8
OLD = serialization.PrivateFormat.TraditionalOpenSSL
OPENSSH = serialization.PrivateFormat.OpenSSH
PLAIN = serialization.NoEncryption()
SECRET = "geheim: Größe".encode()
LOCKED = serialization.BestAvailableEncryption(SECRET)


class FormsCase(TestCase):
    """One certificate with its chain and its key."""

    def setUp(self) -> None:
        authority = Authority("Bücher CA")
        cert, self.key = authority.pair("shop.example.com")
        self.chain = [cert, authority.pem]
        self.pem = b"".join(self.chain)
        self.certificates = [x509.load_pem_x509_certificate(one) for one in self.chain]
        self.private = serialization.load_pem_private_key(self.key, None)

    def container(self, encryption: serialization.KeySerializationEncryption) -> bytes:
        own, *others = self.certificates
        return pkcs12.serialize_key_and_certificates(
            "Müller".encode(), self.private, own, others, encryption
        )


def saved(pem: bytes) -> dict[str, bytes]:
    """Return variants of a PEM file as editors, mail and the clipboard alter it."""
    text = pem.decode()
    return {
        "CRLF": text.replace("\n", "\r\n").encode(),
        "CR": text.replace("\n", "\r").encode(),
        "Notepad's Unicode": text.encode("utf-16"),
        "Notepad's UTF-8": text.encode("utf-8-sig"),
        "after a remark": ("friendlyName: Müller\n" + text).encode("windows-1252"),
        "a remark in UTF-16": ("friendlyName: Müller\n" + text).encode("utf-16"),
        "indented, as in YAML": text.replace("\n", "  \n  ").encode(),
        "escaped, as in JSON": text.replace("\n", "\\n").encode(),
        "no last line end": text.rstrip().encode(),
    }


class ReadTests(FormsCase):
    def test_same_certificates_are_read_from_every_format(self) -> None:
        forms = saved(self.pem) | {
            "PKCS#7": pkcs7.serialize_certificates(self.certificates, DER),
            "PKCS#7 as PEM": pkcs7.serialize_certificates(self.certificates, PEM),
            "PKCS#12": self.container(PLAIN),
            "key first": self.key + self.pem,
        }
        for form, content in forms.items():
            with self.subTest(form):
                self.assertCountEqual(read_certificates(content), self.chain)
        der = self.certificates[0].public_bytes(DER)
        for form, content in {"DER": der, "without BEGIN": base64.encodebytes(der)}.items():
            with self.subTest(form):
                self.assertEqual(read_certificates(content), self.chain[:1])

    def test_same_key_is_read_from_every_format(self) -> None:
        forms = saved(self.key) | {
            "DER": self.private.private_bytes(DER, PKCS8, PLAIN),
            "old PEM": self.private.private_bytes(PEM, OLD, PLAIN),
            "old DER": self.private.private_bytes(DER, OLD, PLAIN),
            "PKCS#12": self.container(PLAIN),
            "behind certificates": self.pem + self.key,
        }
        for form, content in forms.items():
            with self.subTest(form):
                self.assertEqual(read_key(content), self.key)

    def test_missing_and_wrong_passwords_get_distinct_errors(self) -> None:
        """Missing and wrong passwords get distinct errors, and the right one decrypts the key."""
        forms = {
            "PEM": self.private.private_bytes(PEM, PKCS8, LOCKED),
            "old PEM": self.private.private_bytes(PEM, OLD, LOCKED),
            "DER": self.private.private_bytes(DER, PKCS8, LOCKED),
            "PKCS#12": self.container(LOCKED),
        }
        for form, content in forms.items():
            with self.subTest(form):
                with self.assertRaisesRegex(PasswordError, "password"):
                    read_key(content)
                with self.assertRaisesRegex(PasswordError, "wrong"):
                    read_key(content, b"something else")
                opened = without_password(content, SECRET)
                self.assertEqual(read_key(opened), self.key)
                if form == "PKCS#12":
                    self.assertEqual(read_certificates(opened), self.chain)


class RefusedTests(FormsCase):
    def test_file_without_a_certificate_is_described_in_the_error(self) -> None:
        """The error for a file without a usable certificate says what the file contains."""
        request = b"-----BEGIN CERTIFICATE REQUEST-----\nMA==\n-----END CERTIFICATE REQUEST-----\n"
        damaged = b"-----BEGIN CERTIFICATE-----\nMA==\n-----END CERTIFICATE-----\n"
        for content, words in (
            (self.key, "but a key"),
            (self.private.private_bytes(DER, PKCS8, PLAIN), "no certificate in it"),
            (request, "a certificate request"),
            (damaged, "is damaged"),
            (b"\xfe\xed\xfe\xed\0\0\0\2", "Java keystore"),
            (b"PK\x03\x04\x14\0", "unpack it"),
            (b"", "it is empty"),
            (b"rubbish", "no certificate in it; supported formats: PEM, DER"),
            (self.pem[:300], "truncated"),
        ):
            with self.subTest(words), self.assertRaisesRegex(ValueError, words):
                read_certificates(content)

    def test_file_without_a_key_is_described_in_the_error(self) -> None:
        """The error for a file without a usable key says what the file contains."""
        ssh = self.private.private_bytes(PEM, OPENSSH, PLAIN)
        public = self.private.public_key().public_bytes(
            PEM, serialization.PublicFormat.SubjectPublicKeyInfo
        )
        now = datetime.now(timezone.utc)
        for content, words in (
            (self.pem, "but a certificate"),
            (self.certificates[0].public_bytes(DER), "no private key in it"),
            (ssh, "an SSH key"),
            (public, "only a public key"),
            (make_pair(["a.test"], now)[1][:90], "truncated"),
        ):
            with self.subTest(words), self.assertRaisesRegex(ValueError, words):
                read_key(content)
