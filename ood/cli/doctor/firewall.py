"""The check of this machine's firewall."""

from __future__ import annotations

from collections.abc import Iterator

from ood.cli.doctor.facts import WARN, CheckResult, MachineFacts
from ood.cli.status.problems import is_reported
from ood.model.deployment.public_url import USUAL_PORTS


def check_firewall(facts: MachineFacts) -> Iterator[CheckResult]:
    """Warn if a firewall blocks visitors on port 80 or 443."""
    ports = set(facts.ports.values())
    if facts.document is not None and facts.document.settings.listen == "loopback":
        ports = set(facts.listeners) if facts.document.settings.is_behind_web_server else set()
    for port in sorted(ports.intersection(USUAL_PORTS)):
        for closed in facts.firewalls.closing(port):
            if not is_reported(str(closed), facts.problems):
                yield CheckResult(WARN, "firewall", str(closed), closed.remedy)
