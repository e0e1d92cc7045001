"""Reads how a front end reached its API under Docker."""

from __future__ import annotations

import re
from collections.abc import Iterator

from ood.detect.core.project import Project
from ood.detect.hosting.compose import find_compose

_NGINX_FILES = ("*.conf", "*/*.conf", "*/*.conf.template", "*/nginx/*.conf", "nginx/*/*.conf")
_API_LOCATION = re.compile(r"(?m)^[ \t]*location\s+(?:\^~\s*)?/api/?\s*\{([^}]{0,4000})")
_STRIPS = re.compile(r"(?m)(?:^|;)[ \t]*(?:proxy_pass\s+\w+://[^/\s;]+/\s*;|rewrite\s+\S+\s+/?\$1)")
_BUILD_VARIABLE = re.compile(r"""(?m)^(?:ARG|ENV) +(\w+)[= ]["']?([^\s"']+)""")


def build_variables(pages: Project) -> Iterator[tuple[str, str]]:
    """Yield the names and values that Compose gives a front end, then its Dockerfile's."""
    yield from ((each.name, each.value) for each in find_compose(pages).variables)
    yield from _BUILD_VARIABLE.findall(pages.text("Dockerfile"))


def nginx_strips_prefix(root: Project) -> bool:
    """Whether a repository's nginx passes ``/api/users`` on as ``/users``."""
    texts = (root.text(path) for pattern in _NGINX_FILES for path in root.matching(pattern))
    return any(_STRIPS.search(block) for text in texts for block in _API_LOCATION.findall(text))
