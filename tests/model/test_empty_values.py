"""Empty text, as from an unset shell variable, lifts no restriction."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.errors import InvalidError
from ood.model.schema import check_settable


class EmptyValueTests(SynchronousTestCase):
    def test_empty_restriction_is_refused_with_the_option_that_removes_it(self) -> None:
        keys = "allow deny basicAuthPaths forwardAuthHeaders allowOutgoing webAllow directories./a"
        for key, value, named in (
            *((key, text, key) for key in keys.split() for text in ("", " , ")),
            ("rules./admin", "allow=", "rules./admin.allow"),
            ("rules./admin", "bodyLimit=1M deny= deny=", "rules./admin.deny"),
            ("rules./admin", "rateLimit=", "rules./admin.rateLimit"),
            ("rules./admin", '{"allow": ""}', "rules./admin.allow"),
            ("rules", {"/admin": {"allow": ""}}, "rules./admin.allow"),
        ):
            error = self.assertRaises(InvalidError, check_settable, {key: value})
            self.assertIn(f"--unset {named}", str(error))

    def test_deliberate_removals_and_other_empty_values_are_accepted(self) -> None:
        rule = {"allow": [], "deny": None, "rateLimit": ""}
        check_settable({"allow": None, "deny": [], "args": "", "env.A": "", "rules./a": rule})
        check_settable({"rules./a": "headers.Server= rateLimit=off", "headers.Server": ""})
