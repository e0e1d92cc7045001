"""Finds a database's URL in a file, such as an app's ``.env``."""

from __future__ import annotations

import re
import sys

from ood.cli.console.input import STDIN, read_line, read_text
from ood.cli.settings.env_file import parse_env_file
from ood.errors import Fault, InvalidError

USUAL = "DATABASE_URL"
_URL = re.compile(r"""(["']?)([A-Za-z][\w+.-]*://.*)\1""")
_DATABASE = re.compile(r"(?:postgres|mysql|mariadb|mongodb|redis|valkey)[\w+]*://", re.IGNORECASE)


def read_url(path: str) -> str:
    """Read a database URL from a file that contains a bare URL or ``NAME=URL`` lines.

    :param path: the file; ``-`` is standard input.
    :raises InvalidError: the file has no URL, or several and none is ``DATABASE_URL``. The message
        never quotes the file's values.
    """
    is_typed = path == STDIN and sys.stdin is not None and sys.stdin.isatty()
    text = read_line(path) if is_typed else read_text(path)
    place = "standard input" if path == STDIN else path
    lines = [line.strip() for line in re.split("[\r\n]", text)]
    lines = [line for line in lines if line and not line.startswith("#")]
    if lines and (bare := _URL.fullmatch(lines[0])):
        if any(_URL.fullmatch(line) for line in lines[1:]):
            raise InvalidError([Fault(place, "has several URLs", "one URL")])
        return bare[2]
    values = parse_env_file(text, place) if lines else {}
    urls = {name: value for name, value in values.items() if "://" in value}
    urls = {name: url for name, url in urls.items() if _DATABASE.match(url)} or urls
    if USUAL in urls:
        return urls[USUAL]
    if len({*urls.values()}) == 1:
        return next(iter(urls.values()))
    problem = f"has several URLs, in {' and '.join(urls)}" if urls else "has no URL"
    raise InvalidError([Fault(place, problem, f"one URL, or a line {USUAL}=URL")])
