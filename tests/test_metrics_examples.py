"""The Prometheus and Grafana examples use real metrics, and all metrics are documented."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from pathlib import Path

from twisted.trial.unittest import SkipTest, SynchronousTestCase

ROOT = Path(__file__).parent.parent
EXAMPLES = ROOT / "examples" / "prometheus"
NAME = re.compile(r"\bood_[a-z0-9_]+")
OF_HISTOGRAMS = ("_bucket", "_sum", "_count")


def documented() -> set[str]:
    """Return the metric names in docs/reference/metrics.md, expanding the ``..._x`` shorthand."""
    text = (ROOT / "docs/reference/metrics.md").read_text()
    names = set(NAME.findall(text))
    for family in ("service", "server"):
        short = re.findall(r"`\.\.\.(_[a-z_]+)`", text)
        names |= {f"ood_l4_{family}{end}" for end in short}
    return names


def used(text: str) -> set[str]:
    """Return the metric names in ``text``, without histogram suffixes."""
    found = NAME.findall(text)
    ends = "|".join(OF_HISTOGRAMS)
    return {re.sub(f"({ends})$", "", name) if "duration" in name else name for name in found}


def exported() -> set[str]:
    """Return the metric names that appear as whole string literals in ood's source."""
    names: set[str] = set()
    for path in (ROOT / "ood").rglob("*.py"):
        names |= set(re.findall(r'"(ood_[a-z0-9_]+[a-z0-9])"', path.read_text()))
    return names


class ExampleTests(SynchronousTestCase):
    def test_alert_rules_use_documented_metrics(self) -> None:
        text = (EXAMPLES / "alerts.yml").read_text()
        expressions = "\n".join(re.findall(r"expr: (.*?)\n\s+(?:for|labels):", text, re.DOTALL))
        names = used(expressions)
        self.assertGreater(len(names), 8)
        self.assertIn("ood_upstream_online", names)
        self.assertLessEqual(names, documented())

    def test_panels_use_documented_metrics_and_do_not_overlap(self) -> None:
        """Dashboard panels use documented metrics and don't overlap."""
        dashboard = json.loads((EXAMPLES / "grafana-dashboard.json").read_text())
        places = set()
        for panel in dashboard["panels"]:
            for target in panel["targets"]:
                names = used(target["expr"])
                self.assertTrue(names, panel["title"])
                self.assertLessEqual(names, documented(), panel["title"])
            place = panel["gridPos"]
            cells = {(place["x"] + x, place["y"]) for x in range(place["w"])}
            self.assertFalse(cells & places, panel["title"])
            places |= cells

    def test_page_is_complete(self) -> None:
        """Every exported metric is documented, counters under their ``_total`` name."""
        for name in exported():
            self.assertTrue({name, f"{name}_total"} & documented(), name)

    def test_promtool_accepts_the_alert_rules(self) -> None:
        promtool = shutil.which("promtool")
        if promtool is None:
            raise SkipTest("promtool is not installed (prometheus)")
        done = subprocess.run(
            [promtool, "check", "rules", str(EXAMPLES / "alerts.yml")],
            check=False,
            capture_output=True,
            text=True,
            timeout=60,
        )
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
