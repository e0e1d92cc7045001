"""Decides which hashed files of an app's releases ood may send."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

import msgspec

from ood.proxy.core.assets.names import without_hash


class HashedFiles(msgspec.Struct, frozen=True):
    """The content-hashed assets in one directory tree, and the URL path that serves them.

    :ivar root: the directory.
    :ivar base: its URL path, with a slash at both ends.
    :ivar names: paths below ``root``.
    """

    root: str
    base: str
    names: tuple[str, ...]

    @property
    def prefix(self) -> str:
        """The deepest directory that the URL paths of all the files have in common."""
        common = posixpath.commonpath([posixpath.dirname(name) for name in self.names])
        return self.base + (common and f"{common}/")


class AssetSurvey(msgspec.Struct, frozen=True):
    """A record of which content-hashed assets a release serves to unauthenticated requests.

    :ivar public: the hashed files that it sent.
    :ivar refused: the paths of those that it has, but didn't send.
    :ivar guards: a digest of its access rules when it was last current; empty without any.
    :ivar launch: identifies the settings with which it ran; empty once that is outdated.
    :ivar in_place: whether it describes the app's own directory rather than a release.
    """

    public: tuple[HashedFiles, ...] = ()
    refused: tuple[str, ...] = ()
    guards: str = ""
    launch: str = ""
    in_place: bool = False


class AppAssets(msgspec.Struct, frozen=True):
    """An app's public content-hashed assets across releases, as sent to proxy processes.

    :ivar current: those of the releases that answer now.
    :ivar kept: those that ood sends, because a worker, or the current release, lacks them.
    :ivar prefixes: the URL prefixes of a program's assets in all releases.
    :ivar surveying: a new release answers, and its files aren't known yet.
    """

    current: tuple[HashedFiles, ...] = ()
    kept: tuple[HashedFiles, ...] = ()
    prefixes: tuple[str, ...] = ()
    surveying: bool = False


def static_site_assets(
    surveys: Mapping[str, AssetSurvey], current: str, rules_digest: str
) -> AppAssets:
    """Return the assets of an app whose files ood serves itself.

    :param surveys: by release, oldest first.
    :param rules_digest: a digest of the current access rules, as in :attr:`AssetSurvey.guards`.
    """
    kept = [files for name, files in _lasting(surveys, rules_digest) if name != current]
    return AppAssets(surveys.get(current, AssetSurvey()).public, tuple(kept))


def program_assets(
    surveys: Mapping[str, AssetSurvey],
    running: Collection[str],
    rules_digest: str,
    *,
    has_workers: bool,
) -> AppAssets:
    """Select the hashed assets, current and retained, of an app that is served by workers.

    A file is kept if its own release served it without authentication, and no running release
    withholds another version of it. A file of an earlier release also needs a running release that
    serves files from the same directory.

    :param running: the releases of its workers; without any, the one that they will run.
    """
    known = [surveys[name] for name in running if name in surveys]
    pending = len(known) < len(running)
    current = tuple(files for survey in known for files in survey.public)
    withheld = {without_hash(path) for survey in known for path in survey.refused}
    open_directories = {_top(files.prefix) for files in current}
    # The next worker may be of another release.
    settled = has_workers and not pending
    everywhere = (
        set.intersection(*(url_paths(survey.public) for survey in known)) if settled else set()
    )
    # A request wakes the app, and is then decided again.
    undecided = pending and not has_workers
    kept = [
        _without(files, everywhere, withheld)
        for name, files in _lasting(surveys, rules_digest)
        if name in running or undecided or (not pending and _top(files.prefix) in open_directories)
    ]
    prefixes = tuple(sorted({files.prefix for each in surveys.values() for files in each.public}))
    surveying = has_workers and pending and bool(prefixes)
    return AppAssets(current, tuple(files for files in kept if files.names), prefixes, surveying)


def _lasting(
    surveys: Mapping[str, AssetSurvey], rules_digest: str
) -> Iterator[tuple[str, HashedFiles]]:
    """Yield the files that may outlast their release, each with the release's name.

    An app's own directory can change at any time, and new access rules may not cover an old
    release.
    """
    for name, survey in surveys.items():
        if not survey.in_place and survey.guards in ("", rules_digest):
            yield from ((name, files) for files in survey.public)


def _top(prefix: str) -> Sequence[str]:
    return tuple(prefix.split("/")[:2])


def url_paths(trees: Iterable[HashedFiles]) -> set[str]:
    """Return the URL paths of all the assets in ``trees``."""
    return {files.base + name for files in trees for name in files.names}


def _without(files: HashedFiles, paths: Collection[str], stems: Collection[str]) -> HashedFiles:
    names = tuple(
        name
        for name in files.names
        if files.base + name not in paths and without_hash(files.base + name) not in stems
    )
    return HashedFiles(files.root, files.base, names)
