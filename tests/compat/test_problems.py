"""The list of problems that the fourth release wrote still loads."""

from __future__ import annotations

import shutil
import socket

from tests.compat.surface import RELEASED
from tests.compat.test_site_data import HOST_NAME
from tests.problems.test_list import DATABASE, HOUR, MINUTE, ListCase


class ProblemTests(ListCase):
    def test_silenced_and_past_problems_are_kept_and_not_announced_again(self) -> None:
        self.successResultOf(self.problems.stopService())
        self.patch(socket, "gethostname", lambda: HOST_NAME)  # part of a problem's ID
        shutil.copyfile(RELEASED / "problems-4.json", self.path)
        self.clock.advance(2 * HOUR)
        self.troubles = [DATABASE]
        self.start()
        self.wait(2 * MINUTE)
        listed = self.problems.refresh()
        (lasting,) = listed.problems
        self.assertIsNotNone(lasting.silenced_until)
        self.assertEqual([problem.kind for problem in listed.ended], ["disk"])
        self.assertEqual(self.told(), [])
