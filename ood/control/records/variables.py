"""Compares the variables that an app reads with those that it has now."""

from __future__ import annotations

from collections.abc import Iterator

from ood.common.background import Background
from ood.detect.analyzer.service import Analyzer
from ood.detect.variables.advice import public_key_advice
from ood.detect.variables.facts import SigningKey
from ood.interfaces import IStore
from ood.model.document import FOUND, App, Document
from ood.model.monitoring.findings import Finding
from ood.model.variable_table import VariableTable


class AppVariables:
    """Provides each app's table of variables, and advice on its signing keys."""

    def __init__(self, store: IStore, analyzer: Analyzer, background: Background) -> None:
        self._store, self._analyzer, self._background = store, analyzer, background
        self._keys: dict[tuple[str, str | None], tuple[SigningKey, ...]] = {}
        store.subscribe(self._forget_replaced)

    def _forget_replaced(self, document: Document) -> None:
        for name, release in [*self._keys]:
            if name not in document.apps or document.apps[name].release != release:
                del self._keys[name, release]

    async def table(self, name: str) -> VariableTable:
        from ood.deploy.planning.variable_table import variable_table  # noqa: PLC0415 - rarely used

        app = self._store.document.app(name)
        if not (app.is_program or app.release):
            return VariableTable(())
        given = {each for each in app.env if app.origins.get(f"env.{each}") != FOUND}
        return VariableTable(variable_table(await self._analyzer.of(name, app), given, app.env))

    def advice(self, name: str) -> Iterator[Finding]:
        app = self._store.document.app(name)
        return public_key_advice(name, self._keys_of(name, app) if app.is_program else (), app.env)

    def _keys_of(self, name: str, app: App) -> tuple[SigningKey, ...]:
        """Return the keys that are known at once; after an upgrade of ood, find them for later."""
        if app.release is None:
            return self._latest(name, app) or ()
        if (name, app.release) not in self._keys:
            keys = self._latest(name, app)
            self._keys[name, app.release] = keys or ()
            if keys is None:
                self._background.run(f"analysing {name}", self._find(name, app))
        return self._keys[name, app.release]

    def _latest(self, name: str, app: App) -> tuple[SigningKey, ...] | None:
        facts = self._analyzer.latest(name, app)
        return facts.variables.signing_keys if facts else None

    async def _find(self, name: str, app: App) -> None:
        facts = await self._analyzer.of(name, app)
        self._keys[name, app.release] = facts.variables.signing_keys
