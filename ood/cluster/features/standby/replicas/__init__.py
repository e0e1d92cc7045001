"""Copies an app's files and Redis from its leader to its standby, through the members' port."""

from __future__ import annotations

from collections.abc import Sequence

from ood.cluster.features.standby.replica import Replica, ReplicaContext
from ood.cluster.features.standby.replicas.files import FileReplica
from ood.cluster.features.standby.replicas.redis import RedisReplica, managed_login


def make_replicas(context: ReplicaContext) -> Sequence[Replica]:
    """Return the replicas of an app's data outside PostgreSQL."""
    login = managed_login(context)
    return FileReplica(context), *([RedisReplica(context, login)] if login else [])
