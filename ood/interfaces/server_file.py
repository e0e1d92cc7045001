"""The server as a file."""

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import Any

from twisted.internet.defer import Deferred
from zope.interface import Interface

from ood.model.server_file import ServerExport, ServerPlan


class IServerFile(Interface):
    """Describes the server as a file, and compares it with one. The client runs the steps."""

    def export(*, with_secrets: bool) -> Deferred[ServerExport]:
        """Return the file that describes the server."""

    def compare(file: Mapping[str, Any], *, check: bool) -> Deferred[ServerPlan]:
        """Return the plan that makes the server match a file.

        :param check: whether the plan is only shown, so that its losses need no consent.
        :raises InvalidError: with all errors, each with its full key path.
        :raises LossError: the caller has yet to accept a loss.
        """

    def plan_undo(apply: str) -> Deferred[ServerPlan]:
        """Return the plan that undoes an apply."""

    def record_applied(file: Mapping[str, Any], failed: Container[str]) -> Deferred[None]:
        """Remember a file's lines, so that the next apply knows which were changed or deleted."""

    def record_undone(apply: str) -> None:
        """Remember the lines of the file before an apply again."""
