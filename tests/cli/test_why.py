"""``ood why``: reports of worker deaths, as text and as JSON."""

from __future__ import annotations

import os

from msgspec.structs import replace

from ood.model.death import DeathList, DeathReport, RequestInFlight, ScalingEvent
from tests.cli.support import CliCase

DEATH = DeathReport(
    time="2026-01-02T03:04:05.000Z",
    instance=1,
    pid=4711,
    reason="exited with status 1",
    cause="module-not-found",
    explanation="a file or package that it loads is missing: x",
    advice="install it",
    error="Error: Cannot find module 'x' at /srv/shop/a.js:1:2",
    exit_code=1,
    uptime_ms=65_000,
    release="r1",
    memory_bytes=300 << 20,
    memory_growth=24.5 * (1 << 20),
    requests=tuple(RequestInFlight(method="GET", path=f"/{n}", age_ms=n * 900) for n in range(10)),
    stack=("burn (/srv/shop/a.js:3:4)",),
    log=("one", "two \x1b[2J"),
)


class WhyTests(CliCase):
    def test_changes_in_the_number_of_workers_are_listed_first(self) -> None:
        """Changes in the number of workers are listed first, each with its reason."""
        when = "2026-01-02T03:04:05.000Z"
        slept = ScalingEvent(time=when, workers=0, before=2, reason="nobody came")
        grew = ScalingEvent(time=when, workers=2, before=1, reason="the workers were busy")
        self.controller.dead = DeathList(resizings=(slept, grew))
        expected = f"""\
{when}  shop.example: asleep, nobody came
{when}  shop.example: 1 → 2 workers, the workers were busy

No worker of shop.example has crashed.
"""
        self.assertEqual(self.ood("why", "shop.example").out, expected)

    def test_every_known_detail_is_shown_on_a_labelled_line(self) -> None:
        """Every known detail is shown below the death on a labelled line."""
        self.controller.dead = DeathList(deaths=(DEATH,), pattern="GET /1 was being served")
        out = self.ood("why", "shop.example").out
        expected = """\
2026-01-02T03:04:05.000Z  shop.example: worker 1 (process 4711) exited with status 1
  cause       a file or package that it loads is missing: x
  error       Error: Cannot find module 'x' at /srv/shop/a.js:1:2
  what to do  install it
  uptime      1m 5s
  release     r1
  memory      300.0 MB, growing by 24.5 MB a minute
  in flight   GET /0 (for 0 ms)
              GET /1 (for 900 ms)
              GET /2 (for 1s)
              GET /3 (for 2s)
              GET /4 (for 3s)
              GET /5 (for 4s)
              GET /6 (for 5s)
              GET /7 (for 6s)
              and 2 others
  stack       burn (/srv/shop/a.js:3:4)
  last lines  one
              two \\x1b[2J

GET /1 was being served.
"""
        self.assertEqual(out, expected)

    def test_advice_gets_a_sudo_prefix_where_needed(self) -> None:
        """Advice gets a sudo prefix where needed, and the app's log lines are unchanged."""
        self.patch(os, "geteuid", lambda: 0)
        self.patch_environment("SUDO_USER", "ada")
        advice = "ood config -a a -s env.X 1 && ood restart a"
        self.controller.dead = DeathList(deaths=(replace(DEATH, advice=advice, log=(advice,)),))
        out = self.ood("why", "shop.example").out
        self.assertIn("sudo ood config -a a -s env.X 1 && sudo ood restart a", out)
        self.assertIn(f"last lines  {advice}", out)

    def test_long_advice_wraps_between_words(self) -> None:
        """Long advice wraps between words, and the command gets its own line."""
        command = "ood config -a shop -s env.DATABASE_URL VALUE && ood restart shop"
        advice = f"ask the developer for its value, then: {command}"
        self.controller.dead = DeathList(deaths=(replace(DEATH, advice=advice, log=()),))
        lines = self.ood("why", "shop.example", terminal=True).out.splitlines()
        self.assertIn(f"{'':14}{command}", lines)
        self.assertLessEqual(max(map(len, lines[1:])), 80)

    def test_unknown_details_are_omitted(self) -> None:
        """Unknown details are omitted, including the uptime of a process that never started."""
        bare = DeathReport(time="T", instance=0, pid=None, reason="can't enter /srv")
        self.controller.dead = DeathList(deaths=(bare,))
        out = self.ood("why", "shop.example").out
        self.assertEqual(out, "T  shop.example: worker 0 can't enter /srv\n\n")

    def test_only_the_last_few_deaths_are_shown(self) -> None:
        """Only the last few deaths are shown, with the command to see the rest."""
        self.controller.dead = DeathList(deaths=(DEATH,) * 5)
        out = self.ood("why", "shop.example").out
        self.assertEqual(out.count("process 4711"), 3)
        self.assertIn("2 earlier crashes: ood why shop.example -n 5", out)
        first = replace(DEATH, cause="native", explanation="how it began")
        self.controller.dead = DeathList(deaths=(*(DEATH,) * 9, first))
        self.assertIn("how it began", self.ood("why", "shop.example").out)
        self.assertEqual(self.ood("why", "shop.example", "-n", "1").out.count("4711"), 1)
        self.assertEqual(self.ood("why", "shop.example", "-n", "0").status, 2)

    def test_json_is_the_complete_response(self) -> None:
        """``--json`` prints the API's complete response."""
        self.controller.dead = DeathList(deaths=(DEATH,) * 5, pattern="p")
        value = self.ood("why", "shop.example", "--json").value
        self.assertEqual(len(value["deaths"]), 5)
        self.assertEqual(value["pattern"], "p")
        self.assertEqual(value["deaths"][0]["memoryGrowth"], 24.5 * (1 << 20))
        self.assertEqual(value["deaths"][0]["requests"][1]["ageMs"], 900)

    def test_app_without_deaths_is_reported_as_such(self) -> None:
        """An app without deaths is reported as such, and an unknown app is an error."""
        self.assertEqual(
            self.ood("why", "shop.example").out, "No worker of shop.example has crashed.\n"
        )
        result = self.ood("why", "nobody")
        self.assertEqual((result.status, result.out), (1, ""))
        self.assertIn("there is no app nobody", result.err)

    def test_latest_deaths_of_all_apps_are_shown_without_an_app_name(self) -> None:
        self.assertEqual(self.ood("why").out, "No worker has crashed.\n")
        self.controller.dead = DeathList(deaths=(DEATH,))
        self.ood("init", "blog", "--cwd", "/srv", "--script", "x")
        found = self.ood("why", "--json").value["deaths"]
        self.assertEqual([one["app"] for one in found], ["shop.example", "blog"])
        self.assertEqual(self.ood("why", "-n", "1").out.count("exited with status 1"), 1)
