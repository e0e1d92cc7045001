"""Installing the guard's files: world-readable, and written only when needed."""

import shutil
import stat
import subprocess
from pathlib import Path

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.errors import StartupError
from ood.procmon.monitor import PRELOAD_ENTRY, install_preload


class Installing(SynchronousTestCase):
    """:func:`install_preload`."""

    def setUp(self):
        self.run_directory = Path(self.mktemp()).absolute()
        self.run_directory.mkdir()

    def install(self):
        return Path(install_preload(self.run_directory))

    def test_everybody_can_read_them(self):
        """The entry point is readable by other users."""
        entry = self.install()
        self.assertEqual(entry.name, PRELOAD_ENTRY)
        self.assertEqual(stat.S_IMODE(entry.stat().st_mode), 0o644)
        self.assertEqual(stat.S_IMODE(entry.parent.stat().st_mode), 0o755)

    def test_only_a_link_to_a_database_of_pglite_passes_for_a_directory(self):
        if not shutil.which("node"):
            raise SkipTest("it needs node")
        for name in ("pgdata", "uploads"):
            (self.run_directory / f"shared-{name}").mkdir()
            (self.run_directory / name).symlink_to(f"shared-{name}")
        (self.run_directory / "pgdata/PG_VERSION").touch()
        module = str(self.install().with_name("pglite.cjs"))
        code = "['pgdata', 'uploads'].map((name) => fs.lstatSync(name).isDirectory()).join()"
        found = subprocess.check_output(("node", "-r", module, "-p", code), cwd=self.run_directory)
        self.assertEqual(found, b"true,false\n")

    def test_a_full_disk_does_not_keep_a_service_from_starting_again(self):
        """Intact files are not rewritten."""
        entry = self.install()
        before = {path: path.stat().st_ino for path in entry.parent.iterdir()}
        for path in before:
            (entry.parent / f".{path.name}.new").mkdir()  # makes any write fail
        self.assertEqual(self.install(), entry)
        self.assertEqual({path: path.stat().st_ino for path in before}, before)

    def test_older_files_are_kept_while_workers_may_load_them(self):
        """Older versions' files are kept while workers may still load them."""
        old = self.run_directory / "guard-0123456789ab"
        old.mkdir()
        install_preload(self.run_directory, in_use=True)
        self.assertTrue(old.exists())
        self.install()
        self.assertFalse(old.exists())

    def test_damaged_files_are_made_anew(self):
        """Wrong content, mode or file type is repaired, and nothing is written through a link."""
        entry = self.install()
        content = entry.read_bytes()
        elsewhere = self.run_directory / "elsewhere"
        elsewhere.write_bytes(content)
        damages = [
            lambda: entry.write_bytes(content[:10]),
            lambda: entry.chmod(0o600),
            entry.unlink,
            lambda: (entry.unlink(), entry.symlink_to(elsewhere)),
        ]
        for damage in damages:
            damage()
            self.install()
            self.assertEqual(entry.read_bytes(), content)
            self.assertEqual(stat.S_IMODE(entry.lstat().st_mode), 0o644)
            self.assertFalse(entry.is_symlink())

    def test_what_can_not_be_written_is_an_error(self):
        """The error names the directory and has a hint."""
        entry = self.install()
        entry.unlink()
        (entry.parent / f".{entry.name}.new").mkdir()
        error = self.assertRaises(StartupError, self.install)
        self.assertIn(str(entry.parent), error.message)
        self.assertTrue(error.hint)
