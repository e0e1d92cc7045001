"""Detects how a Node project is installed, built and served.

:func:`ood.detect.detection.plan_build` examines sources and returns how to build them;
:func:`ood.detect.detection.detect_serving` examines the build's result and returns how to serve it.
Both read through :class:`~ood.detect.core.project.Files`, which
:class:`ood.detect.directory.DiskFiles` implements for the disk.
"""
