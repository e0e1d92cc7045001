"""Credits the samples of a CPU profile to the app's own functions."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Mapping
from typing import NamedTuple, Protocol

from ood.diagnostics.slowness.core.messages import Recording, V8Profile
from ood.model.monitoring.diagnostics import CodeLocation
from ood.model.monitoring.profiles import CallNode, HotFunction

NODES_MAX = 1500
"""Nodes of a stored tree: smaller ones are narrower than a pixel in a flame graph."""
IDLE, PROGRAM, GARBAGE_COLLECTOR = "(idle)", "(program)", "(garbage collector)"


class Frame(Protocol):
    """A position after source maps have been applied."""

    @property
    def location(self) -> CodeLocation: ...
    @property
    def is_own(self) -> bool: ...
    @property
    def package(self) -> str: ...


class Credit(NamedTuple):
    """The innermost function of the app on a stack, and the foreign code that it has called.

    If the app has none there, it is the innermost function of a package, or else of Node.
    """

    location: CodeLocation
    is_own: bool = False
    package: str = ""
    callee: str = ""


class CallTree:
    """One process's CPU profile, without its idle time."""

    def __init__(
        self, recording: Recording, profile: V8Profile, frames: Mapping[CodeLocation, Frame]
    ) -> None:
        self._frames = {node.id: frames[node.call_frame.location] for node in profile.nodes}
        self._parents: dict[int, int] = {}
        self._root = root = profile.nodes[0].id
        self._credits = {root: Credit(self._frames[root].location)}
        for node in profile.nodes:
            for child in node.children if node.id in self._credits else ():
                if child in self._frames and child not in self._credits:
                    self._parents[child] = node.id
                    self._credits[child] = _credit(self._credits[node.id], self._frames[child])
        self._sample_ms = recording.ms / max(len(profile.samples), 1)
        owners = recording.owners or (0,) * len(profile.samples)
        self._samples = [
            (node, owner)
            for node, owner in zip(profile.samples, owners, strict=False)
            if node in self._parents and self._frames[node].location.function not in (IDLE, PROGRAM)
        ]

    def credits(self, owners: Container[int] | None = None) -> list[tuple[Credit, float]]:
        """Return the milliseconds of some requests or stalls, or of all code."""
        nodes = Counter(node for node, owner in self._samples if owners is None or owner in owners)
        return [(self._credits[node], count * self._sample_ms) for node, count in nodes.items()]

    def nodes(self) -> tuple[CallNode, ...]:
        """Return the largest nodes, each after its parent."""
        totals = Counter(node for node, _ in self._samples)
        for node, parent in reversed(self._parents.items()):
            totals[parent] += totals[node]
        used = (node for node in self._credits if totals[node])
        kept = sorted(used, key=lambda node: -totals[node])[:NODES_MAX]
        indexes = {node: index for index, node in enumerate(kept)}
        return tuple(
            CallNode(
                parent=-1 if node == self._root else indexes[self._parents[node]],
                location=self._frames[node].location,
                own=self._frames[node].is_own,
                total_ms=round(totals[node] * self._sample_ms, 1),
            )
            for node in kept
        )


def _credit(caller: Credit, frame: Frame) -> Credit:
    location = frame.location
    if frame.is_own:
        is_callback = not location.function and caller.location.file == location.file
        if is_callback and caller.location.function and not caller.package:
            return Credit(caller.location, is_own=True)  # as of sort() or map()
        return Credit(location, is_own=True)
    if not caller.is_own:
        keeps = caller.package and not frame.package
        return caller if keeps else Credit(location, package=frame.package)
    if caller.package or (caller.callee and not frame.package):
        return caller
    name = location.function
    callee = f"{name} of {frame.package}" if name and frame.package else name or frame.package
    return caller._replace(package=frame.package, callee=callee)


def hot_functions(times: Iterable[tuple[Credit, float]]) -> list[HotFunction]:
    """Add up the time of each function; the largest comes first."""
    functions = defaultdict[CodeLocation, defaultdict[str, float]](lambda: defaultdict(float))
    for credit, ms in times:
        functions[credit.location][credit.callee] += ms
    found = []
    for location, callees in functions.items():
        total = sum(callees.values())
        callee = next((name for name, ms in callees.items() if ms > total / 2), "")
        found.append(HotFunction(location=location, callee=callee, ms=round(total, 1)))
    return sorted(found, key=lambda function: -function.ms)
