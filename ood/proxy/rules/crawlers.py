"""The rule ``blockCrawlers``."""

from __future__ import annotations

from collections.abc import Iterable

from ood.model.http.rules import AI_CRAWLERS
from ood.proxy.core.heads import Request
from ood.traffic.routes.clients import identify_crawler
from ood.traffic.traffic import user_agent


class BlockedCrawlers:
    """The crawlers that an app refuses. They may read ``robots.txt``, which can make them stop."""

    def __init__(self, names: Iterable[str]) -> None:
        self._names = frozenset(name.lower() for name in names if name)

    def blocks(self, request: Request) -> bool:
        if not self._names or request.target.partition(b"?")[0] == b"/robots.txt":
            return False
        name, is_ai = identify_crawler(user_agent(request.fields))
        return name.lower() in self._names or (is_ai and AI_CRAWLERS in self._names)
