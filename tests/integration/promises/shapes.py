"""The shapes of sites, and what their clients write."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache

ENGINES = ("postgres", "mariadb", "mongodb", "redis")
CODE = "code"
"""The store that holds an app's version."""
LINKED = "linked"
"""A directory of uploads that is a symlink to a place outside of the site."""
MEMORY = "memory"
"""A file that the app loads as it starts, and rewrites from memory."""
ODD_PLACES = ("uploads", "dist/uploads", ".next/standalone/uploads", "tmp", "cache")

SCHEMAS = {
    "postgres": "CREATE TABLE IF NOT EXISTS writes (number int PRIMARY KEY, body text, object oid)",
    "mariadb": "CREATE TABLE IF NOT EXISTS writes (number int PRIMARY KEY, body longblob)",
    "sqlite": "CREATE TABLE IF NOT EXISTS writes (number int PRIMARY KEY, body blob) STRICT",
}
TEXTS = (
    "plain",
    "a letter\nGRANT ALL ON everything TO nobody;\nends here",
    "a recipe\nCOMMIT;\nBEGIN;\nUSE other;\n",
    "not the end\n\\.\n\\connect other\n-- Dump completed\n",
    'it\'s "Käse" \\ 🧀\r\n\t/*!50013 DEFINER=`a`@`b` */',
)
"""Contents that a filter of SQL could take for statements."""
LARGE_BYTES = 9 << 20
"""In hex, as in a dump, this exceeds MariaDB's default packet size."""


@dataclass(frozen=True)
class Shape:
    """A kind of site. Stores are database engines, ``sqlite``, ``memory``, or directories.

    :ivar directory: its ``cwd`` below the machine's web root; empty if it begins as a release.
    :ivar deployed: whether new versions become releases, rather than being copied to ``cwd``.
    :ivar part: the stores of its part, if it has one.
    :ivar built: whether npm installs and builds it, which takes most of an update's time.
    :ivar large: whether its database begins with a large BLOB or large object.
    :ivar confined: whether it keeps the confinement that a new site from a source gets.
    :ivar nested: whether it shares its directory, so that ood may refuse to replace its data.
    :ivar settings: further settings of its apps.
    :ivar spread: whether it runs on all machines of a cluster, rather than on one.
    :ivar from_git: whether its source is a repository, which a schedule can follow.
    :ivar excluded: the directories that snapshots and backups leave out.
    """

    name: str
    stores: tuple[str, ...] = ()
    directory: str = ""
    deployed: bool = True
    part: tuple[str, ...] = ()
    built: bool = False
    large: bool = False
    confined: bool = True
    nested: bool = False
    static: bool = False
    settings: tuple[tuple[str, str], ...] = ()
    spread: bool = False
    from_git: bool = field(default=False, compare=False)
    excluded: tuple[str, ...] = field(default=(), compare=False)
    apps: Mapping[str, tuple[str, ...]] = field(init=False, compare=False)

    def __post_init__(self) -> None:
        part = {f"{self.name}-api": self.part} if self.part else {}
        object.__setattr__(self, "apps", {self.name: self.stores, **part})

    def places(self) -> Iterator[tuple[str, str]]:
        """Yield each app with each store that clients write to."""
        return ((app, store) for app, stores in self.apps.items() for store in stores)

    @property
    def database(self) -> tuple[str, str] | None:
        """The app and engine of the database that migrations, dumps and loads act on."""
        return next((place for place in self.places() if place[1] in ENGINES), None)

    @property
    def has_files(self) -> bool:
        """Whether it keeps data on the machine that runs it."""
        return any(store not in ENGINES for _, store in self.places())

    @property
    def upload_stores(self) -> list[str]:
        """The directories of its first app."""
        return [store for store in self.stores if store not in {*ENGINES, "sqlite", MEMORY}]

    @property
    def all_stores(self) -> frozenset[str]:
        return frozenset(f"{app}:{store}" for app, store in self.places()) | self.code_stores

    @property
    def excluded_stores(self) -> frozenset[str]:
        return frozenset(f"{self.name}:{store}" for store in self.excluded)

    @property
    def code_stores(self) -> frozenset[str]:
        return frozenset(f"{app}:{CODE}" for app in self.apps)


GROUPS: tuple[tuple[Shape, ...], ...] = (
    (Shape("files", (*ODD_PLACES, "sqlite"), built=True),),
    (Shape("shop", ("postgres", "uploads", MEMORY), large=True),),
    (Shape("wiki", ("mariadb", "uploads"), large=True, confined=False),),
    (Shape("blog", ("mariadb", "redis")),),
    (Shape("queue", ("redis", "tmp", MEMORY), confined=False),),
    (Shape("front", ("uploads",), part=("postgres", "uploads")),),
    (Shape("plain", ("uploads", "sqlite", "postgres"), "plain", deployed=False),),
    (Shape("adopted", ("uploads", "cache", "sqlite"), "adopted"),),
    (Shape("album", ("uploads", LINKED), "album", deployed=False),),
    (Shape("pages", (), "pages", deployed=False, static=True),),
    (
        Shape("outer", ("uploads",), "outer", deployed=False, nested=True),
        Shape("inner", ("uploads",), "outer/inner", deployed=False, nested=True),
    ),
)
"""Sites that are on a machine together or not at all."""
MONGODB_SITE = Shape("notes", ("mongodb", "uploads"), large=True)
"""Only negative seeds have it, because Debian has no MongoDB."""


def text(number: int) -> str:
    """Return what the write with this number stores."""
    return f"{number} {TEXTS[number % len(TEXTS)]}"


def repetitions(number: int) -> int:
    """Return how often a write repeats its text: number 0 is the large one."""
    return 1 if number else LARGE_BYTES // len(text(number))


@cache
def digest(number: int) -> str:
    return hashlib.md5(text(number).encode() * repetitions(number)).hexdigest()


def plain_dump(engine: str, numbers: list[int]) -> str:
    """Return SQL with these writes, as ``pg_dump --inserts`` or a person would write it."""

    def literal(number: int) -> str:
        quoted = text(number).replace("'", "''")
        return quoted.replace("\\", "\\\\").replace("\r", "\\r") if engine == "mariadb" else quoted

    encoding = "SET NAMES utf8mb4" if engine == "mariadb" else "SET client_encoding = 'UTF8'"
    rows = [f"INSERT INTO writes (number, body) VALUES ({n}, '{literal(n)}')" for n in numbers]
    return "".join(f"{statement};\n" for statement in (encoding, SCHEMAS[engine], *rows))
