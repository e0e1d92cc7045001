"""Passes requests to the machine that has to carry them out.

The machine that a user asks checks the user's role, and records the request in its history. To the
other machine, it is a member's request, which is never passed on again.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Any

import msgspec
from twisted.internet.defer import CancelledError

from ood.api.browser import actor_of, apply_of, caller_of
from ood.api.operation import Operation, RunsOn, stopping_error
from ood.api.requests import json_body, peek_body, read_query
from ood.api.responses import WebRequest, error_body
from ood.api.streams import CancelledDeploymentError, ResponseStream
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.features.file_transfer import FileTransfer
from ood.cluster.features.placement import CommandPlacement
from ood.cluster.membership.client import WORK_SECONDS_MAX, ConnectionBrokenError, UnreachableError
from ood.cluster.membership.members import cancel_if_gone
from ood.common.background import TaskService
from ood.errors import InvalidError, OodError, QuestionError
from ood.events.consent import consent_headers
from ood.model.deployment.release import Step
from ood.model.monitoring.actions import origin_headers
from ood.model.schema import APP_KEYS, parse_value

Body = Mapping[str, Any]


class ClusterDispatcher(TaskService):
    """Forwards each API request to the machine that has to carry it out.

    See :class:`~ood.api.operation.Dispatcher`.
    """

    def __init__(
        self, cluster: ClusterContext, deps: FeatureDependencies, placement: CommandPlacement
    ) -> None:
        super().__init__()
        self._cluster, self._members = cluster, cluster.members
        self._placement = placement
        self._transfer = FileTransfer(cluster, deps)

    async def dispatch(
        self,
        operation: Operation,
        request: WebRequest,
        parameters: Mapping[str, str],
        here: Callable[[], Awaitable[object]],
    ) -> object:
        if operation.method != "GET" and "app" in parameters:
            self._placement.check_changeable(parameters["app"])
        if operation.place in {RunsOn.THIS, RunsOn.ANY, RunsOn.ALL}:
            return await here()
        await self._catch_up(operation)
        is_from_member = actor_of(request) is None
        machine = None if is_from_member else self._machine(operation, request, parameters)
        if machine is None:
            return await here()
        app = parameters.get("app", "")
        try:
            answer = await self.tracked(lambda: self._pass_on(machine, operation, request, app))
        except CancelledError:
            raise stopping_error() from None
        except OodError as error:
            never_arrived = (
                isinstance(error, UnreachableError) and type(error) is not ConnectionBrokenError
            )
            if never_arrived and operation.place is RunsOn.DATA_OR_ANY:
                request.content.seek(0)
                return await here()
            raise self._named(machine, error) from None
        await self._catch_up(operation)
        return answer

    async def _catch_up(self, operation: Operation) -> None:
        """Get the changes of other machines, such as that of an app's machines a moment ago."""
        if operation.method != "GET" and self._cluster.shared.quorum:
            with suppress(OodError):  # the change itself fails, and says why
                await self._cluster.catch_up()

    def _machine(
        self, operation: Operation, request: WebRequest, parameters: Mapping[str, str]
    ) -> str | None:
        """Return the machine that has to carry out a request; None for this one.

        :raises OodError: that machine is away.
        """
        place, placement, app = operation.place, self._placement, parameters.get("app", "")
        if place is RunsOn.DATABASE:
            return placement.of_database(app, parameters["engine"])
        body = peek_body(request)
        if place is RunsOn.DESTINATION:
            return placement.of_destination(app, str(body.get("machine")))
        if place is RunsOn.NEW_APP:
            name, settings = (app, body.get("config")) if app else (body.get("name"), body)
            if app and not _machines_in(settings):  # only an app with a source inherits data
                return placement.of_heir(app)
            return placement.of_new_app(str(name), _machines_in(settings))
        named = [app] if operation.apps is None else operation.apps(app, body)
        app_names = [app_name for app_name in named if isinstance(app_name, str)]
        if place is not RunsOn.DATA_OR_ANY:
            choose = placement.of_app if place is RunsOn.APP else placement.of_data
            return choose(app_names[0]) if app_names else None
        if caller_of(request).read_only:  # members get the answer for administrators
            return None
        with suppress(OodError):
            machines = {placement.of_data(app_name) for app_name in app_names}
            return machines.pop() if len(machines) == 1 else None
        return None

    async def _pass_on(
        self, machine: str, operation: Operation, request: WebRequest, app: str
    ) -> object:
        content = request.content.read()
        request.content.seek(0)
        if operation.name == "write_command_input":  # not JSON
            work = self._members.ask(
                machine, operation.method, request.uri.decode(), content, seconds=WORK_SECONDS_MAX
            )
            return await cancel_if_gone(self._members, machine, work)
        body = json_body(request) if content or operation.body else None
        if operation.name in {"deploy_app", "plan_deployment"}:
            await self._transfer.check_stored_source(machine, app, body or {})
        target = request.uri.decode()
        relay = _Relay(operation, request) if operation.streams(request) else None
        async with self._transfer.with_file(machine, body, operation.file) as body:
            if relay is not None:
                await self._stream(machine, operation.method, request, body, relay)
                return b""
            work = self._members.ask(
                machine, operation.method, target, body, seconds=WORK_SECONDS_MAX
            )
            answer = await cancel_if_gone(self._members, machine, work)
        if isinstance(answer, dict) and "packages" in answer:
            answer["packages"] = []  # the client would install them on the wrong machine
        return answer

    async def _stream(
        self, machine: str, method: str, request: WebRequest, body: Body | None, relay: _Relay
    ) -> None:
        def take(piece: bytes) -> None:
            for line in relay.lines(piece):
                relay.send(self._for_client(machine, line))

        target, headers = (
            request.uri.decode(),
            origin_headers(actor_of(request), apply_of(request)) | consent_headers(),
        )
        work = self._members.receive(machine, target, take, method, body, headers=headers)
        if relay.ends_with_client:
            _ = relay.follower.done.addCallback(lambda _: work.cancel())
        try:
            await cancel_if_gone(self._members, machine, work)
        except (OodError, CancelledError) as error:
            if relay.follower.done.called:
                relay.send(error_body(CancelledDeploymentError("the deployment was cancelled")))
            elif not relay.has_begun:
                raise
            else:
                failure = error if isinstance(error, OodError) else stopping_error()
                relay.send(error_body(self._named(machine, failure)))
        relay.end()

    def _for_client(self, machine: str, line: dict[str, Any]) -> dict[str, Any]:
        """Name the machine in an error, and drop packages that the client can't install there."""
        if isinstance(result := line.get("result"), dict) and "packages" in result:
            result["packages"] = []
        if isinstance(error := line.get("error"), dict):
            error.pop("packages", None)
            if not error.keys() & {"faults", "option"}:
                error["message"] = self._prefixed(machine, error["message"])
        return line

    def _named(self, machine: str, error: OodError) -> OodError:
        if isinstance(error, InvalidError):
            error.with_details(f"this was checked on {machine}")
        elif error.code == "no_route":
            error.message = f"{machine} runs an older ood, which lacks this command"
            error.hint = f"upgrade ood on {machine}"
        elif not isinstance(error, QuestionError):
            error.message = self._prefixed(machine, error.message)
        return error

    def _prefixed(self, machine: str, message: str) -> str:
        is_named = machine in message or message.partition(":")[0] in self._members.machines
        return message if is_named else f"{machine}: {message}"


def _machines_in(settings: object) -> tuple[str, ...]:
    """Return the machines in a new app's settings; the handler refuses invalid ones."""
    if isinstance(settings, dict) and settings.get("machines") is not None:
        with suppress(InvalidError):
            return tuple(parse_value(APP_KEYS, "machines", settings["machines"]))
    return ()


class _Relay:
    """Passes another machine's stream of objects on to a client.

    :ivar ends_with_client: whether the work ends if the client disconnects. Other work is followed
        to its end, for the history.
    :raises InvalidError: the query is invalid.
    """

    def __init__(self, operation: Operation, request: WebRequest) -> None:
        detached = read_query(request, operation.query).get("detached", operation.method != "GET")
        self.ends_with_client = not detached
        self.follower = ResponseStream(request, placeholder=_missed)
        self.has_begun = False
        self._request = request
        self._rest = b""
        self._result: dict[str, Any] | None = None

    def lines(self, piece: bytes) -> list[dict[str, Any]]:
        """Return the objects that a piece of the stream completes."""
        *complete, self._rest = (self._rest + piece).split(b"\n")
        return [msgspec.json.decode(line) for line in complete if line]  # noqa: TID251 - ood's own

    def send(self, line: dict[str, Any]) -> None:
        self._begin()
        if "step" in line:
            self.follower.send(line)
        else:  # even a slow client has to get it
            self._result = self._request.last_line = line

    def end(self) -> None:
        self._begin()
        if self._result is None:
            self.follower.finish()
        else:
            self.follower.end(self._result)

    def _begin(self) -> None:
        if not self.has_begun:
            self.has_begun = True
            self.follower.start(())


def _missed(count: int) -> Step:
    return Step(step="", elapsed_ms=0, line=f"... {count} more lines ...")
