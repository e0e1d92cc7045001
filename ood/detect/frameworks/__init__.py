"""Detectors: all modules here, and in a directory ``ood/detect/frameworks`` of any package.

A module contains objects that provide :class:`ood.detect.interfaces.IDetector`; most are a
:class:`~ood.detect.core.framework.Framework`, which is a table. A new detector only needs an
additional row in ``tests/detect/test_frameworks.py``.
"""

from pkgutil import extend_path  # not Twisted's, whose import takes a fifth of an analysis

__path__ = extend_path(__path__, __name__)
__all__: list[str] = []
