"""Selects the snapshots to restore."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from shlex import quote

from ood.backups.core.periods import Period, name_of, parse_period
from ood.backups.core.snapshots import Machine, Origin, Snapshot, machines_of
from ood.errors import Choice, NotFoundError, QuestionError
from ood.model.data.backups import RestoreOrder

LISTING = "to list the backups: ood backup list"


@dataclass(frozen=True)
class Selection:
    """:ivar sites: in the order in which they are to be restored.
    :ivar settings: None if only sites are requested, or if there are none.
    :ivar missing: sites that existed, but have no backup.
    :ivar notes: for the user.
    """

    machine: Machine
    sites: tuple[Snapshot, ...]
    settings: Snapshot | None
    missing: tuple[str, ...]
    notes: tuple[str, ...] = ()

    @property
    def time(self) -> datetime:
        """The time of the newest snapshot."""
        return max(snapshot.time for snapshot in (*self.sites, self.settings) if snapshot)


def select_snapshots(
    snapshots: Iterable[Snapshot],
    order: RestoreOrder,
    here: Origin,
    now: datetime,
    present: Container[str] = (),
) -> Selection:
    """Select the newest snapshot of each site that ``order`` requests.

    The default is the sites listed in the newest settings, which excludes deleted ones.

    :param here: this machine, whose own backups are preferred.
    :param now: in this machine's time zone.
    :param present: the apps that exist here; a site's other parts are restored with it.
    :raises NotFoundError: there is no such backup.
    :raises QuestionError: it isn't clear which machine's backups are meant.
    """
    period, snapshots = parse_period(order.at, now), list(snapshots)
    others = () if order.at else machines_of(snapshots)
    if order.until:
        snapshots = [snapshot for snapshot in snapshots if name_of(snapshot.time) <= order.until]
    machine = _machine(machines_of(snapshots), order, period, here, now)
    newest: dict[str, Snapshot] = {}
    for snapshot in machine.snapshots:
        if snapshot.time in period:
            newest.setdefault(snapshot.site, snapshot)
    if not newest:
        raise _not_found(machine, next(iter(order.sites), ""), order, period)
    settings = newest.pop("", None)
    if not order.sites:
        wanted = settings.sites if settings else tuple(sorted(newest))
        sites = tuple(newest[site] for site in wanted if site in newest)
        missing = tuple(site for site in wanted if site not in newest)
        return Selection(machine, sites, settings, missing, _newer(others, machine, sites, now))
    for site in order.sites:
        if site not in newest:
            raise _not_found(machine, site, order, period)
    lost_parts = [
        part.site
        for part in newest.values()
        if part.part_of in order.sites
        and part.site not in present
        and not (order.directory or order.path)
        and _belonged(machine, part, newest[part.part_of].time)
    ]
    names = dict.fromkeys((*lost_parts, *order.sites))
    sites = tuple(newest[site] for site in names)
    return Selection(machine, sites, None, (), _newer(others, machine, sites, now))


def _newer(
    machines: Sequence[Machine], chosen: Machine, sites: Sequence[Snapshot], now: datetime
) -> tuple[str, ...]:
    """Name other machines' newer backups of the sites, as of one that ran on after a trial move."""
    times, notes = {saved.site: saved.time for saved in sites}, []
    for other in (machine for machine in machines if machine.origin.id != chosen.origin.id):
        newer = [
            saved for saved in other.snapshots if saved.time > times.get(saved.site, saved.time)
        ]
        if newer:
            notes.append(
                f"Server {other.label} has a newer backup of "
                f"{', '.join(sorted({saved.site for saved in newer}))}, from "
                f"{newer[0].time.astimezone(now.tzinfo):%Y-%m-%d %H:%M}. To restore that instead, "
                f"repeat the command with --machine {quote(other.label)}"
            )
    return tuple(notes)


def _belonged(machine: Machine, part: Snapshot, time: datetime) -> bool:
    """Whether a part still existed at the time of its site's backup."""
    return part.time >= time or any(
        snapshot.time == time and part.site in snapshot.sites for snapshot in machine.snapshots
    )


def _not_found(machine: Machine, site: str, order: RestoreOrder, period: Period) -> NotFoundError:
    text = f"there is no backup of {site or machine.label}"
    if order.at:
        text += f" named {order.at}" if period.prefix else f" from {order.at}"
    known = [snapshot for snapshot in machine.snapshots if site in {"", snapshot.site}]
    earlier = [snapshot for snapshot in known if snapshot.time < period.begin]
    if earlier:
        return NotFoundError(
            text, f"for the closest earlier backup: --at {quote(name_of(earlier[0].time))}"
        )
    if known:
        return NotFoundError(text, LISTING)
    others = sorted({snapshot.site for snapshot in machine.snapshots if snapshot.site})
    return NotFoundError(text, f"apps with backups: {', '.join(others) or 'none'}")


def _machine(
    machines: Sequence[Machine], order: RestoreOrder, period: Period, here: Origin, now: datetime
) -> Machine:
    """Return the machine that the user means; one machine never stands in for another unasked."""
    if order.machine:
        machines = _called(machines, order.machine)
    if not machines:
        which = f" of {order.machine}" if order.machine else ""
        raise NotFoundError(f"there is no backup{which}", LISTING)
    # A new machine may have saved its empty self before anything is restored.
    machines = [machine for machine in machines if machine.has_sites] or machines
    usual = (
        [machine for machine in machines if machine.origin.id == here.id]
        or [machine for machine in machines if machine.origin.name == here.name]
        or machines
    )
    usual = [old for old in usual if not any(_has_replaced(new, old) for new in usual)]
    offering = [
        machine
        for machine in machines
        if any(
            snapshot.time in period and (not order.sites or snapshot.site in order.sites)
            for snapshot in machine.snapshots
        )
    ]
    if not offering or (len(usual) == 1 and usual[0] in offering):
        return usual[0]
    if len(offering) == 1 and (order.machine or period.is_name):
        return offering[0]
    choices = (Choice(machine.label, _described(machine, now)) for machine in offering)
    raise QuestionError("Restore from which server's backups?", "machine", tuple(choices))


def _has_replaced(new: Machine, old: Machine) -> bool:
    """Whether a machine began after another's last backup, and has all the sites of that backup."""
    last = max(snapshot.time for snapshot in old.snapshots)
    sites = {snapshot.site for snapshot in old.snapshots if snapshot.time == last}
    own = [snapshot for snapshot in new.snapshots if snapshot.origin.id == new.origin.id]
    is_later = all(snapshot.time > last for snapshot in own)
    return is_later and sites <= {snapshot.site for snapshot in own}


def _called(machines: Sequence[Machine], name: str) -> list[Machine]:
    """Find machines by ID, by their name in a cluster, or else by host name."""

    def named(name_in: Callable[[Snapshot], str]) -> list[Machine]:
        return [machine for machine in machines if name in map(name_in, machine.snapshots)]

    return (
        [machine for machine in machines if name == machine.origin.host]
        or named(lambda snapshot: snapshot.member or snapshot.origin.name)
        or named(lambda snapshot: snapshot.origin.name)
    )


def _described(machine: Machine, now: datetime) -> str:
    last = machine.snapshots[0].time
    sites = sorted(snapshot.site for snapshot in machine.snapshots if snapshot.time == last)
    names = ", ".join(filter(None, sites)) or "no apps"
    return f"until {last.astimezone(now.tzinfo):%Y-%m-%d %H:%M}: {names}"
