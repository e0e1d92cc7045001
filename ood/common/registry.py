"""Finds plugins.

Plugins are modules of the package :mod:`ood.plugins`, as in :mod:`twisted.plugin`, so every
installed package with a directory ``ood/plugins`` takes part. Twisted's own ``getPlugins`` logs a
module that can't be imported and continues; here that is an error with the module's name, because a
plugin that a user requested must not be missing silently.
"""

from __future__ import annotations

from types import ModuleType
from typing import Any

from twisted.plugin import IPlugin
from zope.interface.interface import InterfaceClass

import ood.plugins
from ood.common.providers import PluginError, providers


def plugins(interface: InterfaceClass, package: ModuleType = ood.plugins) -> dict[str, Any]:
    """Return the plugins that provide ``interface`` by their attribute ``name``.

    :raises PluginError: a module can't be imported, or two plugins have the same name.
    """
    return providers(package, interface, IPlugin)


def plugin(interface: InterfaceClass, name: str, package: ModuleType = ood.plugins) -> Any:
    """Return the plugin ``name`` that provides ``interface``.

    :raises PluginError: there is none, or the plugins can't be loaded.
    """
    found = plugins(interface, package)
    if name not in found:
        there = ", ".join(sorted(found)) or "none"
        raise PluginError(
            f"there is no plugin {name} for {interface.__name__}", f"available: {there}"
        )
    return found[name]
