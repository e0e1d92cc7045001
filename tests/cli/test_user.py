"""``ood user``: managing the users of the web page."""

from __future__ import annotations

import sys

from tests.cli.support import CliCase, Result, piped


class UserTests(CliCase):
    def add(self, *arguments: str, password: str = "correct horse\n") -> Result:
        self.patch(sys, "stdin", piped(password))
        return self.ood("user", "add", *arguments)

    def test_add_list_remove(self) -> None:
        """Users can be added, listed and removed."""
        self.assertIn("no users yet", self.ood("user", "list").out)
        self.assertEqual(
            self.add("ann", "--whole-server").out,
            "ann can log in to the web interface (access: full).\n",
        )
        self.assertIn("read-only", self.add("Bob B.", "--read-only").out)
        users = self.ood("user", "list", "--json").value["users"]
        self.assertEqual(
            users, [{"name": "Bob B.", "readOnly": True}, {"name": "ann", "readOnly": False}]
        )
        self.assertEqual(self.ood("user", "remove", "ann").status, 0)
        self.assertEqual(self.ood("user", "remove", "ann").status, 1)

    def test_role_can_change_without_a_new_password(self) -> None:
        """``--keep-password`` changes a user's role without a new password."""
        self.add("ann", "--whole-server")
        self.assertIn(
            "read-only", self.ood("user", "add", "ann", "--read-only", "--keep-password").out
        )

    def test_new_user_needs_a_role_before_a_password(self) -> None:
        result = self.add("ann", password="")
        self.assertEqual(result.status, 1)
        self.assertIn("ood user add ann --whole-server", result.err)
        self.assertEqual(self.ood("user", "list", "--json").value["users"], [])

    def test_new_password_needs_no_role(self) -> None:
        self.add("ann", "--whole-server")
        self.assertIn("access: full", self.add("ann", password="another secret\n").out)

    def test_short_password_is_rejected(self) -> None:
        result = self.add("ann", "--read-only", password="short\n")
        self.assertEqual(result.status, 1)
        self.assertIn("8 to 512 bytes", result.err)
