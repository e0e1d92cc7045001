"""Interface of the plugins in :mod:`ood.detect.frameworks`."""

from __future__ import annotations

from collections.abc import Iterator

from zope.interface import Attribute, Interface

from ood.detect.core.plan import Result
from ood.detect.core.project import Project


class IDetector(Interface):
    """Recognizes the projects of one framework.

    :class:`ood.detect.core.framework.Framework` implements it as a table, which suits nearly all.
    """

    name = Attribute("Unique name.")
    title = Attribute("Display name of the framework.")
    rank = Attribute("Of several matching detectors, the lowest rank wins.")
    build = Attribute("Build command, used if package.json has no build script.")
    build_env = Attribute("Environment variables for the build.")
    files = Attribute("Files to create before the installation: content by name.")

    def matches(project: Project) -> bool:
        """Whether the project uses the framework."""

    def results(project: Project) -> Iterator[Result]:
        """Return the ways to serve the project as far as it is built, in order of preference."""
