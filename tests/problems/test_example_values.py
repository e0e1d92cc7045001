"""The problem of an app that has a switch from its examples."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.facts import Facts
from ood.model.document import FOUND, App, Document
from ood.problems.sources.example_values import UnsafeVariableSource
from tests.detect.test_variables import analysed


class UnsafeVariablesTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.store: Any = SimpleNamespace()
        self.readings = 0
        self.source = UnsafeVariableSource(self.store, self.facts, lambda _: True)
        self.source.startService()
        self.addCleanup(self.source.stopService)

    async def facts(self, name: str, app: App) -> Facts:
        self.readings += 1
        code = "use(process.env.SIZE, Boolean(process.env.RESET_DB))"
        return Facts(variables=analysed(code, {"README.md": "SIZE=20\nRESET_DB=1 npm start\n"}))

    def commands(self, *detected: str) -> list[str]:
        env = {"SIZE": "20", "RESET_DB": "1 npm start"}
        origins = {f"env.{name}": FOUND for name in detected}
        app = App(release="1", running=True, env=env, origins=origins)
        self.store.document = Document(apps={"shop": app})
        return [trouble.command for trouble in self.source()]

    def test_command_removes_only_the_unsafe_variable(self) -> None:
        command = "ood config -a shop --unset env.RESET_DB && ood restart shop"
        self.assertEqual(self.commands("SIZE", "RESET_DB"), [command])

    def test_administrators_value_is_no_problem(self) -> None:
        self.assertEqual(self.commands("SIZE"), [])

    def test_sources_are_read_once(self) -> None:
        for _ in range(3):
            self.commands("RESET_DB")
        self.assertEqual(self.readings, 1)
