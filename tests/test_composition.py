"""The service as a whole: announcing readiness, and failing to start."""

from pathlib import Path

from twisted.application.service import Service
from twisted.logger import formatEvent, globalLogPublisher
from twisted.trial.unittest import SynchronousTestCase

import ood
from ood.common.home import StateDirectory
from ood.composition import OodService
from ood.errors import StartupError
from ood.model.document import Settings
from ood.net.systemd import SystemdNotifier


class Broken(Service):
    """A part that can't be started."""

    def startService(self):
        raise StartupError("can't write /x: No space left on device", "free some disk space")


class Starting(SynchronousTestCase):
    """:meth:`OodService.startService`."""

    def test_what_is_ready(self):
        """The ready message gives ood's version, ports and home."""
        said = []
        globalLogPublisher.addObserver(said.append)
        self.addCleanup(globalLogPublisher.removeObserver, said.append)
        home = StateDirectory(Path(self.mktemp()))
        home.open()
        self.addCleanup(home.close)
        settings = Settings(http_port=8000, https_port=0)
        OodService(home, settings, SystemdNotifier({}, 0)).startService()
        line = f"ood {ood.__version__} is ready: HTTP on port 8000, HTTPS on port none, home "
        self.assertEqual(formatEvent(said[-1]), f"{line}{home.path}")

    def test_ready_when_it_can_be_stopped(self):
        """Readiness is announced only once the reactor runs and can handle signals."""
        home = StateDirectory(Path(self.mktemp()))
        home.open()
        self.addCleanup(home.close)
        waiting = []
        OodService(
            home, Settings(), SystemdNotifier({}, 0), when_running=waiting.append
        ).startService()
        self.assertFalse((home.run / "api.json").exists())
        waiting.pop()()
        self.assertTrue((home.run / "api.json").exists())

    def test_part_that_can_not_be_started(self):
        """The process exits with one line that says what to do, and announces nothing."""
        home = StateDirectory(Path(self.mktemp()))
        home.open()
        self.addCleanup(home.close)
        service = OodService(home, Settings(), SystemdNotifier({}, 0))
        Broken().setServiceParent(service)
        error = self.assertRaises(SystemExit, service.startService)
        line = "ood: can't write /x: No space left on device (free some disk space)"
        self.assertEqual(str(error), line)
        self.assertFalse((home.run / "api.json").exists())
