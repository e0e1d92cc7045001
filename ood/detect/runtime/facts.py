"""Facts about a running app."""

from __future__ import annotations

import msgspec


class RuntimeFacts(msgspec.Struct, frozen=True, kw_only=True):
    """The findings of the source analysis on how an app behaves while it runs.

    Evidence is ``file:line`` or a package in package.json, and empty if nothing was found.

    :ivar worker: evidence that the app works in the background and opens no port.
    :ivar is_server: whether it depends on a framework that answers requests.
    :ivar packages: its declared dependencies, and whatever else the files that it loads import.
    :ivar package_directories: the directories of such files that have their own package.json.
    :ivar sqlite_directories: those in which its code names a SQLite file.
    :ivar rewritten_file: a data file that its code loads and saves, if it has no database driver.
    :ivar writes_records: whether its code computes the names of files that it writes.
    :ivar own_write: evidence that it writes in its own directory.
    :ivar aliases: the prefixes of the import aliases in tsconfig.json.
    :ivar alias_script: a script of package.json that starts it with a resolver for them.
    :ivar nextjs: the major version of Next.js if it uses the built-in cache; otherwise 0.
    :ivar known_package: the package with a recipe that it is, or that it starts.
    """

    worker: str = ""
    is_server: bool = False
    packages: tuple[str, ...] = ()
    package_directories: tuple[str, ...] = ()
    sqlite_directories: tuple[str, ...] = ()
    rewritten_file: str = ""
    writes_records: bool = False
    own_write: str = ""
    aliases: tuple[str, ...] = ()
    alias_script: str = ""
    nextjs: int = 0
    known_package: str = ""
