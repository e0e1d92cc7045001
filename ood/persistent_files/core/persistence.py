"""Tells from a file's place and name whether it is sure to survive an update."""

from __future__ import annotations

import posixpath
from collections.abc import Collection

from ood.detect.core.framework_caches import cache_predicate
from ood.model.data.app_files import HOME, Persistence
from ood.model.data.persistent_files import UNWATCHED
from ood.persistent_files.core.file_changes import (
    LOCKS,
    is_build_output,
    is_content,
    is_within,
)
from ood.persistent_files.core.load_paths import is_configuration, is_script

_is_cache = cache_predicate(())


def persistence_of(
    path: str, shared: Collection[str], *, is_directory: bool, writable: bool
) -> Persistence:
    """Classify a path in a release, or below ``~``. In doubt, it is temporary."""
    is_data = path.startswith(f"{HOME}/")
    path = posixpath.normpath(path.removeprefix(f"{HOME}/"))
    if is_within(path, [entry.rstrip("/") for entry in shared]):
        return "persistent"
    if is_data:
        # The parents of a shared path exist there only to hold its symlink.
        tops = {entry.partition("/")[0] for entry in shared}
        if path.partition("/")[0] not in tops:
            return "persistent"
        return "mixed" if any(entry.startswith(f"{path}/") for entry in shared) else "separate"
    if not writable or not UNWATCHED.isdisjoint(path.split("/")):
        return "temporary" if writable else "release"
    if is_directory:
        return "mixed"
    is_code = is_script(path) or is_configuration(path) or is_build_output(path)
    is_left = is_code or path.endswith(LOCKS) or _is_cache(path) or not is_content(path)
    return "temporary" if is_left else "persistent"
