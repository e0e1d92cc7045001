"""Selects the snapshots to restore."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from shlex import quote

from ood import actions
from ood.backups.core.periods import BackupPeriod, backup_name, parse_period
from ood.backups.core.restic_snapshots import (
    BackupOrigin,
    MachineBackups,
    ResticSnapshot,
    group_by_machine,
)
from ood.errors import Choice, NotFoundError, QuestionError, Remedy
from ood.model.data.backups import RestoreOrder

LIST_HINT = Remedy("to list the backups", actions.show_server("backups"))


@dataclass(frozen=True)
class RestoreSelection:
    """The restic snapshots that were chosen for a restore.

    :ivar machine: the machine whose backups are used.
    :ivar apps: one snapshot per app, in the order in which they are to be restored.
    :ivar settings: the snapshot of ood's settings; None if it is missing or wasn't requested.
    :ivar missing: apps that existed, but have no backup.
    :ivar notes: messages about newer backups that other machines have made.
    """

    machine: MachineBackups
    apps: tuple[ResticSnapshot, ...]
    settings: ResticSnapshot | None
    missing: tuple[str, ...]
    notes: tuple[str, ...] = ()

    @property
    def time(self) -> datetime:
        """The time of the newest snapshot."""
        return max(snapshot.time for snapshot in (*self.apps, self.settings) if snapshot)


def select_snapshots(
    snapshots: Iterable[ResticSnapshot],
    order: RestoreOrder,
    here: BackupOrigin,
    now: datetime,
    present: Container[str] = (),
    *,
    is_interchangeable: Callable[[ResticSnapshot], bool] = lambda _: False,
) -> RestoreSelection:
    """Select the newest snapshot of each app that ``order`` requests.

    The default is the apps listed in the newest settings, which excludes deleted ones, and those
    saved since.

    :param here: this machine, whose own backups are preferred.
    :param now: in this machine's time zone.
    :param present: the apps that exist here; an app's missing components are restored with it.
    :param is_interchangeable: whether a snapshot is of this cluster, and counts as this machine's.
    :raises NotFoundError: there is no such backup.
    :raises QuestionError: it isn't clear which machine's backups are meant.
    """
    period, snapshots = parse_period(order.at, now), list(snapshots)
    others = () if order.at else group_by_machine(snapshots)
    if order.until:
        snapshots = [
            snapshot for snapshot in snapshots if backup_name(snapshot.time) <= order.until
        ]
    machines = group_by_machine(snapshots)
    machine = _newest_in_cluster(machines, order, period, is_interchangeable) or _machine(
        machines, order, period, here, now
    )
    newest: dict[str, ResticSnapshot] = {}
    within = [snapshot for snapshot in machine.snapshots if snapshot.time in period]
    if not within:
        raise _not_found(machine, next(iter(order.sites), ""), order, period)
    # An extra backup builds on all earlier ones, even if the last full one has missed an app.
    last = within[0]
    for snapshot in machine.snapshots if last.is_extra else within:
        if snapshot.time <= last.time:
            newest.setdefault(snapshot.app, snapshot)
    settings = newest.pop("", None)
    if not order.sites:
        later = sorted(app for app in newest if not settings or newest[app].time > settings.time)
        wanted = dict.fromkeys((*(settings.apps if settings else ()), *later))
        apps = tuple(newest[app] for app in wanted if app in newest)
        missing = tuple(app for app in wanted if app not in newest)
        return RestoreSelection(
            machine, apps, settings, missing, _newer(others, machine, apps, now)
        )
    for app in order.sites:
        if app not in newest:
            raise _not_found(machine, app, order, period)
    lost_components = [
        component.app
        for component in newest.values()
        if component.part_of in order.sites
        and component.app not in present
        and not (order.directory or order.path or order.only)
        and _belonged(machine, component, newest[component.part_of].time)
    ]
    names = dict.fromkeys((*lost_components, *order.sites))
    apps = tuple(newest[app] for app in names)
    return RestoreSelection(machine, apps, None, (), _newer(others, machine, apps, now))


def _newer(
    machines: Sequence[MachineBackups],
    chosen: MachineBackups,
    apps: Sequence[ResticSnapshot],
    now: datetime,
) -> tuple[str, ...]:
    """Return notes about newer backups of the apps on other machines.

    An app may have kept running there after a trial move.
    """
    times, notes = {saved.app: saved.time for saved in apps}, []
    for other in (machine for machine in machines if machine.origin.id != chosen.origin.id):
        newer = [
            saved for saved in other.snapshots if saved.time > times.get(saved.app, saved.time)
        ]
        if newer:
            notes.append(
                f"Server {other.label} has a newer backup of "
                f"{', '.join(sorted({saved.app for saved in newer}))}, from "
                f"{newer[0].time.astimezone(now.tzinfo):%Y-%m-%d %H:%M}. You can restore that "
                f"instead (--machine {quote(other.label)})"
            )
    return tuple(notes)


def _belonged(machine: MachineBackups, component: ResticSnapshot, time: datetime) -> bool:
    """Whether a component still existed at the time of its app's backup."""
    settings = next((found for found in machine.as_of(time) if not found.app), None)
    return component.time >= time or (settings is not None and component.app in settings.apps)


def _not_found(
    machine: MachineBackups, app: str, order: RestoreOrder, period: BackupPeriod
) -> NotFoundError:
    text = f"there is no backup of {app or machine.label}"
    if order.at:
        text += f" named {order.at}" if period.prefix else f" from {order.at}"
    known = [snapshot for snapshot in machine.snapshots if app in {"", snapshot.app}]
    earlier = [snapshot for snapshot in known if snapshot.time < period.begin]
    if earlier:
        return NotFoundError(
            text, f"choose the closest earlier backup (--at {quote(backup_name(earlier[0].time))})"
        )
    if known:
        return NotFoundError(text, LIST_HINT)
    others = sorted({snapshot.app for snapshot in machine.snapshots if snapshot.app})
    return NotFoundError(text, f"apps with backups: {', '.join(others) or 'none'}")


def _newest_in_cluster(
    machines: Sequence[MachineBackups],
    order: RestoreOrder,
    period: BackupPeriod,
    is_interchangeable: Callable[[ResticSnapshot], bool],
) -> MachineBackups | None:
    """Return the member with the named apps' newest backups; several as one nameless machine."""
    newest: dict[str, tuple[datetime, MachineBackups]] = {}
    for machine in () if order.machine else machines:
        for saved in machine.snapshots:
            counts = saved.app in order.sites and saved.time in period and is_interchangeable(saved)
            if counts and (saved.app not in newest or saved.time > newest[saved.app][0]):
                newest[saved.app] = saved.time, machine
    if not newest or newest.keys() != set(order.sites):
        return None
    members = {machine.label: machine for _, machine in newest.values()}
    if len(members) == 1:
        return members.popitem()[1]
    pooled = [
        saved
        for app, (_, machine) in newest.items()
        for saved in machine.snapshots
        if app in {saved.app, saved.part_of}
    ]
    pooled.sort(key=lambda saved: saved.time, reverse=True)
    return MachineBackups(BackupOrigin(""), " and ".join(sorted(members)), tuple(pooled))


def _machine(
    machines: Sequence[MachineBackups],
    order: RestoreOrder,
    period: BackupPeriod,
    here: BackupOrigin,
    now: datetime,
) -> MachineBackups:
    """Return the machine that the user means; one machine never stands in for another unasked."""
    if order.machine:
        machines = _called(machines, order.machine)
    if not machines:
        which = f" of {order.machine}" if order.machine else ""
        raise NotFoundError(f"there is no backup{which}", LIST_HINT)
    # A new machine may have saved its empty self before anything is restored.
    machines = [machine for machine in machines if machine.has_apps] or machines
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
            snapshot.time in period and (not order.sites or snapshot.app in order.sites)
            for snapshot in machine.snapshots
        )
    ]
    if not offering or (len(usual) == 1 and usual[0] in offering):
        return usual[0]
    if len(offering) == 1 and (order.machine or period.is_name):
        return offering[0]
    choices = (Choice(machine.label, _described(machine, now)) for machine in offering)
    raise QuestionError("Restore from which server's backups?", "machine", tuple(choices))


def _has_replaced(new: MachineBackups, old: MachineBackups) -> bool:
    """Whether a machine began after another's last backup, and has all the apps of that backup."""
    last = max(snapshot.time for snapshot in old.snapshots)
    apps = {snapshot.app for snapshot in old.as_of(last)}
    own = [snapshot for snapshot in new.snapshots if snapshot.origin.id == new.origin.id]
    is_later = all(snapshot.time > last for snapshot in own)
    return is_later and apps <= {snapshot.app for snapshot in own}


def _called(machines: Sequence[MachineBackups], name: str) -> list[MachineBackups]:
    """Find machines by ID, by their name in a cluster, or else by host name."""

    def named(name_in: Callable[[ResticSnapshot], str]) -> list[MachineBackups]:
        return [machine for machine in machines if name in map(name_in, machine.snapshots)]

    return (
        [machine for machine in machines if name == machine.origin.host]
        or named(lambda snapshot: snapshot.member or snapshot.origin.name)
        or named(lambda snapshot: snapshot.origin.name)
    )


def _described(machine: MachineBackups, now: datetime) -> str:
    last = machine.snapshots[0].time
    apps = sorted({snapshot.app for snapshot in machine.as_of(last)})
    names = ", ".join(filter(None, apps)) or "no apps"
    return f"until {last.astimezone(now.tzinfo):%Y-%m-%d %H:%M}: {names}"
