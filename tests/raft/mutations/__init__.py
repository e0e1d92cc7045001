"""Bugs to plant in the core, one at a time; the suite must catch each of them.

``scripts/raft-mutations`` plants them. The numbers refer to the design's list of bugs found in
other Raft implementations.
"""

from __future__ import annotations

from tests.raft.mutations.elections import ELECTIONS
from tests.raft.mutations.logs import LOGS
from tests.raft.mutations.model import Mutation
from tests.raft.mutations.promises import PROMISES
from tests.raft.mutations.service import SERVICE

__all__ = ["MUTATIONS", "Mutation"]

MUTATIONS: tuple[Mutation, ...] = (*ELECTIONS, *LOGS, *SERVICE, *PROMISES)
