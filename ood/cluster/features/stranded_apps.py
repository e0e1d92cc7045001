"""The problem of apps whose server is no longer in the cluster."""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping
from shlex import join

from ood.errors import Remedy
from ood.model.cluster.recovery import readmit_command
from ood.model.monitoring.conditions import DOWN
from ood.model.monitoring.problems import Trouble, TroubleRelation


def stranded_troubles(homes: Mapping[str, str], old: Container[str] = ()) -> Iterator[Trouble]:
    """Yield a trouble for each lost server; ``homes`` has those servers by app.

    :param old: the servers that can be readmitted.
    """
    for machine in sorted({*homes.values()}):
        names = tuple(name for name in homes if homes[name] == machine)
        readmit = Remedy(
            f"start {machine}, and take it back with its data", readmit_command(machine)
        )
        restore = Remedy(
            f"if {machine} has made an off-site backup, restore that",
            join(("ood", "restore", *names, "--machine", machine)),
        )
        yield Trouble(
            kind="machine",
            subject=f"the apps of {machine}",
            apps=names,
            condition=DOWN,
            cause=f"No server runs {', '.join(names)}: {machine} is no longer in the cluster.",
            remedies=(readmit, restore) if machine in old else (restore,),
            relation=TroubleRelation.CAUSE,
        )
