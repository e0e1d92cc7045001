"""The states that ``ood apply`` can lead to: that of a file, or the one before an apply."""

from __future__ import annotations

import os
from collections.abc import Collection
from urllib.parse import quote

import msgspec

from ood.cli.connection import routes
from ood.cli.connection.access import ApiError
from ood.cli.deploying.recipe_file import with_local_recipe
from ood.cli.server_file.yaml_file import YamlFile
from ood.cli.session import CommandContext
from ood.errors import Fault, OodError
from ood.model.server_file import APPS, CREATE, FILE_HEADER, ServerPlan


class FileGoal:
    """The server as a file describes it.

    :param is_strict: whether an empty reference is an error.
    """

    def __init__(self, file: YamlFile, *, is_strict: bool) -> None:
        self._file, self._is_strict = file, is_strict
        self.success, self.failure = f"Applied {file.name}.", f"{file.name} is not fully applied"

    async def plan(self, session: CommandContext, *, check: bool) -> ServerPlan:
        file = self._file
        session.client.headers[FILE_HEADER] = quote(os.fsencode(os.path.basename(file.name)))
        request = routes.compare_server().with_query({"check": "true"} if check else {})
        try:
            answer = await session.client.ask(request, file.content)
        except ApiError as error:
            if not (faults := msgspec.convert(error.error.get("faults", ()), list[Fault])):
                raise
            raise file.error(faults).with_advice_of(error) from None
        plan = msgspec.convert(answer, ServerPlan)
        if self._is_strict and plan.unset:
            raise file.error(Fault(name, "is unset or empty") for name in {*plan.unset})
        for step in plan.steps:
            if step.action == CREATE and "source" in step.body:
                try:
                    step.body.update(with_local_recipe(step.body, file.directory))
                except OodError as error:
                    raise file.error([Fault(f"{APPS}.{step.app}.source", error.message)]) from None
        return plan

    async def record(self, session: CommandContext, failed: Collection[str]) -> None:
        await session.client.ask(routes.record_apply(), self._file.content | {"failed": [*failed]})


class UndoGoal:
    """The server as it was before an apply."""

    success, failure = "The apply is undone.", "the apply is not fully undone"

    def __init__(self, apply: str) -> None:
        self._apply = apply

    async def plan(self, session: CommandContext, *, check: bool) -> ServerPlan:
        del check  # an undo returns to a state that its caller names, so nothing is a side effect
        answer = await session.client.ask(routes.plan_apply_undo(self._apply))
        plan = msgspec.convert(answer, ServerPlan)
        self._apply = plan.undoes  # from now on, the last apply is this undo
        return plan

    async def record(self, session: CommandContext, failed: Collection[str]) -> None:
        if not failed:
            await session.client.ask(routes.record_apply_undo(self._apply))


Goal = FileGoal | UndoGoal
