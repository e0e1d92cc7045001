"""Tells which requests are for the same route, and so may wait for each other."""

from __future__ import annotations

from ood.traffic.routes.grouping import RouteTree
from ood.traffic.routes.samples import TEXT_LENGTH_MAX
from ood.traffic.routes.segments import VALUE, segments_of

_METHODS = frozenset(("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"))


def route_of(tree: RouteTree, method: str, target: str) -> tuple[str, str]:
    """Count a request; return its route's key for the policy, and its name in ``tree``.

    The tree may take ``/shop/cart`` for a case of ``/shop/:id``. The key tells it from ``/shop/7``.
    """
    segments = segments_of(target.partition("?")[0][:TEXT_LENGTH_MAX])
    name = tree.learn(method if method in _METHODS else "OTHER", segments)
    return f"{name} {segments.count(VALUE)}", name
