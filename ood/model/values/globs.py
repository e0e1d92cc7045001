"""Globs as in .gitignore."""

from __future__ import annotations

import re
from collections.abc import Iterable

_PIECE = re.compile(r"\*\*/|\*\*|\*|\?|\[!?[^\]/]+\]|\{[^{}/]*\}|[^*?\[{]+|.")


def _piece(text: str) -> str:
    """Translate a part of a glob to a regular expression."""
    plain = {"**/": "(?:.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}
    if text in plain:
        return plain[text]
    if text[0] == "[" and len(text) > 1:
        inner = text[1:-1].replace("\\", "\\\\").replace("[", "\\[").replace("^", "\\^")
        return f"[^{inner[1:]}]" if inner[0] == "!" and len(inner) > 1 else f"[{inner}]"
    if text[0] == "{" and len(text) > 1:
        choices = "|".join(glob_to_regex(one) for one in text[1:-1].split(","))
        return f"(?:{choices})"
    return re.escape(text)


def glob_to_regex(glob: str) -> str:
    """Translate a glob to a regular expression."""
    return "".join(map(_piece, _PIECE.findall(glob)))


class Globs:
    """Patterns for paths.

    A glob without a slash matches that name anywhere; one with a slash matches a path from the
    tree's root. A matching directory includes everything below it.

    :raises ValueError: a glob is invalid.
    """

    def __init__(self, globs: Iterable[str]) -> None:
        names: list[str] = []
        paths: list[str] = []
        for glob in globs:
            plain = glob.removeprefix("./").removesuffix("/**").removesuffix("/")
            where = paths if "/" in plain else names
            where.append(_compiled(plain.lstrip("/") if len(plain) > 1 else plain))
        self._name = re.compile("|".join(names)) if names else None
        self._path = re.compile("|".join(paths)) if paths else None

    def cover(self, path: str) -> bool:
        """Whether ``path`` (relative, with slashes) or a directory above it matches."""
        parts = path.split("/")
        if self._name is not None and any(map(self._name.fullmatch, parts)):
            return True
        if self._path is None:
            return False
        above = ("/".join(parts[:count]) for count in range(1, len(parts) + 1))
        return any(map(self._path.fullmatch, above))


def _compiled(glob: str) -> str:
    try:
        text = glob_to_regex(glob)
        re.compile(text)
    except (re.error, RecursionError) as error:
        raise ValueError(f"{glob} isn't a valid pattern: {error}") from None
    return f"(?:{text})"
