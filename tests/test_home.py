"""ood's home directory: its permissions, and one service per home."""

import json
import os
import shutil
import stat
import tempfile
from pathlib import Path
from unittest import SkipTest

from twisted.logger import formatEvent, globalLogPublisher
from twisted.trial.unittest import SynchronousTestCase

from ood.cli.connection.access import api_port
from ood.common.home import StateDirectory
from ood.common.paths import default_home
from ood.errors import StartupError

STRANGER = 54321
"""A user that owns nothing."""


class Opening(SynchronousTestCase):
    """Tests of :meth:`StateDirectory.open`."""

    def setUp(self):
        self.path = Path(self.mktemp()).absolute()
        self.home = StateDirectory(self.path)
        self.addCleanup(self.home.close)

    def mode(self, path):
        return stat.S_IMODE(path.stat().st_mode)

    def test_files_of_the_home_are_private(self):
        """Logs are private; other users can reach the sockets only if ood runs as root."""
        previous = os.umask(0)
        self.addCleanup(os.umask, previous)
        self.home.open()
        passage = 0o711 if os.geteuid() == 0 else 0o700
        self.assertEqual(
            [self.mode(path) for path in (self.path, self.home.run, self.home.logs)],
            [passage, passage, 0o700],
        )

    def test_second_service_on_the_same_home_fails(self):
        """A second service on the same home fails with the first one's pid."""
        self.home.open()
        self.home.write_api_port(2016)
        second = StateDirectory(self.path)
        error = self.assertRaises(StartupError, second.open)
        self.assertIn(f"(process {os.getpid()})", error.message)
        second.close()
        self.assertTrue((self.home.run / "api.json").exists())
        self.home.close()
        second.open()
        second.close()

    def test_api_port_is_announced_only_while_the_service_runs(self):
        """The CLI finds the API's port while the service runs, and only then."""
        self.home.open()
        self.home.write_api_port(2017)
        file = self.home.run / "api.json"
        self.assertEqual(json.loads(file.read_text()), {"port": 2017, "pid": os.getpid()})
        self.home.close()
        self.assertFalse(file.exists())

    def test_announcement_on_a_full_disk(self):
        """On a full disk the port is announced by a symlink, which needs no space."""
        self.home.open()
        self.home.write_api_port(2017)
        full = self.home.run / ".api.json.new"
        full.mkdir()  # simulates a full disk
        self.assertFalse(self.home.write_api_port(2018))
        self.assertEqual(api_port(self.path), 2018)
        full.rmdir()
        self.assertTrue(self.home.write_api_port(2018))
        self.assertEqual(json.loads((self.home.run / "api.json").read_text())["port"], 2018)

    def test_announcement_that_cannot_be_made(self):
        """If even the symlink fails, ood logs that and removes the stale announcement."""
        self.home.open()
        self.home.write_api_port(2017)
        (self.home.run / ".api.json.new").mkdir()
        self.patch(Path, "symlink_to", lambda *_: os.stat("/nowhere"))
        said = []
        globalLogPublisher.addObserver(said.append)
        self.addCleanup(globalLogPublisher.removeObserver, said.append)
        self.home.write_api_port(2018)
        self.assertFalse((self.home.run / "api.json").exists())
        self.assertIn("api.json", formatEvent(said[-1]))

    def test_no_place_for_it(self):
        """A home that can't be created gives an error that names it."""
        file = Path(self.mktemp())
        file.write_text("")
        error = self.assertRaises(StartupError, StateDirectory(file / "home").open)
        self.assertIn(str(file), error.message)
        self.assertIn("--home", error.hint)

    def test_certificates_that_can_not_be_read(self):
        """ood fixes the mode of its own certs directory, and reports a file in its place."""
        certificates = self.path / "certs"
        certificates.mkdir(parents=True)
        certificates.chmod(0)
        self.home.open()
        self.assertEqual(self.mode(certificates), 0o700)
        self.home.close()
        certificates.rmdir()
        certificates.write_text("")
        error = self.assertRaises(StartupError, self.home.open)
        self.assertIn(str(certificates), error.message)

    def test_directory_of_another_user(self):
        """If root left files in the home, the hint is to chown them, not to use a new home."""
        if os.geteuid() != 0:
            raise SkipTest("only root can give directories to others and be one of them")
        path = Path(tempfile.mkdtemp(prefix="ood-home-", dir="/tmp"))  # reachable by all users
        self.addCleanup(shutil.rmtree, path)
        (path / "certs").mkdir(mode=0o700)
        os.chown(path, STRANGER, STRANGER)
        os.seteuid(STRANGER)
        try:
            error = self.assertRaises(StartupError, StateDirectory(path).open)
        finally:
            os.seteuid(0)
        self.assertIn("certs: Permission denied", error.message)
        self.assertIn(f"chown -R --reference={path} {path}", error.hint)

    def test_apps_are_kept_out_of_hidden_directories(self):
        """Apps are kept out of hidden directories, where Express won't serve files."""
        (self.path / ".ood" / "apps" / "shop").mkdir(parents=True)  # left by an earlier ood
        (self.path / "ood-apps" / "shop").mkdir(parents=True)  # the user's own
        home = StateDirectory(self.path / ".ood")
        for _ in range(2):
            home.open()
            self.assertEqual(home.apps, self.path / "ood-apps-2")
            home.close()
        self.assertTrue((self.path / ".ood" / "apps" / "shop").is_dir())
        self.assertEqual(os.listdir(self.path / "ood-apps-2"), ["shop"])

    def test_hidden_home_after_a_crash(self):
        """An interrupted move of the apps directory is completed at the next start."""
        home = StateDirectory(self.path / ".ood")
        crash = self.patch(Path, "rename", lambda *_: os.stat("/nowhere"))
        home.open()
        home.close()
        self.assertEqual(home.apps, self.path / ".ood" / "apps")
        crash.restore()
        home.open()
        home.close()
        self.assertEqual(home.apps, self.path / "ood-apps")

    def test_home_comes_from_the_environment_or_depends_on_the_user(self):
        """The home is OOD_HOME, or else depends on the user who runs ood."""
        self.patch(os, "environ", {**os.environ, "OOD_HOME": "/srv/ood"})
        self.assertEqual(default_home(), Path("/srv/ood"))
        self.patch(os, "environ", {"HOME": "/home/test"})
        expected = "/var/lib/ood" if os.geteuid() == 0 else "/home/test/.ood"
        self.assertEqual(default_home(), Path(expected))
