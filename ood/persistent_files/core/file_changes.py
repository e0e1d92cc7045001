"""Sorts the files that an app wrote into its release by how they outlive it.

Everything that differs from what the release shipped is the app's data, except for known caches.
Names only decide how a file is kept, never whether it is.
"""

from __future__ import annotations

import posixpath
import re
from collections import defaultdict
from collections.abc import Collection, Container, Iterable, Iterator, Mapping
from dataclasses import dataclass

from ood.detect.core.framework_caches import cache_predicate
from ood.model.data.persistent_files import (
    CODE,
    DATABASES,
    MANIFESTS,
    UNWATCHED,
    FileVersion,
    WrittenPaths,
)

Files = Mapping[str, FileVersion]
"""Files, links and empty directories by path in the release; directories end with a slash."""

SIBLINGS_MAX = 32
"""Maximum number of new entries in an existing directory to list in ``shared``. A larger number
suggests pictures and the like rather than settings or databases.
"""

OUTPUT = frozenset({".next", ".nuxt", ".output", ".svelte-kit", "build", "dist", "out"})
"""Usual directories of build output, which mustn't hide that of the next release."""
LOCKS = (".pid", ".lock")
"""Suffixes of files that would keep the next process from starting."""
UNFINISHED = (".tmp", ".swp", "~")
"""Suffixes of files that a running process is about to rename or remove."""
SCRIPTS = (".js", ".mjs", ".cjs")
PLACEHOLDERS = frozenset(
    {".gitkeep", ".keep", ".gitignore", ".placeholder", "README", "README.md", "README.txt"}
)
"""Files that only keep a directory in a repository."""
SQLITE_SIDECARS = ("-wal", "-shm", "-journal")
"""Suffixes of SQLite's auxiliary files, which belong with their database."""

_PACKAGE_MANIFEST = re.compile(
    r"(?P<package>(?P<owner>(?:[^/]+/)*?)node_modules/(?:\.pnpm/|@[^/]+/)?[^/]+)"
    r"/(?:node_modules/.*/)?package\.json"
)
_GENERATED = re.compile(
    r"(?:^|/)(?:\.(?:next|nuxt|svelte-kit|vite)/|prerendered/|(?:_payload|__data|page-data)\.json$)"
    r"|\.(?:rsc|wasm|node|tsbuildinfo|(?:html|css|m?js)\.(?:br|gz))$"
)
"""Build output that only fits its own build's code, such as the data of a prerendered page."""
_NOT_TEXT = re.compile(r"[\x00-\x1f\x7f\ud800-\udfff]")
"""Control characters, and bytes that aren't UTF-8."""
_INSTALLER_LOCK = re.compile(r"(?i)(?:^|/)\.?(?:install(?:ed|er|ation)?|setup)\.lock\Z")


@dataclass(frozen=True)
class FileChanges(WrittenPaths):
    """The files that an app has written into its release, grouped by how they are kept.

    :ivar along: data files that are passed on individually, being outside the ``persistent`` paths.
    :ivar data: all files that the next release gets.
    :ivar unfinished: temporary files, which are passed on only if they outlast the old workers.
    :ivar aside: files to withhold from the next release, such as changed code and lock files.
    :ivar planted: the files in ``aside`` that a sandboxed app wrote where they could be loaded as
        code.
    :ivar packages: directories of packages that the app has installed; each release does so again.
    :ivar rebuilt: directories of build output that the app has built itself, as when it starts.
    """

    along: tuple[str, ...] = ()
    data: frozenset[str] = frozenset()
    unfinished: frozenset[str] = frozenset()
    aside: frozenset[str] = frozenset()
    planted: frozenset[str] = frozenset()
    packages: tuple[str, ...] = ()
    rebuilt: frozenset[str] = frozenset()

    @property
    def files(self) -> frozenset[str]:
        return self.data | self.unfinished | self.aside


def classify_changes(
    before: Files,
    now: Files,
    *,
    caches: Collection[str] = (),
    tops: Collection[str] = ("",),
    closed: Container[str] = (),
    declared: Collection[str] = (),
) -> FileChanges:
    """Find the files that an app has written into its release, and decide how to keep each.

    :param before: the files that the release came with.
    :param now: the files that it has now.
    :param caches: directories that are tagged as caches.
    :param tops: the app's working directories, whose entries are persistent however many there are.
    :param closed: paths at which a sandboxed app may not add files, since they could be loaded as
        code.
    :param declared: configured persistent paths, in which every file counts as data, even unchanged
        code.
    """
    own = frozenset(path for path in now if is_within(path, declared)) if declared else frozenset()
    differing = (path for path, version in now.items() if before.get(path) != version)
    changed = {path for path in differing if not is_same_version(path, before.get(path), now[path])}
    changed -= own
    if not changed:
        return FileChanges(data=own)
    differences = frozenset(changed)
    is_cache = cache_predicate(before)
    changed |= {database for path in changed if (database := database_of_sidecar(path, now))}
    held = directories_with_files(before)
    packages = _installed_packages(changed, before) - held
    left = {*caches, *packages}
    changed = {path for path in changed if not is_cache(path) and not is_below(path, left)}
    built = _built_directories(changed, held)
    rebuilt = built | _rebuilt_directories(changed, before, now)
    aside = {
        path
        for path in changed
        if (path in before and belongs_to_release(path, now[path]))
        or (path in before and is_below(path, rebuilt) and is_build_output(path))
        or (built and posixpath.dirname(path) in built and path.endswith(CODE))
        or is_lock(path)
        or _changes_installation(path, held)
    }
    planted = {path for path in changed if (database_of_sidecar(path, now) or path) in closed}
    aside |= planted
    unfinished = {path for path in changed - aside if path.endswith(UNFINISHED)}
    data = changed - aside - unfinished
    new = {outermost_new(path, held) for path in data}
    output = {top for top in new if posixpath.basename(top) in OUTPUT}  # a later build may go there
    persistent = persistent_paths(data, now, held | built | output, tops)
    inside = own | {
        path for path in differences if is_below(path, persistent)
    }  # whatever their names
    return FileChanges(
        persistent=tuple(sorted(persistent)),
        along=tuple(sorted(data - inside - persistent)),
        data=inside | data,
        unfinished=frozenset(unfinished - inside),
        aside=frozenset(aside - inside),
        planted=frozenset(planted - inside),
        packages=tuple(sorted(packages)),
        rebuilt=frozenset(rebuilt),
    )


def persistent_paths(
    data: Collection[str], now: Files, held: Collection[str], tops: Collection[str]
) -> set[str]:
    """Return the files, and the directories without shipped files, to list in ``persistent``."""
    siblings: dict[str, set[str]] = defaultdict(set)
    persistent = set()
    for path in data:
        if path.endswith("/") or is_link(now[path]):
            continue
        database = database_of_sidecar(path, now)
        entry = outermost_new(database or path, held)
        if database or path.endswith(DATABASES):
            persistent.add(entry)
        elif not entry.endswith(SQLITE_SIDECARS):
            siblings[entry.rpartition("/")[0]].add(entry)
    for directory, entries in siblings.items():
        if directory in tops or len(entries) <= SIBLINGS_MAX:
            persistent |= entries
    return set(filter(is_text, persistent))


def is_text(path: str) -> bool:
    """Whether the setting ``shared`` can hold a path."""
    return not _NOT_TEXT.search(path)


def is_lock(path: str) -> bool:
    """Whether a file would keep the next process from starting. An installer's lock must stay."""
    return path.rstrip("/").endswith(LOCKS) and not _INSTALLER_LOCK.search(path)


def deleted_files(before: Files, now: Files) -> set[str]:
    """Return the files deleted from a release, except for code, build output and caches."""
    gone = {path for path in before.keys() - now.keys() if not path.endswith("/")}
    if not gone:
        return gone
    is_cache = cache_predicate(before)
    return {
        path
        for path in gone
        if not (belongs_to_release(path, before[path]) or is_build_output(path) or is_cache(path))
    }


def is_link(version: FileVersion) -> bool:
    """Whether a file's version record stands for a symlink."""
    return version[1] < 0


def is_same_version(path: str, first: FileVersion | None, second: FileVersion | None) -> bool:
    """Whether two versions of a file exist and match; mtimes count only for regular files."""
    if first is None or second is None:
        return False
    return first[1] == second[1] if path.endswith("/") or is_link(first) else first == second


def belongs_to_release(path: str, version: FileVersion) -> bool:
    """Whether a release's own file at ``path`` takes precedence over one that the app wrote.

    That holds for code, prerendered pages, symlinks and package manifests.
    """
    return is_link(version) or is_code(path)


def is_content(path: str) -> bool:
    """Whether a written file may hold people's work, rather than that of a build or a tool."""
    if path.endswith((*UNFINISHED, *SQLITE_SIDECARS)) or not UNWATCHED.isdisjoint(path.split("/")):
        return False
    return not (is_build_output(path) if path.endswith(".html") else is_code(path))


def is_source(path: str) -> bool:
    """Whether a file's name is that of a project's source code or documentation."""
    return path.endswith(CODE) or posixpath.basename(path) in MANIFESTS | PLACEHOLDERS


def is_code(path: str) -> bool:
    name = posixpath.basename(path)
    if name in MANIFESTS or (name.endswith(CODE) and not name.endswith(".md")):
        return True
    return is_build_output(path) and bool(_GENERATED.search(path.rpartition("/standalone/")[2]))


def is_build_output(path: str) -> bool:
    """Whether a path is in a usual build directory, such as ``dist``, and isn't a database."""
    *directories, name = path.rpartition("/standalone/")[2].split("/")
    return not OUTPUT.isdisjoint(directories) and not name.endswith(DATABASES)


def database_of_sidecar(path: str, files: Collection[str]) -> str | None:
    """Return the SQLite database in ``files`` that a -wal, -shm or -journal file is for."""
    if not path.endswith(SQLITE_SIDECARS):
        return None
    database = path.rpartition("-")[0]
    return database if database in files else None


def _changes_installation(path: str, held: Collection[str]) -> bool:
    """Whether ``path`` is in the release's repository, or is code in one of its packages."""
    if ".git/" not in path and "node_modules/" not in path:
        return False
    tops = {posixpath.basename(above) for above in parents(path) if above in held}
    is_code = path.endswith(CODE) or posixpath.basename(path) in MANIFESTS
    return ".git" in tops or (
        "node_modules" in tops and is_code and posixpath.dirname(path) in held
    )


def _installed_packages(changed: Iterable[str], before: Files) -> set[str]:
    """Return the packages with a new manifest in the ``node_modules`` of a shipped package."""
    manifests = (path for path in changed if path.endswith("/package.json"))
    found = filter(None, map(_PACKAGE_MANIFEST.fullmatch, manifests))
    return {match["package"] for match in found if f"{match['owner']}package.json" in before}


def _built_directories(changed: Iterable[str], held: Collection[str]) -> set[str]:
    """Return the directories with scripts that the app has built, as its start command may do."""
    found: set[str] = set()
    for path in changed:
        if path.endswith(SCRIPTS) and posixpath.basename(outermost_new(path, held)) in OUTPUT:
            found.update(above for above in parents(path) if above not in held)
    return found


def _rebuilt_directories(changed: Collection[str], before: Files, now: Files) -> set[str]:
    """Return the directories of build output in which the app has rewritten most of the scripts."""
    scripts = {path for path in changed if path.endswith(SCRIPTS) and is_build_output(path)}
    rebuilt = set()
    for top in {above for path in scripts for above in parents(path)}:
        if posixpath.basename(top) in OUTPUT:
            shipped = {p for p in before if p.startswith(f"{top}/") and p.endswith(SCRIPTS)}
            if 2 * sum(now.get(path) != before[path] for path in shipped) > len(shipped):
                rebuilt.add(top)
    return rebuilt


def directories_with_files(shipped: Iterable[str]) -> set[str]:
    """Return all directories above the given files, including the top as an empty string.

    Placeholders such as ``.gitkeep`` and ``README`` don't count as files.
    """
    found = {""}
    for path in shipped:
        above, _, name = path.rpartition("/")
        while above not in found and name and name not in PLACEHOLDERS:
            found.add(above)
            above = above.rpartition("/")[0]
    return found


def outermost_new(path: str, held: Collection[str]) -> str:
    """Return the topmost directory of ``path`` that had no files before, or else ``path``.

    :param held: the directories that had files before.
    """
    while (above := path.rpartition("/")[0]) and above not in held:
        path = above
    return path


def parents(path: str) -> Iterator[str]:
    """Yield the directories above ``path``, from the inside out, without the top."""
    while path := path.rpartition("/")[0]:
        yield path


def is_below(path: str, directories: Collection[str]) -> bool:
    """Whether ``path`` is strictly inside one of ``directories``."""
    while directories and (path := path.rpartition("/")[0]):
        if path in directories:
            return True
    return False


def is_within(path: str, paths: Collection[str]) -> bool:
    """Whether ``path`` is one of ``paths``, or is inside one."""
    return path in paths or is_below(path, paths)


def outermost_paths(paths: Collection[str]) -> tuple[str, ...]:
    """Return the ``paths`` that aren't nested in another one."""
    plain = {path.rstrip("/") for path in paths}
    return tuple(dict.fromkeys(path for path in paths if not is_below(path.rstrip("/"), plain)))
