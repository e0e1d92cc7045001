"""Uses an env file that was edited in the data directory, rather than in the release."""

from __future__ import annotations

from ood.persistent_files.release_tree import ReleaseTree
from ood.system.redaction import is_env_file


def adopt_replaced_links(release: ReleaseTree) -> None:
    """Use the env files that an editor has saved over their links in the data directory."""
    app_files, tree = release.app_files, release.tree
    for key, place in release.handover.shortcuts.items():
        if not is_env_file(key) or (app_files.sandboxed and not release.is_declared(place)):
            continue
        data = app_files.data
        with data.opened(key) as saved, tree.opened(place) as used:
            if saved is None or used is None:
                continue
        if (data.version(key) or ()) > (tree.version(place) or ()):
            app_files.set_aside(tree, place, None)
            tree.hard_link(data, key, place, replace=True)
            data.remove(key)
            data.symlink(key, data.relative(key, tree.path / place))
