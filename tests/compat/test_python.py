"""The Python names that the manual offers import as before, and take the same arguments."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase
from zope.interface.interface import InterfaceClass

from tests.compat.surface import arguments, assert_only_listed_breaks, released, resolve, takes


def is_intact(line: str) -> bool:
    """Whether the name in a line of ``python.txt`` accepts every call that used to work."""
    name, called, wanted = line.removesuffix(")").partition("(")
    try:
        found = resolve(name)
    except AttributeError:
        return False
    if isinstance(resolve(name.rpartition(".")[0]), InterfaceClass):
        return arguments(found) == (wanted if called else None)
    return not called or takes(found, wanted)


class PythonTests(SynchronousTestCase):
    def test_released_calls_are_still_accepted(self) -> None:
        broken = (line for line in released("python.txt") if not is_intact(line))
        assert_only_listed_breaks("python", broken)

    def test_plugins_are_complete(self) -> None:
        """No interface requires new members from its providers."""
        names = {line.partition("(")[0] for line in released("python.txt")}
        for name in names:
            interface = resolve(name)
            if isinstance(interface, InterfaceClass):
                new = {f"{name}.{one}" for one in interface.names()} - names
                self.assertEqual(new, set())
