"""The API token file: creation, permissions and errors."""

from __future__ import annotations

import stat
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.composition.foundation import load_or_create_token
from ood.errors import StartupError


class TokenTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.home = Path(self.mktemp())
        self.home.mkdir()
        self.file = self.home / "api-token"

    def test_token_is_created_once(self) -> None:
        """The first call creates the token, and later calls return the same one."""
        token = load_or_create_token(self.home)
        self.assertGreater(len(token), 40)
        self.assertEqual(load_or_create_token(self.home), token)
        self.assertEqual([path.name for path in self.home.iterdir()], ["api-token"])

    def test_only_the_owner_can_read_the_token(self) -> None:
        """The file has mode 0600, and a looser mode is corrected."""
        load_or_create_token(self.home)
        self.assertEqual(stat.S_IMODE(self.file.stat().st_mode), 0o600)
        self.file.chmod(0o644)
        load_or_create_token(self.home)
        self.assertEqual(stat.S_IMODE(self.file.stat().st_mode), 0o600)

    def test_damaged_file_is_an_error_and_is_left_unchanged(self) -> None:
        """A file without a valid token is an error and is left unchanged."""
        for content in (b"", b"short\n", b"\xff" * 40, b"two tokens\nin two lines of it\n"):
            self.file.write_bytes(content)
            error = self.assertRaises(StartupError, load_or_create_token, self.home)
            self.assertIn("api-token", str(error))
            self.assertEqual(self.file.read_bytes(), content)

    def test_error_for_a_missing_home_names_the_token_file(self) -> None:
        """A missing home directory causes an error that names the token file."""
        error = self.assertRaises(StartupError, load_or_create_token, self.home / "missing")
        self.assertIn("missing/api-token", str(error))
