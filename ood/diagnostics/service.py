"""Collects what the monitors have found on this machine."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Protocol, TypeVar

from twisted.application.service import MultiService, Service
from zope.interface import implementer

from ood.diagnostics.merging import merge_diagnoses
from ood.interfaces import IStore
from ood.interfaces.diagnostics import IDiagnostics
from ood.model.monitoring.diagnostics import AppDiagnostics, Diagnosis, ErrorGroup


class DiagnosisSource(Protocol):
    def diagnoses(self, app: str, /) -> Sequence[Diagnosis]:
        """Return the app's current diagnoses from memory, the most important first."""


SourceT = TypeVar("SourceT", bound=DiagnosisSource)


@implementer(IDiagnostics)
class DiagnosticsService(MultiService):
    """Starts and stops the monitors, and lists their diagnoses.

    :ivar error_groups: returns an app's errors, the most recent first.
    """

    def __init__(self, store: IStore) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._store = store
        self._sources: list[DiagnosisSource] = []
        self.error_groups: Callable[[str], Sequence[ErrorGroup]] = lambda _name: ()

    def add(self, source: SourceT) -> SourceT:
        """Register a monitor. If it is a service without a parent, it becomes a child."""
        self._sources.append(source)
        service: object = source
        if isinstance(service, Service) and service.parent is None:
            service.setServiceParent(self)  # type: ignore[no-untyped-call]
        return source

    def is_enabled(self, name: str) -> bool:
        app = self._store.document.apps.get(name)
        return app is not None and app.diagnostics

    def of(self, name: str) -> AppDiagnostics:
        if not self.is_enabled(name):
            return AppDiagnostics(enabled=False)
        found = [diagnosis for source in self._sources for diagnosis in source.diagnoses(name)]
        return AppDiagnostics(
            diagnoses=merge_diagnoses(found), errors=tuple(self.error_groups(name))
        )
