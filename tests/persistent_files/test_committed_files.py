"""A commit changes a file that the app has written, too."""

import re
import shlex
import subprocess

from tests.persistent_files.test_handover import HandoverCase, put

FILE = "locales/it's.json"


class ConflictTests(HandoverCase):
    def setUp(self):
        super().setUp()
        self.commit("10 euros")
        put(self.current, FILE, text="10 euros, footer")

    def commit(self, text):
        number = self.build("server.js")
        put(self.path(number), FILE, text=text)
        self.switch(number)

    def follow(self, advice):
        line = re.search(rf"{advice}: (.*?)(?: && ood restart|$)", self.notes, re.M)[1]
        for command in line.split(" && "):
            subprocess.run(shlex.split(command.removeprefix("ood run shop -- ")), check=True)

    def test_release_without_digests_is_compared_by_size(self):
        for text, is_conflict in (("10 euros", False), ("100 euros", True)):
            (self.apps / f"shop/manifests/{self.app.release}.handover").write_text("{}")
            self.commit(text)
            self.assertEqual("committed" in self.notes, is_conflict)

    def test_printed_command_saves_the_version_that_it_replaces(self):
        self.commit("12 euros")
        self.follow("To use the committed version")
        saved = self.data / f".committed/{FILE}.replaced"
        self.assertEqual(saved.read_text(), "10 euros, footer")

    def test_file_that_no_commit_has_changed_is_no_conflict(self):
        for _ in range(2):
            self.commit("10 euros")
            self.assertNotIn("committed", self.notes)

    def test_each_update_reports_an_open_conflict_and_keeps_the_apps_version(self):
        for _ in range(2):
            self.commit("12 euros")
            self.assertIn(f"the committed {FILE} isn't in use", self.notes)
            self.assert_has(FILE, text="10 euros, footer")

    def test_printed_command_takes_the_latest_committed_version(self):
        self.commit("12 euros")
        self.commit("13 euros")
        self.follow("To use the committed version")
        self.assert_has(FILE, text="13 euros")
        self.commit("13 euros")
        self.assertNotIn("committed", self.notes)
        self.assert_has(FILE, text="13 euros")

    def test_printed_command_keeps_the_apps_version_until_the_next_change(self):
        self.commit("12 euros")
        self.follow("To keep the app's version")
        self.commit("12 euros")
        self.assertNotIn("committed", self.notes)
        self.commit("13 euros")
        self.assertIn("committed", self.notes)

    def test_committing_the_apps_version_is_no_conflict(self):
        self.commit("10 euros, footer")
        self.assertNotIn("committed", self.notes)
