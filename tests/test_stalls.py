"""An upgrade waits for a slow process, but not for one that hangs."""

from __future__ import annotations

import os
import sys
from pathlib import Path

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.procmon.service_exec import NewVersionError, check_new_version
from ood.system import stalls


class StallTests(SynchronousTestCase):
    def test_working_process_is_awaited_up_to_the_total_limit(self) -> None:
        clock = Clock()
        timer = stalls.StallTimer(os.getpid(), clock.seconds)
        expired = []
        for _ in range(4):
            clock.advance(stalls.TOTAL_SECONDS_MAX / 3)
            before = os.times().user
            while os.times().user == before:
                pass
            expired.append(timer.has_expired())
        self.assertEqual(expired, [False, False, False, True])

    def test_new_version_that_hangs_is_refused_in_plain_words(self) -> None:
        self.patch(stalls, "IDLE_SECONDS_MAX", 0.1)
        python = Path(self.mktemp()).absolute()
        python.write_text("#!/bin/sh\nexec sleep 600\n")
        python.chmod(0o755)
        self.patch(sys, "executable", str(python))
        error = self.assertRaises(NewVersionError, check_new_version, "home")
        self.assertIn("hangs while loading, so the old one keeps running", error.message)
