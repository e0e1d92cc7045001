"""Operations that run a command as an app, and pass its input and output in pieces."""

from __future__ import annotations

from typing import Any

from ood.api.commands.history import CommandHistory
from ood.api.commands.piped import PipedCommand, PipedCommands
from ood.api.jsonschema import TEXT, array_of
from ood.api.operation import (
    OperationGroup,
    Role,
    RunsOn,
    Scope,
    operation,
    require_subsystem,
)
from ood.api.requests import FLAG, QueryParameter, RequestBody, json_type, read_query
from ood.api.responses import WebRequest
from ood.interfaces import IController
from ood.model.apps.run_protocol import RunRequest

AS_APP: dict[str, Any] = {
    "role": Role.DEVELOPER,
    "scope": Scope.APP,
    "needs_shell": True,
    "place": RunsOn.DATA,
    "propagates": False,
    "errors": (409,),
}
"""The fields of an operation that does what the app itself could do."""

_ARGUMENTS = json_type(
    array_of(TEXT, minItems=1, description="The program and its arguments; no shell reads them."),
    "a list of strings",
    valid=lambda words: bool(words) and all(isinstance(word, str) for word in words),
)
NEW_COMMAND = RequestBody("NewCommand", {"arguments": _ARGUMENTS}, ("arguments",))
INPUT_QUERY = (QueryParameter("end", FLAG, "End the input, if all of this is accepted.", False),)
STOP_QUERY = (QueryParameter("interrupt", FLAG, "Only do what Ctrl-C does.", False),)


class CommandHandlers(OperationGroup):
    """API handlers for "Run a command", and for ``ood run`` from another computer."""

    def __init__(
        self, controller: IController, commands: PipedCommands | None, history: CommandHistory
    ) -> None:
        super().__init__()
        self._controller, self._given, self._history = controller, commands, history

    def stop(self) -> None:
        super().stop()
        if self._given is not None:
            self._given.close()

    def _commands(self, app: str) -> PipedCommands:
        self._controller.status(app)  # raises if there is no such app
        return require_subsystem(self._given, "runs no commands")

    def _find(self, app: str, command: str) -> PipedCommand:
        return self._commands(app).find(app, command)

    @operation(
        "POST /apps/{app}/commands",
        "StartedCommand",
        status=201,
        body=NEW_COMMAND,
        open_keys=("arguments",),
        action=None,  # recorded until the command ends
        **AS_APP,
    )
    async def start_command(self, request: WebRequest, app: str) -> object:
        """Start a command as an app. It is stopped after 30 seconds without a request for it."""
        commands, arguments = self._commands(app), tuple(NEW_COMMAND.read(request)["arguments"])
        start = commands.start(RunRequest(app=app, arguments=arguments))
        return {"id": (await self._history.command(request, app, arguments, start)).id}

    @operation("POST /apps/{app}/commands/{command}/output", "CommandOutput", action=None, **AS_APP)
    async def read_command_output(self, _request: WebRequest, app: str, command: str) -> object:
        """Take a command's next output, or finally its result; waits up to 10 seconds."""
        return await self._find(app, command).read()

    @operation(
        "POST /apps/{app}/commands/{command}/input",
        "CommandInput",
        query=INPUT_QUERY,
        action=None,
        **AS_APP,
    )
    async def write_command_input(self, request: WebRequest, app: str, command: str) -> object:
        """Send the body, at most 1 MiB, to a command's input; send again what isn't accepted."""
        is_last = read_query(request, INPUT_QUERY)["end"]
        running, data = self._find(app, command), request.content.read()
        accepted = await running.write(data)
        if is_last and accepted == len(data):
            running.end_input()
        return {"accepted": accepted, "closed": running.is_input_closed}

    @operation(
        "DELETE /apps/{app}/commands/{command}", status=204, query=STOP_QUERY, action=None, **AS_APP
    )
    async def stop_command(self, request: WebRequest, app: str, command: str) -> None:
        """Stop a command and all its processes; its output can still be read."""
        running = self._find(app, command)
        if read_query(request, STOP_QUERY)["interrupt"]:
            running.interrupt()
        else:
            running.stop()
