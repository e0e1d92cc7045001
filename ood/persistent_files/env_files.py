"""Makes sure that an administrator's edit of an env file is recognized and used."""

from __future__ import annotations

import re
from collections.abc import Collection
from shlex import quote

from ood.errors import ReleaseError, Remedy
from ood.persistent_files.checkout import Checkout
from ood.persistent_files.core.file_changes import is_within
from ood.persistent_files.core.load_paths import is_script
from ood.persistent_files.edits import copy_into_release
from ood.persistent_files.records import WrittenPathsFile
from ood.persistent_files.release_tree import COMPARED_BYTES_MAX, ReleaseTree, format_paths
from ood.system.readonly import has_read_only_files
from ood.system.redaction import is_env_file

_NODE_WRITE = re.compile(
    rb"(?:writeFile|appendFile|copyFile|createWriteStream)(?:Sync)?\(\s{0,80}"
    rb"""(?:(?i:(?:dot)?env_?(?:file)?_?(?:path)?)\s?,|[^;\n]{0,60}['"`/]\.env\b)"""
)
_SHELL_WRITE = re.compile(rb"(?:>|\b(?:sed -i|cp|mv|tee)\b[^\n]{0,200}) ?(?:\./)?(?<!\w)\.env\b")


def protect_env_files(new: ReleaseTree, old: ReleaseTree | None) -> None:
    """Give an unused, read-only release's env files to root, unless the app needs to write them.

    They can make Node load code, so only root's changes are passed on; and editors keep the owner.
    """
    paths = [
        path for path in new.handover.originals if is_env_file(path) and path in new.code_paths
    ]
    if not paths or not has_read_only_files(new.tree.top_status()) or _writes_env_files(new):
        return
    for path in paths:
        if not (old and old.is_written_at_start(old.counterpart(path, new))):
            copy_into_release(Checkout.of(new), path, new, path, time_ns=new.shipped[path][0])
    new.tree.sync(paths)


def _writes_env_files(release: ReleaseTree) -> bool:
    for path in release.handover.originals:
        is_shell = path.endswith((".sh", "package.json", "Procfile"))
        if is_shell or is_script(path):
            code = release.tree.head(path, COMPARED_BYTES_MAX)
            if b".env" in code and (_SHELL_WRITE if is_shell else _NODE_WRITE).search(code):
                return True
    return False


def require_declared(old: ReleaseTree, path: str, shared: Collection[str]) -> None:
    """Check that the administrator lets the app change an env file that the next release lacks.

    :raises ReleaseError: the file can be neither trusted nor left out.
    """
    home, file = old.app_files.home, str(old.tree.path / path)
    found = map(old.key, WrittenPathsFile(home / "beside.json").with_new(()))
    if not is_within(old.key(path), {key.rstrip("/") for key in shared}.difference(found)):
        reason = (
            f"the new version has no {format_paths([path])}, and the app itself may have changed "
            "the current one"
        )
        hint = Remedy(
            "check its content; then add it to the setting shared if the app is meant to write it, "
            "or else give it to root",
            f"ood run {quote(home.name)} -- chmod 640 {quote(file)} && chown -h root {quote(file)}",
        )
        raise ReleaseError(reason, hint)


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
            data.replace_link(key, data.relative(key, tree.path / place))
