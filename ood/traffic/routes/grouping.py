"""Learns which words in an app's paths name routes, and which are values.

A position with many different words is a *parameter*. Only words that stand out there by their
frequency keep a route of their own, so a flood of random URLs ends up in one route beside the real
ones.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

import msgspec

from ood.traffic.routes.segments import VALUE, is_namespace

WORDS_MAX = 20
"""Different words beyond which a position is a parameter."""
NAMESPACE_WORDS_MAX = 100
"""The same at the top and after a namespace, where large apps have many routes."""
STANDS_OUT = 5
"""A word in a parameter needs this many times the requests of the ``WORDS_MAX``-th busiest."""
PUBLIC_HITS = 3
"""A word that was seen less often may be a token: a link is opened, and its form is sent."""
CANDIDATES_MAX = 128
"""Values that a parameter counts, which finds any with 1% of its requests."""
NODES_MAX = 2000
"""Size of an app's tree, about 1 MB; then the less used half is forgotten."""


class PathNode(msgspec.Struct, omit_defaults=True):
    """A path prefix, with the words that have followed it.

    :ivar methods: of the requests that ended here.
    :ivar candidates: counts of recent values if a parameter follows; otherwise None.
    """

    hits: int = 0
    methods: tuple[str, ...] = ()
    children: dict[str, PathNode] = {}
    candidates: dict[str, int] | None = None

    def key_of(self, word: str) -> str:
        return word if self.candidates is None or word in self.children else VALUE

    def word_hits(self) -> dict[str, int]:
        return {word: child.hits for word, child in self.children.items() if word != VALUE}

    def walk(self) -> Iterator[PathNode]:
        yield self
        for child in self.children.values():
            yield from child.walk()


_UNKNOWN = PathNode()


class RouteTree:
    """The routes of one app. Methods take the result of ``segments_of``, or a route's name."""

    def __init__(self, root: PathNode | None = None) -> None:
        self._root = root or PathNode()
        self._size = self._measure()

    def learn(self, method: str, segments: Sequence[str]) -> str:
        """Count a request, and return its route, which :meth:`public` makes fit to be shown."""
        if self._size > NODES_MAX:
            self._prune()
        node = self._root
        keys: list[str] = []
        for word in segments:
            key = word
            if word not in node.children:
                key = self._add(node, word, in_namespace=not keys or is_namespace(keys[-1]))
            node = node.children[key]
            node.hits += 1
            keys.append(key)
        if method not in node.methods:
            node.methods += (method,)
        return route_name(method, keys)

    def find(self, method: str, segments: Sequence[str]) -> str | None:
        """Return a request's route if that has been learnt."""
        steps = [*self._follow(segments)]
        last = steps[-1][1] if steps else self._root
        return route_name(method, (key for key, _ in steps)) if method in last.methods else None

    def current(self, route: str) -> str:
        """Apply the parameters that were learnt since a route was named."""
        method, slash, path = route.partition(" /")
        if not (slash and path):
            return route
        return route_name(method, (key for key, _ in self._follow(path.split("/"))))

    def public(self, route: str) -> str:
        """Like :meth:`current`, and also replace the words that may be tokens."""
        method, slash, path = route.partition(" /")
        if not (slash and path):
            return route
        keys: list[str] = []
        for key, node in self._follow(path.split("/")):
            keys.append(key if _is_public(keys[-1] if keys else "", node) else VALUE)
        return route_name(method, keys)

    def saved(self) -> PathNode:
        """Return a copy without the words that may be tokens."""
        return _public_copy("", self._root)

    def _follow(self, segments: Iterable[str]) -> Iterator[tuple[str, PathNode]]:
        node = self._root
        for word in segments:
            key = node.key_of(word)
            node = node.children.get(key, _UNKNOWN)
            yield key, node

    def _add(self, node: PathNode, word: str, *, in_namespace: bool) -> str:
        """Return the key of the child for a new word, which is created if necessary."""
        limit = NAMESPACE_WORDS_MAX if in_namespace else WORDS_MAX
        key, hits = word, 0
        if word != VALUE and node.candidates is None and len(node.children) >= limit:
            _make_parameter(node, in_namespace=in_namespace)
            self._size += WORDS_MAX
        if word != VALUE and node.candidates is not None:
            hits = _count_candidate(node.candidates, word)
            step = PUBLIC_HITS if in_namespace else 4 * STANDS_OUT  # rules out chance
            is_name = hits % step == 0 and (in_namespace or hits >= _outstanding_hits(node))
            if is_name and _make_room(node, hits, 2 * limit):
                del node.candidates[word]
            else:
                key, hits = VALUE, 0
        if key not in node.children:
            node.children[key] = PathNode(hits)
            self._size += 1
        return key

    def _measure(self) -> int:
        """Return the size in nodes; a parameter's candidates take as much memory as its words."""
        return sum(1 if node.candidates is None else 1 + WORDS_MAX for node in self._root.walk())

    def _prune(self) -> None:
        while (size := self._measure()) > NODES_MAX * 3 // 4:
            nodes = [*self._root.walk()]
            median = sorted(node.hits for node in nodes)[len(nodes) // 2]
            for node in nodes:
                children = node.children.items()
                node.children = {word: child for word, child in children if child.hits > median}
        self._size = size


def route_name(method: str, segments: Iterable[str]) -> str:
    """Format a route, such as ``GET /product/:id``."""
    return f"{method} /{'/'.join(segments)}"


def _is_public(previous: str, node: PathNode) -> bool:
    return node.hits >= PUBLIC_HITS or not previous or is_namespace(previous)


def _public_copy(key: str, node: PathNode) -> PathNode:
    children = {
        word: _public_copy(word, child)
        for word, child in node.children.items()
        if word == VALUE or _is_public(key, child)
    }
    return PathNode(node.hits, node.methods, children, None if node.candidates is None else {})


def _outstanding_hits(node: PathNode) -> int:
    hits = sorted((*node.word_hits().values(), *(node.candidates or {}).values()), reverse=True)
    return STANDS_OUT * (hits[WORDS_MAX - 1] if len(hits) >= WORDS_MAX else 1)


def _make_parameter(node: PathNode, *, in_namespace: bool) -> None:
    needed = 2 if in_namespace else _outstanding_hits(node)
    node.candidates = {word: hits for word, hits in node.word_hits().items() if hits < needed}
    for word in node.candidates:
        del node.children[word]


def _count_candidate(candidates: dict[str, int], word: str) -> int:
    """Count a word in a Misra-Gries summary, and return its count."""
    if word not in candidates and len(candidates) >= CANDIDATES_MAX:
        remaining = {other: hits - 1 for other, hits in candidates.items() if hits > 1}
        candidates.clear()
        candidates.update(remaining)
        return 1
    candidates[word] = candidates.get(word, 0) + 1
    return candidates[word]


def _make_room(node: PathNode, hits: int, limit: int) -> bool:
    """Return whether a word with ``hits`` fits, if necessary in place of a rarer one."""
    if len(node.children) >= limit:
        fewest, rarest = min((count, word) for word, count in node.word_hits().items())
        if fewest >= hits:
            return False
        del node.children[rarest]
    return True
