"""Everyday words for schedules, intervals and keys."""

from twisted.trial.unittest import SynchronousTestCase

from ood.errors import InvalidError
from ood.model.document import App, Settings, to_plain
from ood.model.schema import changed_app, changed_settings

APP = App(cwd="/srv/a", port=3000, update_schedule="1 1 * * *")


class WordTests(SynchronousTestCase):
    def test_words_are_stored_as_values_that_older_versions_read(self):
        for key, word, stored in (
            ("backupInterval", "hourly", 3_600_000),
            ("backupInterval", "Daily", 86_400_000),
            ("updateCheck", "off", 0),
            ("updateSchedule", "daily", "0 0 * * *"),
            ("updateSchedule", "04:00", "0 4 * * *"),
            ("updateSchedule", "off", None),
            ("cronRestart", "Saturday at 4:30", "30 4 * * sat"),
        ):
            self.assertEqual(to_plain(changed_app("a", APP, {key: word})).get(key), stored)

    def test_unknown_key_gets_every_key_that_contains_it(self):
        error = self.assertRaises(InvalidError, changed_app, "a", APP, {"packages": "jq"})
        self.assertIn("extraPackages or systemPackages", error.message)

    def test_key_of_an_app_is_not_taken_for_a_typo(self):
        error = self.assertRaises(
            InvalidError, changed_settings, Settings(), {"backupInterval": "1h"}
        )
        self.assertIn("--app", error.message)
