"""A site's source files, and the purposes for which they use environment variables."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterator, Mapping
from functools import cached_property

from ood.detect.core.project import Project
from ood.detect.databases.connections import (
    ANY_SERVER,
    MARIADB,
    POSTGRES,
    SERVER,
    Connection,
    connections,
)
from ood.detect.orms.tools import Sources
from ood.detect.source.flow import Flow, Text, Variable
from ood.detect.variables.signing import Signing, secure_cookie, signing

_SOURCE = re.compile(r".*\.(?:[cm]?[jt]s|json|ya?ml)|(?:.*/)?bin/www")
"""Paths of sources; Express's generator gives the start file no extension."""
_NO_SOURCES = re.compile(
    r"\..*|.*lock\.(?:json|yaml)|node_modules|dist|build|public|static|tests?|__tests__|docs|locales?"
)
NOT_RUN = re.compile(r".*\.(?:test|spec|d)\.\w+|.*\.ya?ml")
DEPTH_MAX = 6
"""How deep in the sources to look: ``src/app/api/auth/login/route.ts`` is five levels down."""
DIRECTORIES_MAX = 2_000
"""Directories to list; sites have a few hundred at most."""
CHARACTERS_MAX = 4_000_000
"""Amount of text to examine, which takes a few tenths of a second."""
_RESERVED = re.compile(
    r"PORT|HOME|PATH|NODE_\w+|LD_\w+|OOD_\w+|(?:\w+_)?(?:TEST|TESTING|SHADOW)(?:_\w+)?",
    re.IGNORECASE,
)
"""Variables that mean something else to ood or to Node, and those whose database tests erase."""
_VALID = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,99}")
_FIXABLE = ("host", "port", "user", "password", "database")
USUAL_PORTS = {POSTGRES: "5432", MARIADB: "3306"}
"""Ports of the servers that all sites share; the others have a server each."""
_WITHOUT_PGPORT = ("sequelize", "sequelize-typescript", "@sequelize/core", "@mikro-orm/core")
"""Packages that pass the usual port to the driver, which would otherwise read PGPORT."""


def is_settable(name: str) -> bool:
    """Whether ood may choose the value of a variable that it has found in code."""
    return bool(_VALID.fullmatch(name)) and not _RESERVED.fullmatch(name)


class SiteCode:
    def __init__(self, project: Project) -> None:
        self._project, self._sources = project, Sources(project)

    @cached_property
    def files(self) -> Mapping[str, str]:
        """The site's sources by path; of a large site, those nearest to its root."""
        found: dict[str, str] = {}
        left = CHARACTERS_MAX
        for path in self._paths():
            text = self._project.text(path)
            left -= len(text)
            if left < 0:
                break
            found[path] = text
        return found

    def _paths(self) -> Iterator[str]:
        waiting = deque([""])
        for _ in range(DIRECTORIES_MAX):
            if not waiting:
                return
            directory = waiting.popleft()
            for name in self._project.names(directory):
                path = f"{directory}/{name}".lstrip("/")
                if _NO_SOURCES.fullmatch(name):
                    continue
                if _SOURCE.fullmatch(path):
                    yield path
                elif path.count("/") < DEPTH_MAX and self._project.has_directory(path):
                    waiting.append(path)

    def _flow(self) -> Flow:
        """Skip what tsc has put beside its sources: its helpers use up the limit of steps."""
        files = self.files
        compiled = {f"{path[:-2]}js" for path in files if path.endswith("ts")}
        compiled = {path for path in compiled if files.get(path, "").startswith('"use strict"')}
        paths = (path for path in files if not (NOT_RUN.match(path) or path in compiled))
        return Flow({path: files[path] for path in paths})

    @cached_property
    def signing(self) -> Signing:
        return signing(self._flow())

    @cached_property
    def secure_cookie(self) -> Text | None:
        return secure_cookie(self._flow())

    @cached_property
    def _connections(self) -> tuple[Connection, ...]:
        return tuple(connections(self._flow()))

    def connections(self, engine: str) -> list[Connection]:
        engines = {engine, ANY_SERVER} if engine in {POSTGRES, MARIADB} else {engine}
        return [connection for connection in self._connections if connection.engine in engines]

    def of_server(self, engine: str) -> list[Connection]:
        """Return the connections without those of scripts, such as seeds, if there are others."""
        given = self.connections(engine)
        if len({each.caller for each in given}) < 2:
            return given
        sources = self._sources
        scripts = {each.caller for each in given if each.caller in sources.code}
        scripts = {*filter(sources.is_script, scripts)}
        served = [each for each in given if each.caller not in scripts]
        is_known = any(each.caller and each.parts for each in served)
        return served if is_known and any(sources.containing(r"\.listen\(")) else given

    def parts(self, engine: str) -> dict[str, str]:
        """Map the variables that go into an engine's driver to the part of the login they hold."""
        found: dict[str, str] = {}
        for connection in self.connections(engine):
            for part in () if connection.is_elsewhere else connection.parts:
                for name in filter(is_settable, connection.variables(part)):
                    found.setdefault(name, part)
        return found

    def required(self, engine: str, part: str) -> list[str]:
        """Return the variables for a part of a login that has no default."""
        given = (connection.parts.get(part, ()) for connection in self.connections(engine))
        return [
            values[0].name
            for values in given
            if values and isinstance(values[0], Variable) and is_settable(values[0].name)
            if not any(isinstance(value, Text) and value.text for value in values)
        ]

    def fixed(self, engine: str, port: str = "") -> dict[str, Text]:
        """Return the parts of the login that are written in the code, in all its connections.

        :param port: the database's own, which the code may fix; by default the usual one.
        """
        given = self.of_server(engine)
        found: dict[str, Text] = {}
        for part in _FIXABLE:
            if any(each.variables(part) or each.variables("url") for each in given):
                continue
            texts = (each.fixed(part) for each in given if part != "host" or each.is_elsewhere)
            if text := next(filter(None, texts), None):
                found[part] = text
        if "port" in found and found["port"].text == (port or USUAL_PORTS.get(engine)):
            del found["port"]
        return found

    def without_port(self, engine: str, port: str) -> Text | None:
        """Return the login in the code if it names no port, and so misses a server on ``port``."""
        if engine not in USUAL_PORTS or port in {"", USUAL_PORTS[engine]}:
            return None
        if engine == POSTGRES and not self._project.uses(*_WITHOUT_PGPORT):
            return None
        given = self.connections(engine)
        if any("port" in each.parts or each.variables("url") for each in given):
            return None
        if any(each.variables(SERVER) for each in given):
            return None
        return next(filter(None, (each.written_url or each.options for each in given)), None)

    def written_url(self, engine: str) -> Text | None:
        """Return the beginning of a URL in the code, unless a variable can take its place."""
        given = self.of_server(engine)
        if any(each.variables("url") for each in given):
            return None
        return next(filter(None, (each.written_url for each in given)), None)
