"""Collects what the monitors have found on this machine."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Protocol, TypeVar

from twisted.application.service import MultiService, Service
from zope.interface import implementer

from ood.diagnostics.listing import as_advice, with_diagnoses
from ood.diagnostics.merging import merge_diagnoses
from ood.interfaces import IStore
from ood.interfaces.diagnostics import IDiagnostics
from ood.model.monitoring.diagnostics import AppDiagnostics, Diagnosis, ErrorGroup
from ood.model.monitoring.problems import Problem, Trouble


class DiagnosisSource(Protocol):
    def diagnoses(self, app: str, /) -> Sequence[Diagnosis]:
        """Return the app's current diagnoses from memory, the most important first."""


SourceT = TypeVar("SourceT", bound=DiagnosisSource)


@implementer(IDiagnostics)
class DiagnosticsService(MultiService):
    """Starts and stops the monitors, and lists their diagnoses.

    :ivar error_groups: returns an app's errors, the most recent first.
    :ivar problems_of: returns an app's listed problems.
    """

    def __init__(self, store: IStore) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._store = store
        self._sources: list[DiagnosisSource] = []
        self.error_groups: Callable[[str], Sequence[ErrorGroup]] = lambda _name: ()
        self.problems_of: Callable[[str], Sequence[Problem]] = lambda _name: ()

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
        return AppDiagnostics(diagnoses=self._of(name), errors=tuple(self.error_groups(name)))

    def explain(self, trouble: Trouble) -> Trouble:
        """Give a trouble the evidence and remedies of its diagnoses."""
        return with_diagnoses(trouble, self._of(trouble.subject), self.problems_of(trouble.subject))

    def advice(self) -> Iterator[Trouble]:
        """Report the diagnoses that are not part of a problem."""
        for name in self._store.document.apps:
            yield from as_advice(name, self._of(name), self.problems_of(name))

    def _of(self, name: str) -> tuple[Diagnosis, ...]:
        sources = self._sources if self.is_enabled(name) else ()
        return merge_diagnoses([one for source in sources for one in source.diagnoses(name)])
