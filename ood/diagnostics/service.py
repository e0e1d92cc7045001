"""Collects what the monitors have found on this machine."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol, TypeVar

from twisted.application.service import MultiService, Service

from ood.interfaces import IStore
from ood.model.monitoring.diagnostics import Diagnosis


class DiagnosisSource(Protocol):
    def diagnoses(self, app: str, /) -> Sequence[Diagnosis]:
        """Return the app's current diagnoses from memory, the most important first."""


SourceT = TypeVar("SourceT", bound=DiagnosisSource)


class DiagnosticsService(MultiService):
    """Starts and stops the monitors, and lists their diagnoses."""

    def __init__(self, store: IStore) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._store = store
        self._sources: list[DiagnosisSource] = []

    def add(self, source: SourceT) -> SourceT:
        """Register a monitor. If it is a service without a parent, it becomes a child."""
        self._sources.append(source)
        if isinstance(source, Service) and source.parent is None:
            source.setServiceParent(self)  # type: ignore[no-untyped-call]
        return source

    def is_enabled(self, name: str) -> bool:
        app = self._store.document.apps.get(name)
        return app is not None and app.diagnostics

    def diagnoses(self, name: str) -> Sequence[Diagnosis]:
        if not self.is_enabled(name):
            return ()
        return [diagnosis for source in self._sources for diagnosis in source.diagnoses(name)]
