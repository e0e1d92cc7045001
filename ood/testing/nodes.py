"""Fake Node versions that need no downloads, for tests of higher layers."""

from __future__ import annotations

from collections.abc import Callable, Collection

from twisted.internet.defer import Deferred, fail, succeed
from zope.interface import implementer

from ood.errors import OodError
from ood.interfaces import INodeVersions
from ood.model.document import App
from ood.model.values.node_versions import NodeChoice, Version


@implementer(INodeVersions)
class MemoryNodeVersions:
    """A fake Node.js version manager that provides any major version without a download.

    :ivar failure: if set, no version is available.
    :ivar newest_minor: minor version for the next app.
    :ivar kept: the installed versions.
    """

    def __init__(self) -> None:
        self.failure: OodError | None = None
        self.newest_minor = 1
        self.kept: set[str] = set()

    def choose(
        self,
        app: App,
        report: Callable[[str], None] = lambda _: None,
        *,
        installs: bool = False,
    ) -> Deferred[NodeChoice | None]:
        """Fire with the major version in the app's setting ``node``, or with None."""
        if app.node is None or not app.node.isdigit():
            return succeed(None)
        if app.node_version().partition(".")[0] == app.node:
            return succeed(app.node_choice)
        return self._get(app.node)

    def machine(self) -> Deferred[Version | None]:
        """Fire with None: the machine has no Node of its own."""
        return succeed(None)

    def newest(self, app: App) -> Deferred[NodeChoice | None]:
        """Fire with the newest version of the app's major."""
        return self._get(app.node_version().partition(".")[0])

    def patch_for(self, app: App) -> Deferred[str]:
        """Report no patch release."""
        return succeed("")

    def _get(self, major: str) -> Deferred[NodeChoice | None]:
        if self.failure is not None:
            return fail(self.failure)
        version = f"{major}.{self.newest_minor}.0"
        self.kept.add(version)
        return succeed(NodeChoice(version=version, because="node"))

    def number(self, version: str) -> str:
        return version

    def shortcoming(self, version: str) -> str:
        """Report no shortcoming: every version counts as safe."""
        return ""

    def present(self) -> list[str]:
        return sorted(self.kept)

    def prune(self, used: Collection[str]) -> Deferred[None]:
        self.kept &= set(used)
        return succeed(None)
