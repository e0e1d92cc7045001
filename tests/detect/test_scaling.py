"""What an app's packages imply for running several workers."""

from __future__ import annotations

from unittest import TestCase

from ood.detect.runtime.scaling import scaling_limits


class SharingTests(TestCase):
    def test_packages_that_limit_scaling_are_told_from_look_alikes(self) -> None:
        """Single-worker, sticky-session and SQLite packages are told from look-alikes."""
        for packages, known in (
            (("express",), (False, False, False)),
            (("node-red",), (True, False, False)),
            (("express", "lowdb"), (True, False, False)),
            (("socket.io", "express"), (False, True, False)),
            (("express-session",), (False, True, False)),
            (("express-session", "connect-flash"), (False, True, False)),
            (("express-session", "connect-redis"), (False, False, False)),
            (("express-session", "connect-session-sequelize"), (False, False, False)),
            (("express-session", "session-file-store"), (False, False, False)),
            (("express-session", "express-mysql-session"), (False, False, False)),
            (("cookie-session",), (False, False, False)),
            (("better-sqlite3",), (False, False, True)),
            (("node-sqlite3-wasm",), (False, False, True)),
            (("node:sqlite",), (False, False, True)),
        ):
            found = scaling_limits(packages)
            shown = (bool(found.single_worker), bool(found.sticky), bool(found.remark))
            self.assertEqual(shown, known, packages)
