"""Tells the notifier what the other subsystems know about an app."""

from __future__ import annotations

from contextlib import suppress

from ood.control.apps.registry import AppRegistry
from ood.control.records.secret_masker import SecretMasker
from ood.errors import NotFoundError
from ood.interfaces import IStore
from ood.notify.core.message import LOG_LINES, AppDiagnostics
from ood.procmon.logs import Logs


def collect_evidence(
    store: IStore, apps: AppRegistry, logs: Logs, masker: SecretMasker, name: str
) -> AppDiagnostics:
    """Return an app's last log lines, last crash and secrets to mask, for a notification."""
    if name not in store.document.apps:
        return AppDiagnostics()
    hidden, death = masker.secrets(name), None
    with suppress(NotFoundError, KeyError):  # it has gone, as when the service stops
        death = next((own for own in apps.find(name).deaths().deaths if not own.task), None)
    with suppress(OSError):
        return AppDiagnostics(logs.last(name, LOG_LINES), death, hidden)
    return AppDiagnostics((), death, hidden)
