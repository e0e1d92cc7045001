"""The record of the port on which an app serves visitors."""

from __future__ import annotations

from typing import Any

import msgspec

from ood.model.plan import OBSERVED, SETTING, Plan, PlanEntry, merge_plans
from ood.model.values import kinds

DECLARED_PORT = 0
"""Stands for ``PORT`` or the ``port`` setting, whose numbers change with clones and restores."""
CHOOSING_KEY = "env.PORT"
"""The setting that chooses among an app's servers. Unlike ``port``, it needn't be unique."""


class ObservedPorts(msgspec.Struct, frozen=True, omit_defaults=True):
    """The ports on which an app's workers have listened.

    :ivar sites: those that have had the visitors, the current one first.
    :ivar others: those that were open beside a site.
    :ivar loopback: whether the current site has a hard-coded port on a loopback address.
    :ivar occupied: the site's port if another program had it, which may want it after a reboot.
    """

    sites: tuple[int, ...] = ()
    others: tuple[int, ...] = ()
    loopback: bool = False
    occupied: int = 0

    @property
    def hard_coded(self) -> int:
        """The site's port; 0 if the app uses ``PORT``, or has never run."""
        return self.sites[0] if self.sites else 0


def _parse(value: Any) -> ObservedPorts:
    try:
        return msgspec.convert(value, ObservedPorts)
    except msgspec.ValidationError as error:
        raise ValueError(str(error)) from None


OBSERVED_PORTS = kinds.ValueType(_parse, "the ports that ood has seen", {"type": "object"})


def with_port_entry(plan: Plan, ports: ObservedPorts | None) -> Plan:
    """Add the hard-coded port that gets the visitors to a plan."""
    if ports is None or not ports.hard_coded:
        return plan
    others = f"; it also listens on {', '.join(map(str, ports.others))}" if ports.others else ""
    entry = PlanEntry(
        kind=SETTING,
        name="port",
        value=str(ports.hard_coded),
        basis=OBSERVED,
        evidence=f"the app doesn't listen on PORT{others}",
        setting=CHOOSING_KEY,
    )
    return merge_plans(plan, Plan(entries=(entry,)))
