"""What the loss of the quorum means for the apps, as far as this member can tell."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from ood.cluster.features.databases import is_on_loopback
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.permits import has_local_data
from ood.cluster.features.view.problemlist import AWAY_SECONDS, down_clause
from ood.cluster.membership.probe import ProbeVerdict
from ood.cluster.membership.standing import MemberState
from ood.errors import Remedy
from ood.model.apps.types import PROXY
from ood.model.cluster.members import runs_on
from ood.model.cluster.recovery import RECOVER, rejoin_command
from ood.model.monitoring.conditions import DOWN, SERVING
from ood.model.monitoring.problems import Problem, Trouble, TroubleRelation

DOWN_SECONDS = 5.0
"""Time without a quorum after which apps count as down; an election takes less."""


def still_absent(cluster: ClusterContext, known: Iterable[Problem]) -> Iterator[Trouble]:
    """Continue the problems of the members that were lost before the quorum was."""
    absent = cluster.members.machines.keys() - cluster.standing.peers(ProbeVerdict.ACCEPTS)
    for problem in known:
        if problem.kind == "machine" and problem.subject in absent:
            relation = TroubleRelation.CAUSE if problem.apps else TroubleRelation.NONE
            yield replace(problem.as_trouble(relation), is_reported_elsewhere=True)


def quorum_trouble(cluster: ClusterContext, deps: FeatureDependencies) -> Trouble:
    """Describe the lack of a quorum. Each member reports it, as none knows who else can."""
    members, standing = cluster.members, cluster.standing
    present = {members.me, *standing.peers(ProbeVerdict.ACCEPTS)}
    down = tuple(_down_apps(cluster, deps, present))
    away = ", ".join(sorted(members.machines.keys() - present)) or "etcd"
    is_waiting = standing.state is MemberState.WAITING
    cause = f"The cluster has no quorum: {members.me} can't reach {away}. "
    remedies: tuple[Remedy, ...]
    remedies = (Remedy(f"start or reconnect {away}, which loses nothing"), RECOVER)
    scope = f", unless only {members.me} is cut off"
    if moved := sorted(members.machines.keys() & standing.peers(ProbeVerdict.STRANGER)):
        cause, scope = f"The cluster has no quorum: {moved[0]} is in a new cluster. ", " here"
        text = f"keep the other old members off, get an invitation on {moved[0]}, and join it"
        remedies = (Remedy(text, rejoin_command(members.machines[moved[0]].address)),)
    if down:
        cause += f"{down_clause(down)}{scope}. "
    return Trouble(
        kind="machine",
        subject="the cluster",
        apps=down,
        condition=DOWN if down else SERVING,
        cause=f"{cause}Jobs{' and floating IPs' * is_waiting} wait, and changes are refused.",
        remedies=remedies,
        relation=TroubleRelation.CAUSE if down else TroubleRelation.NONE,
        after_seconds=DOWN_SECONDS if down or is_waiting else AWAY_SECONDS,
        is_reported_elsewhere=standing.state in {MemberState.REMOVED, MemberState.ASKING},
    )


def apps_of_absent_members(
    cluster: ClusterContext, deps: FeatureDependencies
) -> dict[str, list[str]]:
    """Return the apps that are down because of each absent member, despite a quorum.

    An app with a standby fails over instead, or has an alert of its own.
    """
    members, found = cluster.members, dict[str, list[str]]()
    absent = members.machines.keys() - {members.me, *members.answering}
    if not absent or members.me not in members.answering:
        return found
    standbys = cluster.standbys.by_app if cluster.standbys else {}
    for name, app in sorted(deps.store.document.apps.items()):
        if app.running and app.type != PROXY and name not in standbys:
            runners = {one.name for one in members.machines.values() if runs_on(app, one)}
            for machine in runners if runners <= absent else _database_hosts(deps, name) & absent:
                found.setdefault(machine, []).append(name)
    return found


def _database_hosts(deps: FeatureDependencies, name: str) -> set[str]:
    return {db.machine for db in deps.databases.remote(name) if is_on_loopback(db.login)}


def _down_apps(
    cluster: ClusterContext, deps: FeatureDependencies, present: set[str]
) -> Iterator[str]:
    machines = [machine for name, machine in cluster.members.machines.items() if name in present]
    standbys = cluster.standbys.by_app if cluster.standbys else {}
    is_waiting = cluster.standing.state is MemberState.WAITING
    for name, app in sorted(deps.store.document.apps.items()):
        if not app.running or app.type == PROXY:
            continue
        hosts = _database_hosts(deps, name)
        runners = {machine.name for machine in machines if runs_on(app, machine)}
        if is_waiting and has_local_data(deps.databases, name, app):
            runners.discard(cluster.members.me)
        if not runners or hosts - present or name in standbys or cluster.holds(name):
            yield name
