"""Detectors: all modules here, and in a directory ``ood/detect/frameworks`` of any package.

A module contains objects that provide :class:`ood.detect.interfaces.IDetector`; most are a
:class:`~ood.detect.core.framework.Framework`, which is a table. A new detector only needs an
additional row in ``tests/detect/test_frameworks.py``.
"""

from twisted.plugin import pluginPackagePaths

__path__.extend(pluginPackagePaths(__name__))  # type: ignore[no-untyped-call]
__all__: list[str] = []
