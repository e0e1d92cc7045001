"""The keys that each type of app requires, and those that it doesn't support."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ood.errors import Fault
from ood.model.apps.types import APP_TYPES, HTTP_TYPES, NODE, PROGRAMS, PROXY, STATIC, WORKER
from ood.model.http.upstreams import UPSTREAMS
from ood.model.schema.key import APP_KEYS
from ood.model.values import kinds

UNSUPPORTED_KEYS = {
    kind: frozenset(name for name, key in APP_KEYS.items() if kind not in key.types)
    for kind in APP_TYPES
}
"""The keys that each type of app doesn't support."""
STATIC_KEYS = frozenset(name for name, key in APP_KEYS.items() if key.types == (STATIC,))
"""The keys that only static sites have."""


def type_faults(plain: Any, prefix: str = "") -> list[Fault]:
    """Return missing and unsupported keys of an app.

    :param plain: the app as the user wrote it; other errors are reported elsewhere.
    """
    if not isinstance(plain, Mapping):
        return []
    kind = plain.get("type", NODE)
    if kind in HTTP_TYPES and "port" not in plain:
        missing = Fault(f"{prefix}port", "is missing", kinds.port().allowed)
        return [missing, *_kind_faults(plain, kind, prefix)]
    return _kind_faults(plain, kind, prefix)


def _kind_faults(plain: Mapping[str, Any], kind: Any, prefix: str) -> list[Fault]:
    try:
        upstreams = UPSTREAMS.parse(plain.get("upstreams", ()))
    except ValueError:
        return []
    has_location = "cwd" in plain or "source" in plain
    if kind in PROGRAMS and not has_location:
        return [Fault(f"{prefix}cwd", "is missing", kinds.ABSOLUTE_PATH.allowed)]
    if kind == WORKER and "-" in str(plain.get("instances", "")):
        problem = "can't be a range for an app of type worker, which receives no requests"
        return [Fault(f"{prefix}instances", problem, "a number, or max")]
    if kind == PROXY and not upstreams:
        problem = "is missing: an app of type proxy needs upstream servers"
        return [Fault(f"{prefix}upstreams", problem, UPSTREAMS.allowed)]
    if kind == STATIC and not has_location:
        problem = "is missing: a static site needs a directory to serve"
        return [Fault(f"{prefix}cwd", problem, kinds.ABSOLUTE_PATH.allowed)]
    if kind != PROXY and upstreams:
        problem = f"can't be used for an app of type {kind}"
        return [Fault(f"{prefix}upstreams", problem, "nothing, or set type to proxy")]
    return _unsupported(plain, kind, prefix)


def _unsupported(plain: Mapping[str, Any], kind: Any, prefix: str) -> list[Fault]:
    """Return an error for each unsupported key."""
    if kind not in APP_TYPES:
        return []  # the unknown type is reported elsewhere
    problem = f"can't be used for an app of type {kind}"
    keys = UNSUPPORTED_KEYS[kind]
    return [Fault(prefix + key, problem, _instead(key, kind)) for key in plain if key in keys]


def _instead(key: str, kind: str) -> str:
    if key in STATIC_KEYS:
        return "nothing, or set type to static"
    if key == "schedule":
        return "nothing (--unset schedule), or set type to job; cronRestart restarts workers"
    if kind in PROGRAMS:
        return f"nothing (--unset {key})"
    return f"nothing: ood doesn't run a program for it (--unset {key})"
