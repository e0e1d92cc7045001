"""Moves shared paths to an app's data directory, and links them into its releases.

A path that the admin or a framework's table has *declared* is linked as a whole, in place of what
the release ships there. One that ood has *found* written never hides a release's own files,
nor adds to the code of a confined site.
"""

from __future__ import annotations

import posixpath
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress

from ood.data.appdata.move_written_files import (
    ABANDONED,
    CODE_WINS,
    CONFLICT,
    PLANTED,
    carry,
    forget_deleted,
)
from ood.data.appdata.records import KeptPaths
from ood.data.appdata.release import BESIDE, ReleaseTree, below
from ood.data.core.written import (
    SQLITE_SIDECARS,
    belongs_to_release,
    database_of,
    is_below,
    outermost,
    outermost_new,
    parents,
)
from ood.model.data.persistent_files import CODE, Version
from ood.system.sealing import unseal

NOT_IN_CWD = "because the app doesn't see them in its own directory"
SLOW = (
    "these directories mix committed files with thousands that the app wrote, which slows every "
    "update. If later commits won't change them, add them to the setting shared"
)
SLOW_FILES = 5_000
"""Files that take about a second to link into a release one by one."""


def set_aside_abandoned(release: ReleaseTree, current: ReleaseTree) -> None:
    """Take out of an earlier release the data that a restore has left behind in it."""
    for path in sorted(release.changes.data - release.shipped.keys()):
        if path.endswith("/") or release.is_settled(path):
            continue
        tree, inner = current.resolve(current.counterpart(path, release))
        if not tree.has_same(inner, release.tree, path):
            release.site.set_aside(release.tree, path, ABANDONED, move=True)


def leave(release: ReleaseTree) -> None:
    """Bring what an app wrote into the data directory when no other release takes it over.

    Copies, backups and moves contain no release of an app that runs in its own directory.
    """
    site, changes = release.site, release.changes
    Sharing(release, release, (), ()).take_from(release)
    for key in {*map(release.key, changes.shared), *release.links.values()}:
        site.tell(f"kept in {site.data.path} for its next release, {NOT_IN_CWD}", key)
    for path in sorted(changes.files):
        is_left = release.resolve(path.rstrip("/"))[0] is release.tree
        if is_left and not release.is_settled(path) and release.tree.version(path) is not None:
            release.set_aside(path, NOT_IN_CWD)
    release.save()


def link_entries(source: ReleaseTree, target: ReleaseTree) -> None:
    """Pass on the changes in directories that ``source`` links as a whole, and ``target`` doesn't.

    Its workers write straight into the data directory, so their release shows none of it.
    """
    data, linked = source.site.data, target.handover.linked
    for directory in filter(data.is_directory, {*source.links.values()}):
        for top in target.places(directory):
            if target.resolve(top)[0] is data:
                continue
            links = _links_among_shipped(target, top, directory, in_use=True)
            for place, key in links if data.names(directory) else ():
                if place not in linked and target.tree.status(place) is None:
                    with suppress(FileExistsError):  # a new worker was faster
                        target.tree.symlink(place, target.tree.relative(place, data.path / key))
                        linked[place] = data.version(key)
                elif target.tree.is_real(place) and place not in {*linked, *target.shipped}:
                    source.site.tell(f"unused in {data.path}, {CONFLICT}", key)
            for place in [place for place in linked if below(place, top)]:
                if (gone := target.linked_key(place)) and data.status(gone) is None:
                    target.tree.remove(place)
                    del linked[place]


def _links_among_shipped(
    new: ReleaseTree, place: str, key: str, *, in_use: bool = False
) -> Iterator[tuple[str, str]]:
    """Yield the places and keys of the links for a found path, which hide no file of a release.

    :param in_use: whether workers run in it, so that no directory can make way for a link.
    """
    site, data, shipped = new.site, new.site.data, new.shipped
    if (in_use or place in new.held) and new.tree.is_directory(place) and data.is_directory(key):
        names = data.names(key)
        for name in names:
            if database_of(name, names) is None:
                yield from _links_among_shipped(
                    new, f"{place}/{name}", f"{key}/{name}", in_use=in_use
                )
    elif site.as_linked(place, key) in new.closed:
        site.tell(f"unused in {data.path}, {PLANTED}", key)
    elif new.linked_key(place) is None and (
        place in new.held
        or is_below(place, shipped)
        or (place in shipped and belongs_to_release(place, shipped[place]))
    ):
        site.tell(f"unused in {data.path}, {CODE_WINS}", key)
    else:
        yield place, key


class Sharing:
    """Shares data between a new release and the previous one, whose workers are still running.

    A path that was taken out of the setting ``shared`` counts as found, so the app keeps its data.

    :param shared: the setting ``shared``; ``earlier`` is its value for the old release.
    """

    def __init__(
        self,
        old: ReleaseTree | None,
        new: ReleaseTree,
        shared: Collection[str],
        earlier: Collection[str],
    ) -> None:
        self._site, self._data = new.site, new.site.data
        self._old, self._new = old, new
        self._earlier = {path.rstrip("/") for path in earlier}
        self._kept = kept = KeptPaths(new.site.home / "beside.json")
        self._earlier |= {key for key in map(new.key, kept.with_new(())) if below(key, BESIDE)}
        self._found = set(map(new.key, kept.with_new(self._newly_found())))
        self._listed = listed = {path.rstrip("/") for path in shared}
        others = {key for key in self._found if below(key, BESIDE)}
        if old is not None:
            used = {*old.links.values(), *map(old.key, old.changes.shared)}
            others |= self._found & {above for key in used for above in parents(key)}
            others |= {key for key in used if not is_below(key, listed | others)} - listed
        self._found |= others - listed
        self._paths = outermost((*shared, *sorted(others - listed)))

    def _newly_found(self) -> Iterator[str]:
        old, new = self._old, self._new
        if old is None:
            return
        for key in map(old.key, old.changes.shared):
            if key not in self._earlier and not is_below(key, self._earlier):
                yield new.places(key)[-1]
        # Earlier versions didn't record which paths they had found.
        code = {above for path in new.shipped if path.endswith(CODE) for above in parents(path)}
        for key in self._earlier:
            place = new.places(key)[-1]
            if place in code and place in new.held and old.places(key)[-1] not in old.held:
                yield place

    def is_declared(self, key: str) -> bool:
        return key in self._listed and key not in self._found

    def run(self) -> None:
        old, new = self._old, self._new
        if old is not None:
            self.take_from(old)
            old.handover.carried, old.handover.placed, old.handover.aside = {}, {}, {}
            old.save()
            self._drop_passed_on()
        self._link({place: key for path in self._paths for place, key in self._links(path)})
        if old is not None:
            moved = {place for place in old.handover.linked if old.linked_key(place)}
            left = [path for path in old.changes.data - moved if not is_below(path, moved)]
            self._suggest_sharing(old, left)
            for path, place in carry(left, old, new, started=False).items():
                new.handover.carried[place] = new.tree.version(place) or old.files[path]
            old.save()
        self._forget_refused()
        new.handover.directory = new.directory
        new.save()

    def _suggest_sharing(self, old: ReleaseTree, carried: Iterable[str]) -> None:
        counts = Counter(posixpath.dirname(outermost_new(path, old.held)) for path in carried)
        for directory, count in counts.items():
            if count > SLOW_FILES and below(directory, old.directory):
                self._site.tell(SLOW, old.key(directory))

    def _forget_refused(self) -> None:
        """Let the admin declare found code, once it has been taken out of the setting."""
        for place in self._kept.with_new(()):
            key = self._new.key(place)
            if key not in self._listed and self._site.as_linked(place, key) in self._new.closed:
                self._kept.forget(place)

    # -- from the old release to the data directory

    def take_from(self, old: ReleaseTree) -> None:
        """Move the shared paths to the data directory, and leave links to them."""
        forget_deleted(old)
        old.tell_of_executables(old.changes.data)
        if old.directory != old.prepared_directory:
            for path in outermost((*old.changes.shared, *old.changes.along)):
                if below(path, old.directory) is None:
                    self._site.tell(f"kept outside {old.directory}, the app's new directory", path)
        for key in (path.rstrip("/") for path in self._paths):
            for place in reversed(old.places(key)):  # the server's own file comes last, and wins
                self._absorb(old, place, key, found=key in self._found)

    def _absorb(self, old: ReleaseTree, place: str, key: str, *, found: bool) -> None:
        data = self._data
        if data.link_text(key) == old.tree.relative(place, data.path / key):
            data.remove(key)  # left by an interrupted move
        if not old.tree.is_real(place) or data.link_text(key) is not None:
            if old.linked_key(place):
                old.handover.linked[place] = data.version(key)
            return
        if old.tree.is_directory(place):
            if data.is_directory(key) or (found and place in old.held):
                for name in old.tree.names(place):
                    self._absorb(old, f"{place}/{name}", f"{key}/{name}", found=found)
                return
        elif not self._is_wanted(old, place, key, found=found):
            return
        unseal(old.tree, place)
        self._vacate(key, None if old.tree.is_directory(place) else old.handover.linked.get(place))
        sidecars = [end for end in SQLITE_SIDECARS if old.tree.is_real(place + end)]
        for end in sidecars:  # first, so that the database is never without them
            data.join(old.tree, place + end, key + end)
        data.take_linked(old.tree, place, key)
        for end in sidecars:
            old.tree.remove(place + end)
        old.handover.linked[place] = data.version(key)

    def _is_wanted(self, old: ReleaseTree, place: str, key: str, *, found: bool) -> bool:
        """Whether a file in the old release is to become the shared one."""
        if place in old.changes.data:
            return True
        is_written = old.shipped.get(place) != old.tree.version(place)
        return not found and (is_written or not self._data.is_real(key))

    def _vacate(self, key: str, superseded: Version | None) -> None:
        """Free ``key`` in the data directory.

        :param superseded: a version to drop, because the app renamed a newer one over its link.
        """
        data = self._data
        blocking = (above for above in parents(key) if not data.is_directory(above))
        for path in (*blocking, *(key + end for end in SQLITE_SIDECARS), key):
            if path == key and superseded is not None and data.version(key) == superseded:
                data.remove(key)
            elif data.is_real(path):
                self._site.set_aside(data, path, CONFLICT, move=True)

    # -- from the data directory to the new release

    def _drop_passed_on(self) -> None:
        """Remove what a release had when it was last current: the app may have deleted it since."""
        new = self._new
        for path, version in new.handover.carried.items():
            if path not in new.shipped and new.tree.version(path) == version:
                new.tree.remove(path)
        for path in new.handover.linked:
            if (key := new.linked_key(path)) and self._data.status(key) is None:
                new.tree.remove(path)

    def _links(self, path: str) -> Iterator[tuple[str, str]]:
        """Yield the places and keys of the links for a shared path."""
        key, places = path.rstrip("/"), self._new.places(path.rstrip("/"))
        if key in self._found:
            for place in places if self._data.status(key) is not None else ():
                yield from _links_among_shipped(self._new, place, key)
            return
        if self._data.status(key) is None:
            seed = next(filter(self._new.tree.is_real, places), None)
            if seed is not None:
                unseal(self._new.tree, seed)
                for end in ("", *SQLITE_SIDECARS):
                    if self._new.tree.is_real(seed + end):
                        self._data.take(self._new.tree, seed + end, key + end)
            elif path != key or "." not in posixpath.basename(key).lstrip("."):
                self._data.make_directory(key)  # the app creates a file itself, through the link
        yield from ((place, key) for place in places)

    def _link(self, links: dict[str, str]) -> None:
        new = self._new
        for path in sorted(new.changes.files):  # only a release that has run before has any
            is_hidden = path in links or is_below(path, links)
            if is_hidden and not new.is_settled(path) and new.tree.version(path) is not None:
                new.set_aside(path, CONFLICT)
            elif path in new.changes.planted and path not in new.shipped:
                self._site.set_aside(new.tree, path.rstrip("/"), PLANTED, move=True)
        for place, key in new.links.items():
            if place not in links and self._site.as_linked(place, key) in new.closed:
                new.tree.remove(place)
        new.handover.carried, new.handover.placed, new.handover.linked = {}, {}, {}
        for place, key in links.items():
            if new.resolve(place) != (self._data, key):
                new.tree.remove(place)
                new.tree.symlink(place, new.tree.relative(place, self._data.path / key))
            if new.linked_key(place):
                new.handover.linked[place] = self._data.version(key)
