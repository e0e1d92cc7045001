"""Rules scoped to a path prefix or a file extension."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Generic, TypeVar

from ood.model.rules import PathRule
from ood.model.urlpath import UrlPath, is_below, wide_prefix
from ood.proxy.core.heads import Response
from ood.proxy.core.routed import BodyFilter
from ood.proxy.core.rules.basicauth import page_names
from ood.proxy.core.rules.headers import HeaderChange

V = TypeVar("V")

PAGES = frozenset((b"*.html", b"*.htm"))
"""Rules for these patterns also apply to pages whose URL has no extension."""


class ByPath(Generic[V]):
    """Settings by path prefix; the longest one wins.

    :param otherwise: for all other paths.
    """

    def __init__(self, entries: Iterable[tuple[str, V]], otherwise: V) -> None:
        deepest = sorted(entries, key=lambda value: len(value[0]), reverse=True)
        self._exact = [(path.rstrip("/").encode("ascii"), value) for path, value in deepest]
        self._wide = [(wide_prefix(path), value) for path, value in deepest]
        self._otherwise = otherwise

    def find(self, paths: Iterable[UrlPath]) -> tuple[V, ...]:
        """Return the settings for a path, and those for other readings of it.

        :param paths: the path, and what it was rewritten to.
        """
        found: list[V] = []
        for path in paths:
            found.append(self._longest(self._exact, path.exact))
            for reading in path.wide:
                found.append(self._longest(self._wide, reading))
                pages = page_names(reading)
                found += [value for prefix, value in self._wide if prefix in pages]
        return tuple(dict.fromkeys(found))

    def _longest(self, entries: list[tuple[bytes, V]], path: bytes) -> V:
        return next((value for prefix, value in entries if is_below(path, prefix)), self._otherwise)


class ByExtension:
    """Headers for files with an extension."""

    def __init__(self, rules: Mapping[str, PathRule]) -> None:
        self._changes = {
            name.encode("ascii"): HeaderChange(rule.headers)
            for name, rule in rules.items()
            if not name.startswith("/")
        }

    def find(self, path: bytes) -> tuple[HeaderChange | PageHeaders, ...]:
        """Return the changes of the response for a path."""
        if not self._changes:
            return ()
        _, dot, extension = path.rpartition(b"/")[2].rpartition(b".")
        if dot:
            change = self._changes.get(b"*." + extension.lower())
            return () if change is None else (change,)
        return tuple(
            PageHeaders(self._changes[pattern]) for pattern in PAGES if pattern in self._changes
        )


class PageHeaders:
    """Changes the headers of a response if it is an HTML page."""

    def __init__(self, change: HeaderChange) -> None:
        self._change = change

    def change(self, response: Response) -> tuple[Response, BodyFilter | None]:
        is_page = b"\ncontent-type: text/html" in b"\n" + response.fields.lower()
        return self._change.change(response) if is_page else (response, None)
