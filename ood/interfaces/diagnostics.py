"""Why an app is failing, slow or leaking."""

from __future__ import annotations

from zope.interface import Interface

from ood.model.monitoring.diagnostics import AppDiagnostics


class IDiagnostics(Interface):
    """Reports what this machine's monitors have found."""

    def of(name: str) -> AppDiagnostics:
        """Return an app's diagnoses and error groups, from memory."""
