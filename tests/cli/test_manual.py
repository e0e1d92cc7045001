"""``ood help TOPIC``: the manual in the terminal."""

from __future__ import annotations

import configparser
import re
from pathlib import Path

from ood.cli.help import PAGES
from ood.cli.manual.topics import INSTALLED, TOPICS, page
from tests.cli.support import CliCase

ROOT = Path(__file__).parents[2]


class ManualTests(CliCase):
    def test_every_topic_is_listed_and_has_a_page(self) -> None:
        """``ood help`` lists every topic, and each topic has a page."""
        listed = self.ood("help").out
        for topic in TOPICS:
            self.assertTrue(self.ood("help", f"{topic}.md").out.startswith("# "), topic)
            self.assertIn(topic, listed)

    def test_command_name_shows_the_help_of_the_command(self) -> None:
        """A command name shows the command's help, which refers to the related page."""
        for command, topic in PAGES.items():
            self.assertTrue(self.ood("help", command).out.endswith(f"\nMore: ood help {topic}\n"))
            self.assertTrue(self.ood("help", topic).out.startswith("# "), topic)
        self.assertIn("# HTTPS", self.ood("help", "https").out)

    def test_unknown_topics_and_outside_files_are_rejected(self) -> None:
        """Unknown topics are rejected, and files outside the manual can't be shown."""
        for name in ("nothing", "../README", "/etc/passwd", "raft-spec"):
            self.assertEqual(self.ood("help", name).status, 2, name)

    def test_pages_are_installed_where_help_looks_for_them(self) -> None:
        """setup.cfg installs the pages where ``ood help`` looks for them."""
        setup = configparser.ConfigParser()
        setup.read(ROOT / "setup.cfg")
        self.assertEqual(setup["options.data_files"][INSTALLED].strip(), "docs/*.md")

    def test_named_pages_exist(self) -> None:
        """Every page that ood's source mentions exists."""
        for path in (ROOT / "ood").rglob("*.py"):
            for name in re.findall(r"docs/([a-z-]+)\.md", path.read_text()):
                self.assertIsNotNone(page(name), f"{path.name}: {name}")
