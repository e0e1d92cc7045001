"""ood's plugins: every module here or in any installed package's ``ood/plugins`` directory.

A module holds objects that provide :class:`twisted.plugin.IPlugin` and the interface that they
implement; see :mod:`ood.common.registry`.
"""

from twisted.plugin import pluginPackagePaths

__path__.extend(pluginPackagePaths(__name__))  # type: ignore[no-untyped-call]
__all__: list[str] = []
