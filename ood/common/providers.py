"""Finds the objects in a package that provide an interface, without importing Twisted."""

from __future__ import annotations

import importlib
import pkgutil
from collections.abc import Callable
from types import ModuleType
from typing import Any

from zope.interface.interface import InterfaceClass

from ood.errors import StartupError


class PluginError(StartupError):
    """A plugin is broken, missing or duplicate."""

    code = "plugin"


def providers(package: ModuleType, interface: InterfaceClass, *markers: Any) -> dict[str, Any]:
    """Return the objects that provide ``interface`` and ``markers`` by their attribute ``name``.

    :raises PluginError: a module can't be imported, or two objects have the same name.
    """
    found: dict[str, Any] = {}
    for module in _modules(package):
        for plugin in filter(_provider_of(interface, *markers), vars(module).values()):
            if found.setdefault(plugin.name, plugin) is not plugin:
                raise PluginError(
                    f"there are two plugins {plugin.name} for {interface.__name__}, "
                    f"one of them in {module.__name__}",
                    "uninstall one of them",
                )
    return found


def _provider_of(*interfaces: Any) -> Callable[[object], bool]:
    """Return a predicate that checks for all ``interfaces``."""
    return lambda one: all(interface.providedBy(one) for interface in interfaces)


def _modules(package: ModuleType) -> list[ModuleType]:
    names = [info.name for info in pkgutil.iter_modules(package.__path__, f"{package.__name__}.")]
    modules = []
    for name in sorted(names):
        try:
            modules.append(importlib.import_module(name))
        except Exception as error:
            raise PluginError(
                f"the plugin module {name} can't be imported: {type(error).__name__}: {error}",
                "repair or uninstall it",
            ) from error
    return modules
