"""Plugin lookup by interface and name; any problem is an error that names the plugin."""

from __future__ import annotations

import importlib
import sys
import textwrap
from pathlib import Path
from types import ModuleType

from twisted.trial.unittest import SynchronousTestCase
from zope.interface import Interface

from ood.common.providers import PluginError
from ood.common.registry import plugin, plugins


class IGreeting(Interface):
    """The interface of this module's test plugins."""


GOOD = """
    from twisted.plugin import IPlugin
    from zope.interface import implementer
    from tests.test_registry import IGreeting

    @implementer(IPlugin, IGreeting)
    class Greeting:
        name = {name!r}

    greeting = Greeting()
    also = greeting
    something_else = object()
"""


class RegistryTests(SynchronousTestCase):
    def package(self, **modules: str) -> ModuleType:
        """Return a package with these modules."""
        directory = Path(self.mktemp()).absolute()
        name = f"plugins_of_{self._testMethodName}"
        (directory / name).mkdir(parents=True)
        (directory / name / "__init__.py").write_text("")
        for module, text in modules.items():
            (directory / name / f"{module}.py").write_text(textwrap.dedent(text))
        sys.path.insert(0, str(directory))
        self.addCleanup(sys.path.remove, str(directory))
        importlib.invalidate_caches()
        return importlib.import_module(name)

    def test_plugins_are_found_by_name_in_all_modules(self) -> None:
        """Plugins are found by name in all modules; an aliased object counts once."""
        package = self.package(one=GOOD.format(name="hello"), two=GOOD.format(name="bye"))
        self.assertEqual(set(plugins(IGreeting, package)), {"hello", "bye"})
        self.assertEqual(plugin(IGreeting, "bye", package).name, "bye")

    def test_error_for_an_unknown_name_lists_the_available_plugins(self) -> None:
        package = self.package(one=GOOD.format(name="hello"))
        error = self.assertRaises(PluginError, plugin, IGreeting, "ciao", package)
        self.assertIn("ciao", error.message)
        self.assertIn("hello", error.hint)

    def test_two_plugins_with_the_same_name_are_refused(self) -> None:
        package = self.package(one=GOOD.format(name="hello"), two=GOOD.format(name="hello"))
        error = self.assertRaises(PluginError, plugins, IGreeting, package)
        self.assertIn("two plugins hello", error.message)

    def test_module_that_cannot_be_imported_is_named_with_the_reason(self) -> None:
        package = self.package(one="import no_such_module_anywhere")
        error = self.assertRaises(PluginError, plugins, IGreeting, package)
        self.assertIn(f"{package.__name__}.one", error.message)
        self.assertIn("no_such_module_anywhere", error.message)
