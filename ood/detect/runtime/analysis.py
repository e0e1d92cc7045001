"""Collects the facts about a running app."""

from __future__ import annotations

import re
from pathlib import PurePosixPath

from ood.detect.building.serving import detector_of, server_framework
from ood.detect.core.framework import Framework
from ood.detect.core.project import PACKAGE, Project
from ood.detect.core.scripts import expand_command, start_command
from ood.detect.databases.drivers import CLIENTS
from ood.detect.detection import detectors
from ood.detect.request import AnalysisRequest, StartScript
from ood.detect.runtime.aliases import alias_aware_script, alias_prefixes
from ood.detect.runtime.background_work import find_background_work
from ood.detect.runtime.facts import RuntimeFacts
from ood.detect.runtime.known_package import known_package
from ood.detect.runtime.rewritten_files import own_write, rewritten_file, writes_records
from ood.detect.runtime.sqlite_paths import sqlite_directories
from ood.detect.source.imports import imported_packages
from ood.detect.source.index import index_of

NAMES_MAX = 1_000
"""Length of each list in the facts; large apps import a few hundred packages."""
FILE_STORES = frozenset(
    {
        *("better-sqlite3", "sqlite3", "lowdb", "nedb", "nedb-promises", "@seald-io/nedb", "level"),
        *("node-persist", "session-file-store", "connect-sqlite3", "winston-daily-rotate-file"),
        "next",
    }
)
"""Packages that usually write in the app's directory; Next.js keeps its cache there."""

_WORD = re.compile(r"[\w@./-]+")


def analyse_runtime(project: Project, request: AnalysisRequest) -> RuntimeFacts:
    """Detect what an app loads when it runs, and whether it is a server or a worker."""
    index, start = index_of(project), request.start or StartScript()
    detector: object = detector_of(project, detectors())
    # A framework's own command says nothing about the app, and has hundreds of files.
    is_framework = isinstance(detector, Framework) and "node_modules/" in start.script
    is_node, script = start.interpreter == "node", "" if is_framework else start.script
    starts = _start_files(project, start)
    loaded = list(index.loaded(*starts))
    above = {str(path) for file in loaded for path in PurePosixPath(file.path).parents}
    nested = sorted(path for path in above - {"."} if project.has(f"{path}/{PACKAGE}"))
    packages = {*project.table("dependencies"), *imported_packages(project, *starts)}
    has_driver = not packages.isdisjoint(CLIENTS)  # a file may then be only a fallback
    return RuntimeFacts(
        worker=find_background_work(project, script) if is_node else "",
        is_server=bool(server_framework(project) or detector),
        packages=tuple(sorted(packages)[:NAMES_MAX]),
        package_directories=tuple(nested[:NAMES_MAX]),
        sqlite_directories=sqlite_directories(index)[:NAMES_MAX],
        rewritten_file="" if has_driver else rewritten_file(loaded),
        writes_records=writes_records(loaded),
        own_write=own_write(loaded) or min(packages & FILE_STORES, default=""),
        aliases=alias_prefixes(project)[:NAMES_MAX],
        alias_script=alias_aware_script(project.scripts),
        nextjs=_nextjs(project),
        known_package=known_package(project, start),
    )


def _start_files(project: Project, start: StartScript) -> list[str]:
    """Return the words of the start command, of which some are the app's files."""
    command = start_command(project, start.interpreter, start.script)
    if "node_modules/" in start.script:  # a runner such as tsx
        return _WORD.findall(expand_command(project, "npm start"))
    return [start.script, *(word for word in _WORD.findall(command) if "node_modules/" not in word)]


def _nextjs(project: Project) -> int:
    manifest = project.installed("next/package.json") if project.uses("next") else None
    configuration = index_of(project).configuration("next.config")
    if manifest is None or any(configuration.words("cacheHandler", "incrementalCacheHandlerPath")):
        return 0
    major = re.match(r"[0-9]{1,4}\b", str(project.settings(manifest).get("version")))
    return int(major[0]) if major else 0
