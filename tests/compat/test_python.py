"""Python names that programs and plugins use import as before, and take the same arguments."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase
from zope.interface.interface import InterfaceClass

from tests.compat.surface import arguments, released, resolve, takes


class PythonTests(SynchronousTestCase):
    def test_released_calls_are_still_accepted(self) -> None:
        """Each function and class still accepts every call that used to work."""
        for line in released("python.txt"):
            name, called, wanted = line.removesuffix(")").partition("(")
            try:
                found = resolve(name)
            except AttributeError:
                self.fail(f"{name} is gone")
            if isinstance(resolve(name.rpartition(".")[0]), InterfaceClass):
                self.assertEqual(arguments(found), wanted if called else None, name)
            elif called:
                self.assertTrue(takes(found, wanted), f"{line}: {arguments(found)}")

    def test_plugins_are_complete(self) -> None:
        """No interface requires new members from its providers."""
        names = {line.partition("(")[0] for line in released("python.txt")}
        for name in names:
            interface = resolve(name)
            if isinstance(interface, InterfaceClass):
                new = {f"{name}.{one}" for one in interface.names()} - names
                self.assertEqual(new, set())
