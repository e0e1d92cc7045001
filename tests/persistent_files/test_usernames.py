"""Names of the system users that ood creates for apps."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.system.users.usernames import NAME_LENGTH_MAX, choose_username


class UserNameTests(SynchronousTestCase):
    def test_same_app_in_many_homes(self) -> None:
        """Apps of the same name in different homes get distinct users, and each finds its own
        again.
        """
        for app in ("shop", "www.shop.example", "a-very-long-name-of-an-app.example.com"):
            homes: dict[str, str] = {}
            for number in range(6):
                home = f"/srv/{number}/apps/{app}/data"
                name, exists = choose_username(app, home, homes.get)
                self.assertFalse(exists)
                self.assertNotIn(name, homes)
                self.assertLessEqual(len(name), NAME_LENGTH_MAX)
                homes[name] = home
                self.assertEqual(choose_username(app, home, homes.get), (name, True))
