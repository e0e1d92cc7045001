"""``ood help TOPIC``: the manual in the terminal."""

from __future__ import annotations

import configparser
import os
import re
from pathlib import Path

from ood.cli.help import PAGES
from ood.cli.manual.__main__ import GENERATED
from ood.cli.manual.rendering import render_page
from ood.cli.topics import ALIASES, FOLDERS, GUIDES, INSTALLED, REFERENCE, find_page, topics
from tests.cli.support import CliCase
from tests.compat.surface import released
from tests.support.pages import PAGES as ALL_PAGES
from tests.support.terminal import Terminal, plain

ROOT = Path(__file__).parents[2]


class ManualTests(CliCase):
    def assert_shows(self, topic: str, page: str) -> None:
        self.assertIn((ROOT / f"docs/{page}.md").read_text(), self.ood("help", *topic.split()).out)

    def test_every_listed_topic_shows_its_page(self) -> None:
        listed = self.ood("help").out.replace(",", "").split()
        for folder, prefix in ((GUIDES, ""), (REFERENCE, "reference/")):
            self.assertTrue(topics(folder))
            for topic in topics(folder):
                self.assertIn(topic, listed)
                self.assert_shows(prefix + topic, f"{folder}/{topic}")

    def test_guide_with_the_name_of_a_command_points_to_its_options(self) -> None:
        self.assert_shows("cron", "guides/cron")
        self.assertTrue(self.ood("help", "cron").out.endswith("`ood cron --help`\n"))
        self.assertIn("Usage: ood cron add", self.ood("help", "cron", "add").out)

    def test_topic_may_be_typed_with_spaces(self) -> None:
        self.assert_shows("build command", "guides/build-command")

    def test_released_topics_and_aliases_have_pages(self) -> None:
        for topic in (*released("topics.txt"), *ALIASES):
            self.assertIsNotNone(find_page(topic), topic)
        self.assert_shows("cloudflare", "guides/behind-cloudflare")

    def test_terminal_shows_links_as_commands(self) -> None:
        environment = {**os.environ, "PAGER": "cat"}
        with Terminal("help", "installing", environment=environment) as terminal:
            self.assertEqual(terminal.ended(), 0)
        text = " ".join(plain(terminal.seen).split())
        self.assertIn("(ood help upgrading)", text)
        self.assertIn("(ood help reference/apt-repository)", text)

    def test_long_words_in_tables_are_not_truncated(self) -> None:
        self.assertEqual(render_page(f"| Path |\n|---|\n| {'x' * 300} |", GUIDES).count("x"), 300)

    def test_generated_pages_are_up_to_date(self) -> None:
        for name, generate in GENERATED.items():
            self.assertTrue(
                (ROOT / name).read_text() == generate(), "run: python -m ood.cli.manual"
            )

    def test_command_name_shows_the_help_of_the_command(self) -> None:
        """A command name shows the command's help, which refers to the related page."""
        for command, topic in PAGES.items():
            self.assertIn(f"\nMore: ood help {topic}\n", self.ood("help", command).out)
            self.assertTrue(self.ood("help", topic).out.startswith("# "), topic)

    def test_command_leads_to_the_page_that_its_name_hides(self) -> None:
        for name in ("releases", "snapshots", "takeover"):
            self.assertTrue(self.ood("help", name).out.endswith(f" ood help reference/{name}\n"))

    def test_unknown_topics_and_outside_files_are_rejected(self) -> None:
        """Unknown topics are rejected, and files outside the manual can't be shown."""
        for name in ("nothing", "../README", "/etc/passwd", "raft-spec"):
            self.assertEqual(self.ood("help", name).status, 2, name)

    def test_pages_are_installed_where_help_looks_for_them(self) -> None:
        """setup.cfg installs the pages where ``ood help`` looks for them."""
        setup = configparser.ConfigParser()
        setup.read(ROOT / "setup.cfg")
        expected = {f"{INSTALLED}/{folder}": f"docs/{folder}/*.md" for folder in FOLDERS}
        self.assertEqual(dict(setup["options.data_files"]), expected)

    def test_topics_that_messages_and_pages_name_exist(self) -> None:
        files = (*ROOT.glob("ood/**/*.py"), *ROOT.glob("ood/**/*.*js"), *ALL_PAGES)
        text = "".join(path.read_text() for path in files)
        named = re.findall(r"ood help ([a-z/-]+)|\b(docs/[a-z/-]+\.md)", text)
        missing = {topic for topic in {*map("".join, named)} if self.ood("help", topic).status}
        self.assertEqual(missing, set())
