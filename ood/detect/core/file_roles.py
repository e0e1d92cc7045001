"""Recognises logs and caches by their names. A file with any other name may hold data."""

from __future__ import annotations

import re

from ood.detect.core.framework_caches import CACHES, NEXT_OUT, PACKAGE_CACHES

_APP_HOME = re.compile(r"^/(?:.*?/)?apps/[^/]+/")
"""The part of an absolute path that has the app's name, which says nothing about the file."""
_LIST_OF_LOGS = re.compile(r"(?:(?:^|/)(?:\.|logs?/)[^/]*audit\.json|\.log\.txt)$")
_LOG = re.compile(
    r"(?:^|/)[._]?logs?/.*(?<!\.json)$"
    r"|(?:^|[/._-])logs?(?:[._-](?:\d[\dT]*|txt|gz|old|jsonl|ndjson))*$|\.(?:out|err)$",
    re.IGNORECASE,
)
_OF_FRAMEWORKS = (f"{re.escape(name)}/" for name in (NEXT_OUT, *PACKAGE_CACHES.values()))
_CACHE = re.compile(
    rf"(?:(?<![A-Za-z])c|C)ache(?![a-z])|(?:^|/)(?:{'|'.join((*CACHES, *_OF_FRAMEWORKS))})"
)


def is_list_of_logs(path: str) -> bool:
    """Whether a log rotator keeps its state in this file, which it loads and rewrites."""
    return _LIST_OF_LOGS.search(path) is not None


def is_log(path: str) -> bool:
    return is_list_of_logs(path) or _LOG.search(_APP_HOME.sub("", path)) is not None


def is_cache(path: str) -> bool:
    return _CACHE.search(_APP_HOME.sub("", path)) is not None


def may_be_data(path: str) -> bool:
    return not (is_log(path) or is_cache(path) or path.endswith((".pid", ".lock")))
