"""Node version ranges, as npm and nvm interpret them."""

from datetime import date

from twisted.trial.unittest import SynchronousTestCase

from ood.model.values.node_versions import (
    NODE_VERSION,
    best_version,
    format_version,
    is_lts,
    parse_range,
    parse_version,
)

TODAY = date(2026, 12, 18)
TEXTS = "16.1.1 18.20.3 20.18.0 20.20.2 22.19.0 22.20.0 23.1.0 24.19.0 25.1.0"
VERSIONS = [parse_version(text) for text in TEXTS.split(" ")]


def chosen(text, today=TODAY):
    """Return the best of VERSIONS for a range, as text."""
    found = best_version(parse_range(text, today), VERSIONS, today)
    return None if found is None else format_version(found)


class RangeTests(SynchronousTestCase):
    def test_newest_matching_lts_is_chosen_or_else_the_newest_match(self):
        """The newest matching LTS version is chosen, or else the newest match."""
        table = {
            "22": "22.20.0",
            "v20.18.0": "20.18.0",
            "=20.18.0": "20.18.0",
            "20.x": "20.20.2",
            "20.18.*": "20.18.0",
            "~20.18": "20.18.0",
            "~20": "20.20.2",
            "^20 || ^22": "22.20.0",
            "^18.18.0||^20.9.0 || >=21.1.0": "24.19.0",
            ">=18": "24.19.0",
            ">= 18 <21": "20.20.2",
            ">=18,<21": "20.20.2",
            "18 - 20": "20.20.2",
            ">20 <24": "22.20.0",
            "<=20": "20.20.2",
            "23": "23.1.0",
            "*": "24.19.0",
            "": "24.19.0",
            "lts/*": "24.19.0",
            "lts/iron": "20.20.2",
            "lts/-2": "22.20.0",
            "18.17": None,
            ">=20 <20": None,
        }
        self.assertEqual({text: chosen(text) for text in table}, table)

    def test_release_lines_become_lts_in_their_first_october(self):
        """Even release lines, and all from 27 on, become LTS in their first October."""
        autumn = {major: is_lts(major, date(2026, 11, 1)) for major in (24, 25, 26, 27)}
        self.assertEqual(autumn, {24: True, 25: False, 26: True, 27: False})
        self.assertFalse(is_lts(26, date(2026, 9, 1)))
        self.assertTrue(is_lts(27, date(2027, 11, 1)))
        self.assertNotIn((20, 20, 2), parse_range("lts/*", TODAY))  # no longer supported

    def test_malformed_and_empty_ranges_are_rejected(self):
        """Malformed ranges are rejected, and the setting also rejects ranges that are empty."""
        for text in ("abc", "22abc", "lts/foo", "20;rm", "20.1.2.3", "9" * 300):
            with self.assertRaises(ValueError, msg=text):
                parse_range(text, TODAY)
        for value in ("<0", ">=20 <20", 1.5, True, ""):
            with self.assertRaises(ValueError, msg=value):
                NODE_VERSION.parse(value)

    def test_setting_accepts_a_plain_number_and_system(self):
        self.assertEqual([NODE_VERSION.parse(one) for one in (22, "system")], ["22", "system"])
