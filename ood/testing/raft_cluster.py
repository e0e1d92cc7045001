"""A cluster of nodes in one process, on a clock that a test advances."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any, TypeVar

import msgspec
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.python.failure import Failure

from ood.raft.memory import MemoryNetwork, MemoryPersistence, MemoryTransport
from ood.raft.node import Node
from ood.raft.options import Settings

T = TypeVar("T")

# One step of the clock: well below a tick, so that frames travel between ticks.
STEP_SECONDS = 0.005


class ListMachine:
    """A Raft state machine for tests, which appends every command to a list."""

    def __init__(self) -> None:
        self.commands: list[bytes] = []

    def apply(self, command: bytes) -> int:
        """Store a command; return the number of commands."""
        self.commands.append(command)
        return len(self.commands)

    def query(self, _: bytes) -> int:
        """Return the number of commands."""
        return len(self.commands)

    def snapshot(self) -> bytes:
        return msgspec.msgpack.encode(self.commands)

    def restore(self, data: bytes) -> None:
        self.commands = msgspec.msgpack.decode(data, type=list[bytes])


class MemoryCluster:
    """A Raft cluster for tests, with an in-memory network and a simulated clock.

    :param settings: the settings for every node.
    """

    def __init__(self, settings: Settings | None = None) -> None:
        self.clock = Clock()
        self.network = MemoryNetwork()
        self.settings = settings
        self.nodes: dict[str, Node] = {}
        self.stores: dict[str, Any] = {}
        self._seed = 0

    def node(self, id: str, **options: Any) -> Node:
        """Create a node; reusing an id reuses the earlier node's store."""
        self._seed += 1
        store = options.pop("persistence", None) or self.stores.setdefault(id, MemoryPersistence())
        node = Node(
            id,
            "test",
            MemoryTransport(self.clock, self.network),
            store,
            clock=self.clock,
            random=Random(self._seed),  # noqa: S311  a test has to be repeatable
            machine=options.pop("machine", None) or ListMachine(),
            settings=options.pop("settings", None) or self.settings,
            **options,
        )
        self.nodes[id] = node
        return node

    def start(self, *ids: str) -> list[Node]:
        """Start the founding members, and advance the time until one leads."""
        nodes = [self.node(id, peers={peer: peer for peer in ids if peer != id}) for id in ids]
        for node in nodes:
            self.result(node.start())
        self.until(lambda: self.leader() is not None)
        return nodes

    def leader(self) -> Node | None:
        """Return the node that leads and that all running nodes follow."""
        running = [node for node in self.nodes.values() if not node.stopped]
        leaders = {node.leader for node in running}
        if len(leaders) != 1:
            return None
        found = self.nodes.get(leaders.pop() or "")
        return found if found in running and found.driver.leading else None

    def until(self, condition: Callable[[], object], seconds: float = 30.0) -> None:
        """Advance the time until a condition is true.

        :raises AssertionError: the condition is still false after ``seconds``.
        """
        end = self.clock.seconds() + seconds
        while not condition():
            if self.clock.seconds() > end:
                raise AssertionError(f"not within {seconds} s")
            self.clock.advance(STEP_SECONDS)

    def pass_time(self, seconds: float) -> None:
        end = self.clock.seconds() + seconds
        while self.clock.seconds() < end:
            self.clock.advance(STEP_SECONDS)

    def result(self, deferred: Deferred[T], seconds: float = 30.0) -> T:
        """Advance the time until a Deferred has fired; return its result."""
        got: list[Any] = []
        _ = deferred.addBoth(got.append)
        self.until(lambda: got, seconds)
        if isinstance(got[0], Failure):
            got[0].raiseException()
        return got[0]  # type: ignore[no-any-return]

    def isolate(self, id: str) -> None:
        """Cut all links of a node."""
        for other in self.nodes:
            if other != id:
                self.network.cut |= {(id, other), (other, id)}

    def heal(self) -> None:
        """Repair all links."""
        self.network.cut.clear()

    def stop(self) -> None:
        for node in self.nodes.values():
            self.result(node.stop())
