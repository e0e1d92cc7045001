"""Locating the service, sending the token only to it, and the hints when that fails."""

from __future__ import annotations

import json
import os
import shutil
import tempfile
from pathlib import Path
from unittest import mock

from twisted.trial.unittest import SynchronousTestCase

from ood.api.types import DEFAULT_PORT
from ood.cli.connection import access
from ood.cli.connection.access import (
    ANY_USER,
    find_access,
    is_port_hijacked,
    listening_user,
    not_running_error,
    resolve_home,
)
from ood.cli.settings.offline import change_settings
from ood.errors import OodError

HEAD = (
    "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout\n"
)

NOBODY = 65534


def row(address: str, port: int, user: int, state: str = "0A") -> str:
    return f"   0: {address}:{port:04X} 00000000:0000 {state} 0:0 00:0 0 {user} 0 12345 1\n"


class AccessTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.home = Path(self.mktemp()).absolute()
        self.home.mkdir()
        self.sockets = Path(self.mktemp())
        self.listen(row("0100007F", DEFAULT_PORT, os.geteuid()))
        (self.home / "api-token").write_text("secret-token\n")
        self.system_home = Path(self.mktemp()).absolute()
        self.patch(access, "SYSTEM_HOME", self.system_home)

    def listen(self, *rows: str) -> None:
        self.sockets.write_text(HEAD + "".join(rows))

    def refused(self, home: Path | None = None) -> str:
        error = self.assertRaises(OodError, find_access, home or self.home, self.sockets)
        self.assertTrue(error.hint)
        return str(error)

    def test_default_port_is_used_without_configuration(self) -> None:
        access = find_access(self.home, self.sockets)
        self.assertEqual((access.port, access.token), (DEFAULT_PORT, "secret-token"))

    def test_configured_port_is_used_if_none_is_announced(self) -> None:
        (self.home / "config.json").write_text(json.dumps({"settings": {"apiPort": 2100}}))
        self.listen(row("0100007F", 2100, os.geteuid()))
        self.assertEqual(find_access(self.home, self.sockets).port, 2100)

    def test_announced_port_overrides_the_configured_one(self) -> None:
        """The port announced by the running service overrides the configured one."""
        (self.home / "config.json").write_text(json.dumps({"settings": {"apiPort": 2100}}))
        (self.home / "run").mkdir()
        (self.home / "run" / "api.json").write_text(json.dumps({"port": 2200, "pid": 1}))
        self.listen(row("0100007F", 2200, os.geteuid()))
        self.assertEqual(find_access(self.home, self.sockets).port, 2200)

    def test_invalid_files_fall_back_to_the_default_port(self) -> None:
        """Invalid config.json and api.json files fall back to the default port."""
        for text in ("", "{", "[]", '{"settings": 1, "port": "x"}', '{"port": 99999}', "null"):
            (self.home / "config.json").write_text(text)
            (self.home / "run").mkdir(exist_ok=True)
            (self.home / "run" / "api.json").write_text(text)
            self.assertEqual(find_access(self.home, self.sockets).port, DEFAULT_PORT)

    def test_token_is_not_sent_to_a_listener_of_another_user(self) -> None:
        """The token is not sent to another user's program that took the port."""
        stranger = os.geteuid() + 12345
        self.listen(row("0100007F", DEFAULT_PORT, stranger))
        self.assertIn("is in use by a program of", self.refused())

    def test_listener_of_another_user_is_detected(self) -> None:
        """``is_taken`` detects another user's listener, as needed when a command outlives a
        restart.
        """
        stranger = os.geteuid() + 12345
        for user, taken in ((stranger, True), (os.geteuid(), False)):
            self.listen(row("0100007F", DEFAULT_PORT, user))
            self.assertIs(is_port_hijacked(self.home, DEFAULT_PORT, self.sockets), taken)

    def test_wildcard_listener_is_not_taken_for_the_service(self) -> None:
        """A wildcard listener is not taken for the service, which listens on 127.0.0.1."""
        self.listen(row("00000000", DEFAULT_PORT, os.geteuid()))
        self.assertIn("not running", self.refused())

    def test_error_without_a_listener_says_how_to_start_the_service(self) -> None:
        """Without a listener, the error names the home and the command to start the service."""
        self.listen(row("0100007F", DEFAULT_PORT, os.geteuid(), "01"))
        text = self.refused()
        self.assertIn(f"not running (state directory: {self.home}", text)
        self.assertIn(f"twistd -n ood --home {self.home}", text)

    def test_kernel_that_does_not_tell(self) -> None:
        """The listener check is skipped if the socket table is unavailable."""
        self.assertEqual(listening_user(1, self.sockets / "missing"), ANY_USER)
        self.assertEqual(find_access(self.home, self.sockets / "missing").token, "secret-token")

    def test_missing_home_is_reported_as_a_service_not_running(self) -> None:
        self.assertIn("not running", self.refused(self.home / "missing"))

    def test_settings_before_the_first_start(self) -> None:
        """Changing a setting creates the default home, but no other, which may be a typo."""
        default, other = self.home / "default", self.home / "other"
        with mock.patch.dict(os.environ, OOD_HOME=str(default)):
            change = {"httpPort": 8081}
            self.assertRaises(OodError, change_settings, other, change, not_running_error(other))
            change_settings(default, change, not_running_error(default))
        self.assertEqual(json.loads((default / "config.json").read_text())["settings"], change)
        self.assertFalse(other.exists())

    def test_user_without_a_home_is_pointed_to_the_system_home(self) -> None:
        self.system_home.mkdir()
        self.assertIn(f"there is one at {self.system_home}", self.refused(self.home / "missing"))

    def test_unrelated_directory_is_not_accepted_as_a_home(self) -> None:
        other = Path(self.mktemp()).absolute()
        other.mkdir()
        (other / "letters").mkdir()
        self.assertIn("is not an ood state directory", self.refused(other))

    def test_unreadable_token_suggests_sudo(self) -> None:
        """An unreadable token causes an error that says who can read it and suggests sudo."""
        home = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, home)
        home.chmod(0o755)
        (home / "api-token").touch(0o000)
        if os.geteuid() == 0:
            os.seteuid(NOBODY)  # root could read the file
            self.addCleanup(os.seteuid, 0)
        text = self.refused(home)
        self.assertIn(f"can read {home}/api-token", text)
        self.assertIn("sudo", text)


class HomeTests(SynchronousTestCase):
    def test_home_can_be_absolute_relative_or_start_with_a_tilde(self) -> None:
        """An explicit home can be absolute, relative, or start with ``~``."""
        self.assertEqual(resolve_home("/a/b"), Path("/a/b"))
        self.assertEqual(resolve_home("x"), Path.cwd() / "x")
        self.assertEqual(resolve_home("~/x"), Path.home() / "x")

    def test_default_home_depends_on_whether_the_user_is_root(self) -> None:
        """The default home is /var/lib/ood for root and ~/.ood for other users."""
        root = Path("/var/lib/ood")
        self.assertEqual(resolve_home(None), root if os.geteuid() == 0 else Path.home() / ".ood")
