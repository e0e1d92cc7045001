"""Which files are watched, and when a change leads to a restart."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.errors import InvalidError
from ood.model.schema import check_app
from ood.model.values.globs import Globs
from ood.procmon.core.watch_policy import (
    IN_A_ROW_MAX,
    PAUSE_SECONDS_MAX,
    QUIET_SECONDS,
    WAIT_SECONDS_MAX,
    IgnoredPaths,
    RestartDebouncer,
)

MEANT = (
    ("node_modules", "node_modules/x/index.js"),
    ("node_modules", "packages/a/node_modules/x.js"),
    ("*.json", "data/a.json"),
    ("./logs/", "logs/today/1.txt"),
    ("logs/*.txt", "logs/1.txt"),
    ("data/**/cache", "data/cache"),
    ("data/**/cache", "data/a/b/cache/x"),
    ("**/gen", "a/b/gen/x.js"),
    ("public/**", "public/a/b.css"),
    ("*.{css,sc?s}", "a/b.scss"),
    ("[ab].js", "b.js"),
    ("[!ab].js", "c.js"),
    ("/dist", "dist/x.js"),
)
NOT_MEANT = (
    ("*.json", "data/a.jsonx"),
    ("logs/*.txt", "logs/old/1.txt"),
    ("logs/*.txt", "x/logs/1.txt"),
    ("[!ab].js", "a.js"),
    ("a.c", "abc"),
    ("data/**/cache", "data/caches/x"),
)


class GlobTests(SynchronousTestCase):
    def test_name_matches_anywhere_and_path_matches_from_the_root(self) -> None:
        """A name matches anywhere, a path matches from the root, and both cover descendants."""
        for glob, path in MEANT:
            self.assertTrue(Globs([glob]).cover(path), (glob, path))
        for glob, path in NOT_MEANT:
            self.assertFalse(Globs([glob]).cover(path), (glob, path))
        self.assertFalse(Globs([]).cover("x"))

    @given(st.text(min_size=1, max_size=30), st.text(max_size=30))
    def test_any_text_is_a_valid_glob_or_is_refused(self, glob: str, path: str) -> None:
        """Any text is either a valid glob or refused as an invalid pattern."""
        try:
            Globs([glob]).cover(path)
        except ValueError as error:
            self.assertIn("isn't a valid pattern", str(error))

    def test_watch_takes_a_boolean_or_paths_and_ignore_watch_globs(self) -> None:
        values = {"cwd": "/x", "port": 3001}
        self.assertIs(check_app("x", {**values, "watch": "yes"}).watch, True)
        self.assertIs(check_app("x", {**values, "watch": []}).watch, False)
        app = check_app("x", {**values, "watch": "src,lib", "ignoreWatch": ["a b", "*.x"]})
        self.assertEqual((app.watch, app.ignore_watch), (("src", "lib"), ("a b", "*.x")))
        for wrong in ({"watch": 3}, {"watch": [""]}, {"ignoreWatch": ["[z-a]"]}):
            self.assertRaises(InvalidError, check_app, "x", {**values, **wrong})


class IgnoredTests(SynchronousTestCase):
    """Paths that are ignored by default."""

    def test_dependencies_data_and_hidden_files_are_ignored_by_default(self) -> None:
        """Dependencies, runtime data and hidden files are ignored unless watched by name."""
        ignored = IgnoredPaths(["sent"])
        for path in (
            *("node_modules/a/b.js", ".git/HEAD", "x/.server.js.swp", "logs/a", "x/y.log"),
            *(
                "data.db-wal",
                "server.js~",
                ".env.d~",
                "public/uploads/a.png",
                "sent/a.js",
                "4913",
                ".cache/x",
            ),
        ):
            self.assertTrue(ignored.covers(path, ""), path)
        for path in ("server.js", "lib/a.mjs", ".env", ".env.local", "views/x.html", "log/a.js"):
            self.assertFalse(ignored.covers(path, ""), path)
        self.assertFalse(ignored.covers("node_modules/mine/a.js", "node_modules/mine"))
        self.assertTrue(ignored.covers("node_modules/mine/node_modules/a.js", "node_modules/mine"))
        self.assertTrue(ignored.covers("sent/x", "sent"), "the user's own globs always hold")


class PaceTests(SynchronousTestCase):
    """When to restart."""

    def test_restart_is_due_after_a_quiet_period_or_a_maximum_wait(self) -> None:
        """A restart is due after a quiet period, but at most WAIT_SECONDS_MAX after the first
        change.
        """
        pace = RestartDebouncer()
        self.assertIsNone(pace.due())
        pace.add("a", 10.0)
        self.assertEqual(pace.due(), 10.0 + QUIET_SECONDS)
        for step in range(100):
            pace.add("a", 10.0 + step * 0.1)
        self.assertEqual(pace.due(), 10.0 + WAIT_SECONDS_MAX)

    def test_first_changed_files_are_named(self) -> None:
        pace = RestartDebouncer()
        for name in ("a", "b", "a"):
            pace.add(name, 0.0)
        self.assertEqual(pace.begin(), "a, b")
        for name in "abcde":
            pace.add(name, 0.0)
        self.assertEqual(pace.begin(), "a, b, c and more")
        self.assertIsNone(pace.due())

    def test_an_app_that_writes(self) -> None:
        """An app that changes a watched file at each start is restarted with a growing delay."""
        pace, now, pauses = RestartDebouncer(), 0.0, []
        for _ in range(IN_A_ROW_MAX + 6):
            pace.add("state.json", now)
            due = pace.due()
            assert due is not None
            pauses.append(due - now)
            now = due
            pace.begin()
            pace.end(now)
        self.assertLess(max(pauses[:IN_A_ROW_MAX]), 1.0)
        self.assertAlmostEqual(pauses[-1], PAUSE_SECONDS_MAX)
        pace.add("state.json", now + 600.0)
        pace.begin()
        self.assertEqual(pace.pause, 0.0, "after a rest nothing is held against it")
