"""Run Node.js apps on Linux, safely and without downtime.

``twistd ood`` is the service (:mod:`ood.service`), ``ood`` its command line
(:mod:`ood.cli`).  ``docs/internals/architecture.md`` shows how the parts fit.
"""

from typing import TYPE_CHECKING

__version__: str
"""Determined on first use, since a checkout has to ask git. Later updates don't change it."""

if not TYPE_CHECKING:  # mypy would accept any attribute

    def __getattr__(name: str) -> str:
        if name != "__version__":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from pathlib import Path  # noqa: PLC0415 - most processes never ask

        from ood.version import version_of  # noqa: PLC0415

        return globals().setdefault(name, version_of(Path(__file__).parent.parent))
