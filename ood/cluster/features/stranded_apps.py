"""The problem of apps whose server is no longer in the cluster."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from shlex import join

from ood.errors import Remedy
from ood.model.monitoring.conditions import DOWN
from ood.model.monitoring.problems import Trouble, TroubleRelation


def stranded_troubles(homes: Mapping[str, str]) -> Iterator[Trouble]:
    """Yield a trouble for each lost server; ``homes`` has those servers by app."""
    for machine in sorted({*homes.values()}):
        names = tuple(name for name in homes if homes[name] == machine)
        yield Trouble(
            kind="machine",
            subject=f"the apps of {machine}",
            apps=names,
            condition=DOWN,
            cause=f"No server runs {', '.join(names)}: {machine} is no longer in the cluster.",
            remedies=(Remedy("", join(("ood", "restore", *names, "--machine", machine))),),
            relation=TroubleRelation.CAUSE,
        )
