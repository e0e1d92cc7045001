"""Creates the services that back up apps and move them to other servers."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from twisted.internet.threads import deferToThread

from ood.api.site import Api
from ood.backups.moves.bulletin import read_bulletin
from ood.backups.moves.service import Moves
from ood.backups.moves.side import MoveContext
from ood.backups.service import Backups
from ood.common.paths import MOVES_DIRECTORY, SNAPSHOTS_DIRECTORY
from ood.composition.foundation import SharedResources
from ood.composition.network import NetworkSubsystem
from ood.composition.records import RecordsSubsystem
from ood.composition.runtime import RuntimeSubsystem
from ood.control.controller import Controller
from ood.interfaces import IApps, IStore
from ood.snapshots.service.app_archives import AppArchives
from ood.traffic import histogram
from ood.traffic.usage.recorder import UsageRecorder


def make_backups(
    base: SharedResources,
    store: IStore,
    archives: AppArchives,
    controller: Controller,
    *,
    records: RecordsSubsystem,
    runtime: RuntimeSubsystem,
    member: str,
    usage: UsageRecorder,
    api: Callable[[], Api],
) -> Backups:
    """Create the service that backs up and restores apps.

    :param member: the name of this server in its cluster; empty if it is standalone.
    """
    return Backups(
        base.reactor,
        base.clock,
        base.home.path,
        store,
        archives,
        configure=controller.configure,
        status_of=lambda name: controller.status(name)[0],
        events=base.events,
        actions=records.actions,
        seed=base.secret("backups"),
        renames=records.rename_journal.renames,
        in_thread=deferToThread,
        runs_here=controller.machines.runs_here,
        ready=controller.machines.until_member,
        check_here=controller.machines.check_restorable,
        elsewhere=lambda name: {
            remote.login.engine: remote.machine for remote in runtime.databases.remote(name)
        },
        files_elsewhere=controller.machines.files_elsewhere,
        check_files=controller.machines.check_restored_files,
        hosted=lambda name: [login.engine for login in runtime.databases.of(name)],
        is_out=lambda: runtime.effective.is_out,
        member=member,
        usage=usage,
        locked=controller.release_commands.restoring,
        is_locked=controller.locks.is_locked,
        latencies=lambda name: histogram.merge(
            tally.buckets for tally in records.traffic.of(name).tallies.values()
        ),
        users_changed=lambda: api().users.read(),  # noqa: PLW0108 - created later
    )


def make_moves(
    base: SharedResources,
    store: IStore,
    archives: AppArchives,
    controller: Controller,
    *,
    apps: IApps,
    network: NetworkSubsystem,
    is_member: bool,
) -> Moves:
    """Create the service that moves apps to and from other servers."""
    context = MoveContext(
        clock=base.clock,
        directory=base.home.path / MOVES_DIRECTORY,
        snapshot_directory=base.home.path / SNAPSHOTS_DIRECTORY,
        store=store,
        data=archives,
        snapshots=archives,
        ports=lambda: base.ports,
        start=controller.start,
        settled=lambda name: apps.find(name).settled(),
        publish=network.certificates.serve_tokens,
        ask=partial(read_bulletin, base.reactor, base.clock),
        locked=controller.locks.locked,
        in_thread=deferToThread,
    )
    return Moves(context, lambda: is_member)
