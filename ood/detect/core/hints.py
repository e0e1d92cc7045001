"""Hints about the parts of a project that the user has to set up."""

from __future__ import annotations

import shlex
from collections.abc import Iterator

from ood.detect.core.commands import start_of_command
from ood.detect.core.examples import missing_settings
from ood.detect.core.plan import Server
from ood.detect.core.project import Project
from ood.detect.core.serving import RELEASE, main_process, processes


def other_programs(project: Project, app: str, source: str) -> Iterator[str]:
    """Yield the commands that add a Procfile's other programs as apps."""
    for name, command in processes(project).items():
        if name in {RELEASE, main_process(project)}:
            continue
        start = start_of_command(project, command)
        server = start.serving if start is not None else None
        script = server.script if isinstance(server, Server) else "FILE"
        typed = shlex.join(("ood", "init", f"{app}-{name}", source, "--worker", "--script", script))
        yield f"the Procfile's {name} ({command}) is an app of its own; to add it: {typed}"


def settings_to_copy(project: Project, app: str) -> Iterator[str]:
    """Yield instructions for example settings that may be needed before the first start."""
    for example, real in missing_settings(project):
        yield (
            f"it may need {real}: copy {example} to that name in the app's directory (see "
            f"ood status {shlex.quote(app)}), and edit it"
        )
