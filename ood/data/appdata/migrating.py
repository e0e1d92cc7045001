"""Lets a release command, such as a migration, work on the files that the site has written.

The release isn't complete yet, so it has the links to them only while that command runs.
"""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Container, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass

from ood.common.clock import wall_time
from ood.data.appdata.carrying import follow_renames
from ood.data.appdata.owndirectory import copy_shared, is_copied
from ood.data.appdata.records import Migration
from ood.data.appdata.release import BESIDE, ReleaseTree, below, named
from ood.data.appdata.sharing import Sharing
from ood.data.core.loading import LoadPaths
from ood.data.core.written import (
    PLACEHOLDERS,
    Files,
    belongs_to_release,
    database_of,
    is_link,
    outermost,
    written,
)
from ood.errors import ReleaseError
from ood.model.document import App
from ood.model.written import STAGING, UNWATCHED
from ood.system.usertree import BLOCKED

REPLACED = "because the release command has replaced them, and the site keeps its own"
DELETED = "the release command has deleted these, but the site keeps them"
CREATED = (
    "because the release command has created them, and later releases won't have them "
    "unless you add them to the setting shared"
)
DOCUMENTS = (".md", ".html")
"""Suffixes of sources that may just as well be a site's content, unless they are build output."""


@dataclass(frozen=True)
class Attachment:
    """What a release has of the site's files while its command runs.

    :ivar links: the keys of shared paths, by place.
    :ivar joined: the inodes of the other written files, which are hard-linked, by place.
    :ivar files: all its files before the command; none if the site has no data.
    """

    links: Mapping[str, str]
    joined: Mapping[str, int]
    files: Files


def share_current(new: ReleaseTree, app: App, earlier: Collection[str]) -> dict[str, bool]:
    """Move what the current release has to share to the data directory.

    :param earlier: the setting ``shared`` without the paths that were just found.
    :return: all its keys, each with whether it was declared.
    """
    site = new.site
    if app.release is None or not site.has(app.release):
        return {}
    follow_renames(site.current(app))
    current = site.current(app)
    current.adopt(new)
    sharing = Sharing(current, current, app.shared, earlier)
    sharing.take_from(current)
    current.save()
    keys = outermost(sorted({*site.current(app).links.values()}))
    return {key: sharing.is_declared(key) for key in keys}


def share_own_directory(new: ReleaseTree, app: App) -> dict[str, bool]:
    """Copy the shared paths of an app that has stopped in ``cwd``; return the keys that exist."""
    site, shared = new.site, [path.rstrip("/") for path in outermost(app.shared)]
    copy_shared(new, app.cwd, shared)
    keys = tuple(key for key in shared if site.data.status(key) is not None)
    copies = tuple(key for key in keys if is_copied(site, key))
    site.pending.migration = Migration(new.name, int(wall_time().timestamp() * 1e9), keys, copies)
    site.save()
    return dict.fromkeys(keys, True)


def attach(new: ReleaseTree, keys: Mapping[str, bool], app: App) -> Attachment:
    """Link shared paths, and the other files that ``app`` has written, into a release.

    :param keys: whether each was declared, and so may hold code of a confined site.
    """
    links = {}
    closed: Container[str] = LoadPaths(new.tree.files()) if new.site.confined else ()
    for shared, is_declared in keys.items():
        top = _place(new, shared)
        is_whole = shared in new.migration.keys  # it will replace what the release has there
        for place, key in [(top, shared)] if is_whole else _links(new, top, shared):
            if not is_declared and new.site.as_linked(place, key) in closed:
                continue
            with _vacated(new, place):
                new.tree.symlink(place, new.tree.relative(place, new.site.data.path / key))
                links[place] = key
    joined = {}
    if app.release is not None and new.site.has(app.release):
        joined = _join(new, new.site.current(app), closed)
    return Attachment(links, joined, new.tree.files(UNWATCHED) if links or joined else {})


def _place(new: ReleaseTree, key: str) -> str:
    return below(key, BESIDE) or posixpath.join(new.directory, key)


def _join(new: ReleaseTree, current: ReleaseTree, closed: Container[str]) -> dict[str, int]:
    joined = {}
    for path in current.changes.along:
        if path.endswith("/") or is_link(current.files[path]):
            continue
        place = _place(new, current.key(path))
        shipped = new.tree.version(place)
        is_code = place in closed or (shipped and belongs_to_release(place, shipped))
        if not is_code and not new.tree.is_directory(place):
            with _vacated(new, place):
                new.tree.join(current.tree, path, place)
                if status := new.tree.status(place):
                    joined[place] = status.st_ino
    return joined


@contextmanager
def _vacated(new: ReleaseTree, place: str) -> Iterator[None]:
    """Move a release's own file out of the way; skip a block that can't reach ``place``."""
    try:
        if new.tree.status(place) is not None:
            new.tree.take(new.tree, place, f"{STAGING}/{place}")
        yield
    except FileNotFoundError:  # the site has just deleted its file
        _put_back(new, place)
    except OSError as error:
        if error.errno not in BLOCKED:
            raise


def _put_back(new: ReleaseTree, place: str) -> None:
    if new.tree.status(f"{STAGING}/{place}") is not None:
        new.tree.take(new.tree, f"{STAGING}/{place}", place)


def _links(new: ReleaseTree, place: str, key: str) -> Iterator[tuple[str, str]]:
    """Yield places and keys of links that hide none of the release's code."""
    data, shipped = new.site.data, new.tree.version(place)
    if new.tree.is_directory(place) and not PLACEHOLDERS.issuperset(new.tree.names(place)):
        names = data.names(key) if data.is_directory(key) else []
        for name in names:
            if database_of(name, names) is None:
                yield from _links(new, f"{place}/{name}", f"{key}/{name}")
    elif data.status(key) is not None and not (shipped and belongs_to_release(place, shipped)):
        yield place, key


def detach(new: ReleaseTree, attached: Attachment) -> None:
    """Give a release its own files back, in place of the site's.

    :raises ReleaseError: the command has renamed a link, which the next release would undo.
    """
    before = attached.files
    now = new.tree.files(UNWATCHED) if before else {}
    _check_not_renamed(new, attached, now)
    for place in (*attached.links, *attached.joined):
        status = new.tree.status(place)
        if status is None:
            new.site.tell(DELETED, place)
        elif status.st_ino == attached.joined.get(place) or (
            place in attached.links and new.link_target(place) == attached.links[place]
        ):
            new.tree.remove(place)
        else:
            new.site.set_aside(new.tree, place, REPLACED, move=True)
        _put_back(new, place)
    new.tree.remove(STAGING)
    # They count as shipped from now on, but may be converted data, or moved out of a shared path.
    newest = max((time for time, _ in before.values()), default=0)
    for path in sorted(written(before, now).data - before.keys()):
        judged = posixpath.splitext(path)[0] if path.endswith(DOCUMENTS) else path
        is_built = belongs_to_release(judged, now[path]) and now[path][0] >= newest
        if not is_built and not path.endswith("/") and new.tree.is_real(path):
            new.site.set_aside(new.tree, path, CREATED)


def _check_not_renamed(new: ReleaseTree, attached: Attachment, now: Files) -> None:
    before = attached.files
    targets = {now[path][1] for path in now.keys() - before.keys() if is_link(now[path])}
    renamed = [
        place
        for place, key in attached.links.items()
        if place in before and before[place][1] in targets and new.link_target(place) != key
    ]
    if renamed:
        raise ReleaseError(
            f"the release command has renamed {named(renamed)}, which the site would lose "
            "with the next update",
            "let it copy them instead, and add the new paths to the setting shared",
        )
