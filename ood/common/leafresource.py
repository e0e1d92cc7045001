"""A web resource without children."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Any

from twisted.web.resource import IResource
from zope.interface import implementer


@implementer(IResource)
class LeafResource(ABC):
    """Base class of Twisted web resources that have no children."""

    isLeaf = True

    @abstractmethod
    def render(self, request: Any) -> Any: ...

    def getChildWithDefault(self, name: bytes, request: Any) -> IResource:
        """Never called: a leaf has no children."""
        raise AssertionError(name, request)

    def putChild(self, path: bytes, child: IResource) -> None:
        """Refuse: a leaf has no children."""
        raise ValueError(path, child)
