"""Tells an app's own code from the other files in its repository, by their names."""

from __future__ import annotations

import posixpath
import re
from enum import Flag, auto

LINE_CHARACTERS_MAX = 500
"""Average length of lines above which a file is minified or is data."""
MINIFIED_CHARACTERS_MIN = 10_000
"""Shorter files may be written by hand on one line."""


class FileRole(Flag):
    """The purpose of a file in a project: app code, configuration, script, test or vendored."""

    APP = auto()
    CONFIG = auto()
    """A tool's own configuration, such as ``knexfile.js``."""
    SCRIPT = auto()
    """Run by hand or by a script of package.json, and not loaded by the app."""
    TEST = auto()
    """Tests, examples, documentation and development tools."""
    VENDORED = auto()
    """Third-party, minified or generated code, and files for browsers."""
    RUNNING = APP | CONFIG
    OWN = APP | CONFIG | SCRIPT


CODE = re.compile(r"\.(?:[cm]?[jt]s|[jt]sx)\Z|(?:^|/)(?:bin/www|\.sequelizerc)\Z")
"""Paths of code; Express's generator gives the start file no extension."""

_TEST_DIRECTORY = re.compile(
    r"(?:[\w-]+[-_])?(?:tests|e2e)|test|__\w+__|playwright|cypress|storybook|test-?(?:utils|helpers)"
)
_TOP_TEST_DIRECTORY = re.compile(r"docs?|examples?|specs?|fixtures|mocks|bench(?:marks?)?|coverage")
_VENDORED_DIRECTORY = re.compile(r"\.(?!config\Z|server\Z).*|node_modules|bower_components")
_TOP_VENDORED_DIRECTORY = re.compile(r"dist|build|out|public|static|assets|vendor|third[-_]party")
_TEST_FILE = re.compile(
    r"(?:.*[.-](?:spec|e2e)|.*\.(?:test|cy|stories|bench|mock)|tests?|setupTests|\.\w+rc"
    r"|(?:playwright|cypress|jest|vitest|karma|wdio|eslint|prettier|stylelint|commitlint)"
    r"\.(?:.*\.)?(?:conf|config|setup|workspace)(?:\..*)?)\.[cm]?[jt]sx?"
)
_VENDORED_FILE = re.compile(r".*(?:\.d\.[cm]?ts|[.-](?:min|bundle)\.[cm]?js)")
_CONFIG_FILE = re.compile(
    r"(?:knexfile|ormconfig|(?:drizzle|mikro-orm|prisma|kysely|payload)\.config)\..*|\.sequelizerc"
)
_TOP_CONFIG_FILE = re.compile(r"[\w-]+[.-]config\.\w+|adonisrc\.\w+|keystone\.\w+")
_SCRIPT = re.compile(
    r"(?i)^(?:tools|bin)/|(?:^|/)(?:scripts?/|seed(?:s|ers)?/|(?:seed|migrate)[^/]*\Z)"
)


def directory_role(name: str, *, is_top: bool) -> FileRole:
    """Classify a directory by its name as app code, tests or vendored code.

    :param is_top: whether it is beside a package.json; deeper, ``docs`` may be a route.
    """
    if _VENDORED_DIRECTORY.fullmatch(name) or (is_top and _TOP_VENDORED_DIRECTORY.fullmatch(name)):
        return FileRole.VENDORED
    if _TEST_DIRECTORY.fullmatch(name) or (is_top and _TOP_TEST_DIRECTORY.fullmatch(name)):
        return FileRole.TEST
    return FileRole.APP


def file_role(path: str, *, is_top: bool) -> FileRole:
    """Classify a file by its path as app code, configuration, script, test or vendored.

    :param is_top: whether it is beside a package.json.
    """
    directory, name = posixpath.split(path)
    if _TEST_FILE.fullmatch(name):
        return FileRole.TEST
    if _VENDORED_FILE.fullmatch(name):
        return FileRole.VENDORED
    is_config = _CONFIG_FILE.fullmatch(name) or (is_top and _TOP_CONFIG_FILE.fullmatch(name))
    if is_config or posixpath.basename(directory) == ".config":
        return FileRole.CONFIG
    return FileRole.SCRIPT if _SCRIPT.search(path) else FileRole.APP


def is_minified(text: str) -> bool:
    return len(text) > max(MINIFIED_CHARACTERS_MIN, LINE_CHARACTERS_MAX * text.count("\n"))
