"""What the loss of a cluster member would cost an app."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

import msgspec
from msgspec.structs import replace

from ood.model.cluster.standbys import StandbyStatus

NO_OUTAGE, FAILOVER, DOWN = "none", "failover", "down"


class MemberData(msgspec.Struct, frozen=True, kw_only=True):
    """A member's report on an app that it runs; see :class:`LossRisk`."""

    files: tuple[str, ...] = ()
    off_site: str | None = None


class LossRisk(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The cost to an app of losing one member now.

    :ivar machine: that member; empty if the app can lose any one member at no cost.
    :ivar outage: ``none``; ``failover`` if its standby takes over with every committed row; or
        ``down`` until the member returns or the app is restored.
    :ivar databases: the kinds of its databases there, such as ``PostgreSQL``.
    :ivar files: some of the paths that it has written there.
    :ivar off_site: the time up to which this data is in an off-site backup, as RFC 3339.
    :ivar known: false if the member didn't report its files and backups.
    :ivar standby: the member with a second copy of the data, even if it can't take over now.
    :ivar gap: why that copy doesn't cover all of the data; normally empty.
    """

    app: str
    machine: str = ""
    outage: str = NO_OUTAGE
    databases: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    off_site: str | None = None
    known: bool = True
    standby: str = ""
    gap: str = ""


class LossRiskList(msgspec.Struct, frozen=True, kw_only=True):
    """The cost of losing each member, by app."""

    risks: tuple[LossRisk, ...] = ()


def assess_app(
    name: str,
    runners: Mapping[str, MemberData | None],
    databases: Mapping[str, Sequence[str]],
    answering: Collection[str],
) -> list[LossRisk]:
    """Return the members whose loss would cost an app something, or else one empty risk.

    :param runners: the members that run the app, with their reports.
    :param databases: the kinds of its databases, by member.
    """

    def risks() -> Iterator[LossRisk]:
        for machine in sorted({*runners, *databases}):
            report = runners.get(machine, MemberData())  # a member backs up only what it runs
            has_substitute = any(other != machine and other in answering for other in runners)
            yield LossRisk(
                app=name,
                machine=machine,
                outage=NO_OUTAGE if has_substitute and machine not in databases else DOWN,
                databases=tuple(databases.get(machine, ())),
                files=report.files if report else (),
                off_site=report.off_site if report else None,
                known=report is not None,
            )

    costly = [risk for risk in risks() if risk.outage == DOWN or risk.files or not risk.known]
    return costly or [LossRisk(app=name)]


def with_standby(risk: LossRisk, status: StandbyStatus | None, *, keeps_quorum: bool) -> LossRisk:
    """Account for an app's standby, which takes over only in sync and with a quorum."""
    if status is None or risk.machine != status.leader:
        return risk
    outage = FAILOVER if status.in_sync and keeps_quorum else DOWN
    return replace(risk, outage=outage, standby=status.standby, gap=status.gap)
