"""The history of settings."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from twisted.internet.defer import Deferred
from zope.interface import Interface

from ood.model.settings_history import SettingsChange, UndoneChange


class ISettingsHistory(Interface):
    """Lists and undoes changes of an app's settings, or of the server's for the name None."""

    def listed(name: str | None, may_set: Callable[[str], bool]) -> list[SettingsChange]:
        """Return the changes, newest first, with values only for keys that the caller may set."""

    def undo(
        name: str | None,
        change: str,
        check: Callable[[Mapping[str, Any]], None],
        *,
        overwrite: bool,
    ) -> Deferred[UndoneChange]:
        """Set the earlier values of a change, unless one of its settings has changed again.

        :param check: gets the body of the equivalent change of settings, and may refuse it.
        """
