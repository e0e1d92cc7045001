"""Declaring an access rule is enough for the rest of ood to respect it."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.model.document import App
from ood.model.settings.key import Group, Key, Restriction, keys_where
from ood.model.values.kinds import TEXT


class NewAccessRuleTests(SynchronousTestCase):
    def test_rule_that_is_in_no_list_gets_every_precaution(self) -> None:
        script = Path(__file__).with_name("new_access_rule.py")
        with_rule, without = json.loads(subprocess.check_output([sys.executable, script]))
        self.assertEqual([name for name, taken in with_rule.items() if not taken], [])
        self.assertEqual([name for name, taken in without.items() if taken], [])

    def test_rule_that_requests_could_bypass_cannot_be_declared(self) -> None:
        for half in ({"for_proxy": True}, {"proxied": True}):
            with self.assertRaisesRegex(TypeError, "needs for_proxy and proxied"):
                Key(TEXT, "", restriction=Restriction.APP, **half)

    def test_access_settings_that_see_every_request_declare_their_restriction(self) -> None:
        def is_undeclared(key: Key) -> bool:
            return key.group is Group.ACCESS and key.proxied and not key.restricts_visitors

        self.assertEqual(keys_where(App, is_undeclared), ())
