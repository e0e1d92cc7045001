"""Checks which of Node's options reach it through npm.

With a launcher they are in ``NODE_OPTIONS``, where Node accepts only some.
"""

from __future__ import annotations

import json
from pathlib import Path

from ood.common.system import SYSTEM_ENVIRONMENT
from ood.detect.core.commands import start_of_command
from ood.detect.core.plan import Server
from ood.detect.core.project import Project
from ood.detect.directory import Directory
from ood.errors import Fault, InvalidError
from ood.model.document import App
from ood.procmon.system.accounts import runner_of
from ood.procmon.system.command import ResolvedCommand
from ood.procmon.system.runner import Runner

ANSWER_SECONDS_MAX = 20.0
"""Timeout for Node's list of accepted options."""

_ASK = (
    "const taken = process.allowedNodeEnvironmentFlags;"
    "const options = process.argv.slice(1).filter((one) => one.startsWith('-'));"
    "console.log(JSON.stringify(options.filter((one) => !taken.has(one))))"
)


async def check_options(runner: Runner, node: str, app: App) -> None:
    """Check that the app's ``nodeArgs`` reach Node.

    :param node: the Node that the app runs on.
    :raises InvalidError: some don't; the message says what helps.
    """
    if not app.node_args or app.interpreter == "node":
        return
    lines: list[str] = []
    command = ResolvedCommand((node, "-e", _ASK, "--", *app.node_args), "/", runner_of(node))
    _ = await runner.run(command, SYSTEM_ENVIRONMENT, seconds=ANSWER_SECONDS_MAX, said=lines.append)
    refused = json.loads(lines[-1]) if lines and lines[-1].startswith("[") else []  # noqa: TID251 - Node's answer
    if refused:
        problem = f"{', '.join(refused)}: Node accepts this only on its own command line"
        raise InvalidError([Fault("nodeArgs", problem, _instead(app))])


def _instead(app: App) -> str:
    """Return advice on running the file without a launcher."""
    file = "FILE"
    if app.interpreter == "npm":
        project = Project(Directory(Path(app.cwd)))
        command = project.scripts.get(app.script or "start", "")
        start = start_of_command(project, command) if command else None
        if start is not None and isinstance(start.serving, Server):
            file = start.serving.script
    return f"other options, or these with -s interpreter node -s script {file}"
