"""Derives ``trouble``, ``codedTrouble`` and ``advice`` in an app's status from its findings."""

from __future__ import annotations

import shlex
from collections.abc import Sequence

import msgspec

from ood.model.monitoring.findings import ADVICE, Finding
from ood.model.remarks import DOUBT, EXPOSED, MISSED, NOT_SERVING, SEVERAL_PORTS


class Advice(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A recommendation for an app that works.

    :ivar text: the reason, for people.
    :ivar key: the setting to change, if any.
    :ivar value: its recommended value.
    :ivar code: identifies advice without a setting: ``exposed``, ``several_ports``, or empty.
    """

    text: str
    key: str = ""
    value: str = ""
    code: str = ""


class Remark(msgspec.Struct, frozen=True):
    """A warning in an app's status (``trouble``), with a machine-readable code.

    :ivar code: ``not_ready``, ``home_page_fails``, ``home_page_loops``, ``members_missed`` or
        ``loss``.
    :ivar text: the entry, for people.
    """

    code: str
    text: str


def derived_fields(findings: Sequence[Finding]) -> dict[str, tuple[object, ...]]:
    """Return the entries that findings add to ``trouble``, ``coded_trouble`` and ``advice``."""
    advice = [each for each in findings if each.severity == ADVICE and each.kind != DOUBT]
    faults = [finding for finding in findings if finding not in advice]
    coded = (fault for fault in faults if fault.kind in (*NOT_SERVING, MISSED))
    return {
        "trouble": tuple(map(str, faults)),
        "coded_trouble": tuple(Remark(fault.kind, str(fault)) for fault in coded),
        "advice": tuple(map(_advice, advice)),
    }


def _advice(finding: Finding) -> Advice:
    code = finding.kind if finding.kind in (EXPOSED, SEVERAL_PORTS) else ""
    for remedy in finding.remedies[:1]:
        match shlex.split(remedy.command):
            case ["ood", "config", "-a", _, "-s", key, value, *_]:
                text = "; ".join(filter(None, (finding.cause, remedy.text)))
                return Advice(text=text, key=key, value=value, code=code)
    return Advice(text=str(finding), code=code)
