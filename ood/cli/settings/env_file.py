"""Reads the ``.env`` files that commands are given."""

from __future__ import annotations

import click

from ood.cli.console.input import read_text
from ood.errors import Fault, InvalidError
from ood.model.values.placeholders import escape, find_placeholders
from ood.text.dotenv import DotenvError, parse_dotenv


def read_env_file(path: str) -> dict[str, str]:
    """Return the variables that a file sets, and report their placeholders on stderr.

    :param path: the file; ``-`` is standard input.
    :raises NotFoundError: the file can't be read.
    :raises InvalidError: a line is invalid, or the file sets no variables.
    """
    variables = parse_env_file(read_text(path), path)
    for name, value in variables.items():
        if found := ", ".join(find_placeholders(value)):
            note = f"ood replaces {found} in {name}; to keep it as text, write {escape(found)}"
            click.echo(f"note: {note}", err=True)
    return variables


def parse_env_file(content: str, path: str) -> dict[str, str]:
    """Parse the text of a ``.env`` file into variables; ``path`` is used in error messages."""
    try:
        found = parse_dotenv(content, strict=True)
    except DotenvError as error:
        fault = Fault(f"{path}, line {error.line}", "is not understood", "NAME=VALUE")
        raise InvalidError([fault]) from None
    if not found:
        raise InvalidError([Fault(path, "sets nothing", "lines such as NAME=VALUE")])
    return found
