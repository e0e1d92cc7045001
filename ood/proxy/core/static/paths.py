"""Maps a request's target to a file below an app's root."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from urllib.parse import quote

import msgspec

WELL_KNOWN = b".well-known"
"""The only public name that begins with a dot (RFC 8615)."""
SETTINGS = b"ood.json"
"""The app's own settings, which are hidden: they may hold hashes of passwords, and variables."""
PAGE_SUFFIX = b".html"
"""Suffix that links may omit, as those of many static site generators do."""
SUFFIXES: Mapping[str, bytes] = {"br": b".br", "zstd": b".zst", "gzip": b".gz"}
"""Suffixes of precompressed files by coding, in order of preference."""
SEGMENTS_MAX = 64
"""Maximum depth, because each level takes the kernel time."""
SEGMENT_BYTES_MAX = 255
"""Longest name in file systems."""

_ESCAPE = re.compile(rb"%([0-9A-Fa-f]{2})?")


class StaticPath(msgspec.Struct, frozen=True):
    """A request's path, decoded and validated for looking up a static file.

    :ivar names: the path's segments below the root.
    :ivar directory: the target ends in a slash.
    :ivar query: the target's query with its question mark, or empty.
    """

    names: tuple[bytes, ...]
    directory: bool
    query: bytes

    @property
    def path(self) -> bytes:
        """The path below the root, for the file system."""
        return b"/".join(self.names)

    @property
    def extension(self) -> bool:
        """Whether the last segment has an extension, so that it is a file rather than a route."""
        return bool(self.names) and b"." in self.names[-1]

    def as_directory(self, below: bytes = b"") -> bytes:
        """Return the target of the directory: a single path with a final slash.

        It never begins with two slashes, which would name another host.

        :param below: the root's path for clients, if it isn't ``/``.
        """
        path = "".join(quote(name, safe="!$&'()*+,;=:@~") + "/" for name in self.names)
        return b"%b/%b%b" % (below, path.encode("ascii"), self.query)


class FileName(msgspec.Struct, frozen=True):
    """One of the paths by which a static file is reachable, to be checked against access rules.

    :ivar path: below the root.
    :ivar derived: it only adds or omits a suffix or an index page's name, so the access rules of
        its directory were considered with the name that it comes from.
    """

    path: bytes
    derived: bool = False

    @property
    def target(self) -> bytes:
        return b"/" + quote(self.path, safe="/!$&'()*+,;=:@~[]^|").encode("ascii")

    @property
    def neighbour(self) -> bytes:
        """A target in the same directory that no rule can name."""
        return self.target.rpartition(b"/")[0] + b"/*"


def with_suffixless_names(names: Iterable[FileName]) -> Iterator[FileName]:
    """Yield each file name, and its aliases without ``.html`` or a compression suffix."""
    for name in names:
        yield name
        path = name.path
        for suffix in (*SUFFIXES.values(), PAGE_SUFFIX):
            if path.endswith(suffix):
                path = path.removesuffix(suffix)
                yield FileName(path, derived=True)


def parse_static_path(target: bytes) -> StaticPath | None:
    """Return the file path for ``target``; None if it can't name a file.

    No name in it is ``.`` or ``..``, hidden (except ``.well-known``), or contains a slash or NUL,
    even escaped.

    :param target: a request's target in origin form.
    """
    path, mark, query = target.partition(b"?")
    if not path.startswith(b"/"):
        return None
    names = []
    for raw in path.split(b"/"):
        name = _decoded(raw)
        if name is None or len(name) > SEGMENT_BYTES_MAX:
            return None
        if name:
            names.append(name)
    if len(names) > SEGMENTS_MAX or not is_public(names):
        return None
    return StaticPath(tuple(names), path.endswith(b"/"), mark + query)


def _decoded(raw: bytes) -> bytes | None:
    if b"%" not in raw:
        return raw
    matches = _ESCAPE.findall(raw)
    if b"" in matches:
        return None
    name = _ESCAPE.sub(lambda match: bytes((int(match[1], 16),)), raw)
    return None if b"/" in name or b"\0" in name else name


def is_public(names: Sequence[bytes]) -> bool:
    """Whether a path below an app's root is public: nothing in it is hidden."""
    return list(names) != [SETTINGS] and not any(
        name.startswith(b".") and (index or name != WELL_KNOWN) for index, name in enumerate(names)
    )
