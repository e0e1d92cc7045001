"""A proxy process's index of the apps' assets that have a content hash in their name."""

from __future__ import annotations

from collections.abc import Mapping, Set

from twisted.internet.defer import Deferred

from ood.model.apps.types import NODE, STATIC
from ood.model.document import Document
from ood.proxy.core.assets.names import url_spellings
from ood.proxy.core.assets.releases import AppAssets, url_paths

WAITING_MAX = 1024
"""Maximum number of one app's requests that wait for the survey of a new release."""


class AppAssetIndex:
    """An index of one app's content-hashed assets, by URL path.

    :ivar kept: the directory and relative path of each file that ood serves instead of a worker.
    """

    __slots__ = ("assets", "current", "kept", "prefixes", "waiting")

    def __init__(self, assets: AppAssets) -> None:
        self.assets = assets
        self.prefixes = tuple(prefix.encode("ascii") for prefix in assets.prefixes)
        self.current = {
            target for path in url_paths(assets.current) for target in url_spellings(path)
        }
        self.kept = {
            path: (files.root, name.encode("ascii"))
            for files in assets.kept
            for name in files.names
            for path in url_spellings(files.base + name)
        }
        self.waiting: list[Deferred[None]] = []

    def when_changed(self) -> Deferred[None] | None:
        """Return a Deferred that fires when the app's assets change; None if too many wait."""
        if len(self.waiting) >= WAITING_MAX:
            return None
        self.waiting.append(Deferred())
        return self.waiting[-1]


class AssetIndex:
    """An index of all apps' content-hashed assets, and of the apps whose assets are cached.

    :ivar by_app: the apps that have hashed files.
    :ivar memory_apps: the apps whose assets are kept in memory. An app with ``cache`` has its own
        rules.
    :ivar restricted: the apps that have access rules.
    :ivar fetching: number of assets that are being fetched.
    """

    def __init__(self) -> None:
        self.by_app: dict[str, AppAssetIndex] = {}
        self.memory_apps: Set[str] = frozenset()
        self.restricted: Set[str] = frozenset()
        self.fetching = 0

    def converge(self, document: Document) -> None:
        apps = document.apps.items()
        self.memory_apps = {
            name
            for name, app in apps
            if app.running and app.type in (NODE, STATIC) and not app.cache
        }
        self.restricted = {
            name
            for name, app in apps
            if app.hides_content or app.restricts_paths or document.inherits_access_rules(name)
        }

    def use(self, assets: Mapping[str, AppAssets]) -> None:
        """Apply the service's list, and resume the requests that waited for it."""
        before, self.by_app = self.by_app, {}
        for name, app_assets in assets.items():
            is_known = name in before and before[name].assets is app_assets
            self.by_app[name] = before.pop(name) if is_known else AppAssetIndex(app_assets)
        for index in before.values():
            for waiter in index.waiting:
                if not waiter.called:
                    waiter.callback(None)

    def is_hashed(self, app: str, target: bytes) -> bool:
        """Whether ``target`` is a hashed file that a release has served without authentication."""
        index, path = self.by_app.get(app), target.partition(b"?")[0]
        return index is not None and (path in index.current or path in index.kept)
