"""Restart decisions for the sequences of deaths in ``tests/procmon/restarts``."""

from __future__ import annotations

import re
import signal
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.procmon.core import restart

SCENARIOS = Path(__file__).parent / "restarts"
DEATH = re.compile(r"dies ([\d.]+)( unanswered)?: (\S+) (\S+)")
STARTED = 1000.0
TERM, KILL = {signal.SIGTERM}, {signal.SIGTERM, signal.SIGKILL}


class Scenario:
    """Plays one scenario file.

    :ivar history: the restart history so far.
    """

    def __init__(self) -> None:
        self.history = restart.RestartHistory()
        self.limits("")

    def limits(self, text: str) -> None:
        """Apply a "limits" line."""
        said = dict(pair.split("=") for pair in text.split())
        self.rng = float(said.pop("chance", "0.5"))
        self.now = restart.RestartLimits(
            min_uptime=float(said.pop("minUptime", "1")),
            max_restarts=int(said.pop("maxRestarts", "16")),
            first_delay=float(said.pop("firstDelay", "0.1")),
            min_delay=float(said.pop("leastDelay", "0")),
            autorestart=said.pop("autorestart", "yes") == "yes",
        )
        assert not said, said

    def dies(self, uptime: float, answered: bool) -> str:
        """Decide on a death; return the state and delay in the scenario files' format."""
        death = restart.WorkerExit(STARTED, was_online=answered)
        now = STARTED + uptime
        decision = restart.decide_restart(self.history, death, now, self.now, self.rng)
        self.history = decision.history
        delay = "never" if decision.delay is None else f"{decision.delay:g}"
        return f"{decision.state} {delay}"


class ScenarioTests(SynchronousTestCase):
    def play(self, path: Path) -> int:
        """Play a scenario file; return its number of deaths."""
        scenario, deaths = Scenario(), 0
        for number, line in enumerate(path.read_text().splitlines(), 1):
            if line.startswith("limits "):
                scenario.limits(line.removeprefix("limits "))
            elif line and not line.startswith("#"):
                found = DEATH.fullmatch(line)
                assert found is not None, f"{path.name}:{number}: {line}"
                decided = scenario.dies(float(found[1]), answered=found[2] is None)
                self.assertEqual(decided, f"{found[3]} {found[4]}", f"{path.name}:{number}")
                deaths += 1
        return deaths

    def test_each_death_leads_to_the_expected_state_and_delay(self) -> None:
        """Each death leads to the state and delay given on its line."""
        paths = sorted(SCENARIOS.glob("*.txt"))
        self.assertGreaterEqual(len(paths), 7)
        for path in paths:
            self.assertGreater(self.play(path), 0, path.name)


class AskedTests(SynchronousTestCase):
    def test_requested_exit_or_sigterm_is_a_clean_stop(self) -> None:
        """An exit that ood requested, or any SIGTERM, is a clean stop; crashes are not."""
        for code, number, sent, thrown, expected in (
            (0, None, set(), False, True),
            (0, None, TERM, False, True),
            (1, None, TERM, False, True),
            (143, None, TERM, False, True),
            (1, None, set(), False, False),
            (1, None, TERM, True, False),
            (None, signal.SIGTERM, TERM, False, True),
            (None, signal.SIGTERM, set(), False, True),
            (None, signal.SIGUSR2, {signal.SIGUSR2}, False, True),
            (None, signal.SIGUSR2, TERM, False, False),
            (None, signal.SIGKILL, KILL, False, True),
            (None, signal.SIGKILL, TERM, False, False),
            (None, signal.SIGKILL, set(), False, False),
            (None, signal.SIGABRT, TERM, False, False),
            (None, signal.SIGSEGV, TERM, False, False),
        ):
            found = restart.is_clean_stop(code, number, sent, thrown=thrown)
            self.assertEqual(found, expected, (code, number, sent, thrown))
