"""Makes a release's code read-only. A child process may run this, so it imports little."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from ood.deploy.core.layout import PACKAGES_CACHE, layout_of, package_directories
from ood.model.data.persistent_files import PACKAGES
from ood.system.accounts import SystemUser
from ood.system.readonly import make_read_only
from ood.system.usertree import UserTree


def protect_code(
    release: Path,
    account: SystemUser,
    shipped: Collection[str] | None,
    like: Sequence[Path],
    *,
    static: bool,
    is_new: bool,
) -> None:
    """Call :func:`make_read_only` for the code among ``shipped``, by default among all files."""
    with UserTree(release, account) as tree, ExitStack() as stack:
        shipped = tree.files() if shipped is None else shipped
        for directory in () if static else package_directories(shipped):
            with suppress(OSError):  # a file has that name, or it is shared
                tree.make_directory(directory.removesuffix(PACKAGES) + PACKAGES_CACHE)
        trees = [stack.enter_context(UserTree(path, account)) for path in like if path.is_dir()]
        make_read_only(tree, *layout_of(shipped, static=static), trees, is_new=is_new)
