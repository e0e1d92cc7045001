"""Reading public keys, and sshd's configuration."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from twisted.internet.task import Clock
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.api.commands.ssh_keys import KeyStore, parse_public_key
from ood.api.commands.sshd import SshdSettings
from ood.errors import ConflictError
from tests.support import sshd


def public(key) -> str:
    return key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()


KEY, OTHER = (public(ed25519.Ed25519PrivateKey.generate()) for _ in range(2))
DEFAULTS = "port 22\nacceptenv LANG\nacceptenv LC_*\nforcecommand none\n"


class PublicKeyTests(SynchronousTestCase):
    def test_key_is_read_as_people_save_it(self) -> None:
        encoded = KEY.split()[1]
        by_putty = (
            '---- BEGIN SSH2 PUBLIC KEY ----\r\nComment: "eddsa-\\\r\nkey"\r\n'
            f"{encoded[:64]}\r\n{encoded[64:]}\r\n---- END SSH2 PUBLIC KEY ----\r\n"
        )
        for text in (KEY, f" {KEY} Ann's laptop\r\n", by_putty):
            self.assertEqual(parse_public_key(text), KEY)
        ecdsa = public(ec.generate_private_key(ec.SECP256R1()))
        self.assertEqual(parse_public_key(ecdsa), ecdsa)

    def test_anything_else_is_refused_by_its_cause(self) -> None:
        weak = public(rsa.generate_private_key(65537, 1024))
        for text, cause in {
            "-----BEGIN OPENSSH PRIVATE KEY-----\nabc": "private key",
            weak: "fewer than 2048 bits",
            f"{KEY}\n{OTHER}": "one public key",
            f'command="sh" {KEY}': "one public key",
            KEY[:-8]: "one public key",
            "": "one public key",
        }.items():
            self.assertIn(cause, str(self.assertRaises(ValueError, parse_public_key, text)))

    def test_name_and_key_each_belong_to_one_entry(self) -> None:
        keys = KeyStore(None, Clock())
        keys.put("ann", KEY, ("a",))
        self.assertRaises(ConflictError, keys.put, "ann", OTHER, ("a",))
        self.assertRaises(ConflictError, keys.put, "bob", KEY, ("b",))
        secret = keys.stored["ann"].secret
        keys.put("ann", KEY, ("a", "b"))
        self.assertEqual((keys.name_of(secret), keys.stored["ann"].grants), ("ann", ("a", "b")))
        self.assertIsNone(keys.name_of(""))


class SshdTests(SynchronousTestCase):
    def obstacles(self, output: str) -> str:
        return " ".join(SshdSettings.parse("ood", output).obstacles(has_several_apps=True))

    def test_options_that_admit_the_account_raise_no_alarm(self) -> None:
        for more in (
            "",
            "allowusers ann\nallowusers o*@10.0.0.0/8",
            "denyusers ood@192.0.2.1\nallowgroups ood",
            "authenticationmethods publickey password,publickey",
            "authorizedkeysfile /etc/ssh/%u %h/.ssh/authorized_keys",
        ):
            self.assertEqual(self.obstacles(DEFAULTS + more), "", more)

    def test_option_that_excludes_the_account_is_named(self) -> None:
        for line in (
            "AllowUsers ann",
            "AllowGroups sudo",
            "DenyUsers *",
            "DenyGroups ood",
            "PubkeyAuthentication no",
            "AuthenticationMethods publickey,password",
            "AuthorizedKeysFile /etc/ssh/%u",
            "ChrootDirectory /srv",
        ):
            self.assertIn(line.split()[0], self.obstacles(DEFAULTS + line))
        self.assertIn("AcceptEnv", self.obstacles("port 22"))

    def test_forced_command_of_sshd_is_refused(self) -> None:
        SshdSettings.parse("ood", DEFAULTS).check_confines()
        settings = SshdSettings.parse("ood", "forcecommand internal-sftp")
        self.assertRaises(ConflictError, settings.check_confines)

    def ask_sshd(self, configuration: str) -> SshdSettings:
        if sshd.is_missing() or os.geteuid() != 0:
            raise SkipTest("needs sshd and root")
        Path("/run/sshd").mkdir(exist_ok=True)
        directory = Path(self.mktemp()).resolve()
        directory.mkdir()
        key, file = directory / "key", directory / "sshd_config"
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
        file.write_text(f"HostKey {key}\n{configuration}")
        return SshdSettings.ask([sshd.PROGRAM, "-f", str(file)], "ood")

    def test_forced_command_on_the_port_of_sshd_is_refused(self) -> None:
        template = "Port 2222\nMatch LocalPort {}\nForceCommand internal-sftp\n"
        self.ask_sshd(template.format(22)).check_confines()
        self.assertRaises(ConflictError, self.ask_sshd(template.format(2222)).check_confines)

    def test_forced_command_on_a_further_port_is_refused(self) -> None:
        forced = "Match LocalPort 2222\nForceCommand internal-sftp\n"
        for ports in ("Port 22\nPort 2222\n", "ListenAddress 127.0.0.1:2222\n"):
            self.assertRaises(ConflictError, self.ask_sshd(ports + forced).check_confines)

    def test_names_in_mixed_case_are_read(self) -> None:
        settings = SshdSettings.parse("ood", "Port 2222\nForceCommand internal-sftp\n")
        self.assertEqual(settings.port, 2222)
        self.assertRaises(ConflictError, settings.check_confines)

    def test_stopped_sshd_is_a_fault(self) -> None:
        self.patch(shutil, "which", lambda *_, **__: None)  # systemd may run this machine's own
        with socket.create_server(("127.0.0.1", 0)) as listener:
            port = listener.getsockname()[1]
            settings = SshdSettings.parse("ood", f"listenaddress 127.0.0.1:{port}")
            self.assertEqual(settings.faults(has_several_apps=False), [])
        [fault] = settings.faults(has_several_apps=False)
        self.assertEqual(fault.text, "sshd is not running")

    def test_configuration_that_sshd_cannot_read_is_refused(self) -> None:
        self.assertRaises(ConflictError, self.ask_sshd, "NoSuchOption yes\n")
