"""API requests that carry the type of their response; :mod:`.routes` creates them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Generic, TypeVar
from urllib.parse import quote, urlencode

from ood.api.types import PREFIX

T_co = TypeVar("T_co", covariant=True)


class Request(Generic[T_co]):
    """An API request whose response is one JSON value of type ``T_co``.

    :param prefix: the API's base path, which is put before ``path``.
    """

    def __init__(self, method: str, path: str, prefix: str = PREFIX) -> None:
        self.method = method
        self.path = path
        self.prefix = prefix

    def with_query(self, query: Mapping[str, object]) -> Request[T_co]:
        path = f"{self.path}?{urlencode(query)}" if query else self.path
        return Request(self.method, path, self.prefix)


class ProgressRequest(Generic[T_co]):
    """A request whose response is a stream of steps, then an error or a result of type ``T_co``."""

    def __init__(self, method: str, path: str) -> None:
        self.method = method
        self.path = path


def segment(name: str) -> str:
    """Quote a name for use in a URL's path."""
    return quote(name, safe="")
