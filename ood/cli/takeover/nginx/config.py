"""Reads the configuration of nginx."""

from __future__ import annotations

import glob
import os
import re
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from typing import Any

from ood.cli.takeover.nginx.core.directives import Directive
from ood.cli.takeover.nginx.core.forwarding import Forwarding, forwarding_by_port
from ood.common import userfiles
from ood.errors import ConflictError, Remedy

MAIN_FILE = "/etc/nginx/nginx.conf"
INCLUDE_DEPTH_MAX = 16
"""Levels of ``include``; more mean that a file includes itself."""
REMEMBERED_FILES_MAX = 1024
"""Parsed files that are kept: a backup reads them all for each app, and each app may have one."""

_ESCAPE = re.compile(r"""\\([\\"'])""")


def read_config(path: str = MAIN_FILE, files: list[tuple[str, str]] | None = None) -> Directive:
    """Return the configuration as one block.

    :param files: collects each file that includes another, with that other one.
    :raises ConflictError: a file is unreadable or invalid.
    """
    block = _read(path, os.path.dirname(path), 0, [] if files is None else files)
    return Directive("main", file=path, block=tuple(block))


def read_forwarding(path: str = MAIN_FILE) -> dict[int, Forwarding]:
    """Return the domains and directories of each port that nginx forwards to, if it is installed.

    :raises ConflictError: a file is unreadable or invalid.
    """
    return forwarding_by_port(read_config(path)) if os.path.exists(path) else {}


def _read(path: str, prefix: str, depth: int, files: list[tuple[str, str]]) -> Iterator[Directive]:
    def convert(statements: Iterable[Mapping[str, Any]]) -> Iterator[Directive]:
        for statement in statements:
            args = tuple(_ESCAPE.sub(r"\1", word) for word in statement["args"])
            if statement["directive"] == "include" and len(args) == 1:
                for included in _matches(os.path.join(prefix, args[0])):
                    files.append((path, included))
                    yield from _read(included, prefix, depth + 1, files)
            else:
                block = tuple(convert(statement.get("block", ())))
                yield Directive(statement["directive"], args, path, statement["line"], block)

    if depth > INCLUDE_DEPTH_MAX:
        raise _unreadable(path, "it includes itself")
    return convert(_parse(path))


def _matches(pattern: str) -> list[str]:
    return sorted(glob.glob(pattern)) if glob.has_magic(pattern) else [pattern]


def _parse(path: str) -> list[Mapping[str, Any]]:
    """Parse one file, which may be in a user's directory, such as an app's checkout."""
    try:
        result, parsed_as = _parse_content(userfiles.read_file(path, -1))
    except OSError as error:
        raise _unreadable(path, error.strerror or str(error)) from None
    for fault in result["errors"]:
        raise _unreadable(path, fault["error"].replace(parsed_as, path) or "unexpected end of file")
    return list(result["config"][0]["parsed"])


@lru_cache(maxsize=REMEMBERED_FILES_MAX)
def _parse_content(content: bytes) -> tuple[Mapping[str, Any], str]:
    """Return crossplane's result, and the name under which its errors know the file."""
    import crossplane

    with open(os.memfd_create("nginx.conf"), "wb") as file:  # it only reads from a path
        file.write(content)
        file.flush()
        path = f"/proc/self/fd/{file.fileno()}"
        return crossplane.parse(path, single=True, check_ctx=False, check_args=False), path


def _unreadable(path: str, reason: str) -> ConflictError:
    return ConflictError(
        f"can't read nginx's {path}: {reason}", Remedy("check the configuration", "sudo nginx -t")
    )
