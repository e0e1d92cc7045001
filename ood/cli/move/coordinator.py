"""Moves an app: drives the steps on both machines, and transfers the files between them."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from shlex import quote
from typing import Final

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.threads import deferToThread
from twisted.python.failure import Failure

from ood.cli.connection import responses, routes
from ood.cli.connection.access import ApiAccess, ApiError
from ood.cli.connection.client import ApiClient, connect
from ood.cli.connection.ssh import SshTunnel
from ood.cli.console.progress import StepDisplay
from ood.cli.console.text import decimal_size
from ood.cli.move.transfer import send_files
from ood.cli.omissions import NOT_MOVED, gap_lines, report_gaps
from ood.cli.packages import install_over_ssh
from ood.cli.session import CommandContext
from ood.common.clock import PeriodicCall
from ood.common.tls_client import client_context
from ood.errors import DataLossRiskError, NotFoundError, OodError, Remedy, UnavailableError
from ood.model.data.moves import (
    ABANDON,
    ALIVE,
    ALIVE_SECONDS,
    CHECK,
    COPY,
    EXPECT,
    FIRST,
    HOLD,
    KEEP,
    LAST,
    LEAVE,
    LOAD,
    RECEIVE,
    full_copy_arguments,
    incremental_copy_arguments,
)
from ood.model.values.networks import is_in_networks

CONNECT_SECONDS = 10.0
"""Timeout for connecting to the other machine's public port."""


INTERNAL = "internal"
"""Code of an error that may occur after the cutover."""
PASSTHROUGH = "passthrough"
"""Value of ``tls`` for an app that terminates TLS itself."""
SETTINGS: Final = ("acmeAgreeTos", "acmeEmail")
"""Settings for renewing certificates, copied unless the other machine has its own."""


class UnreachableError(OodError):
    """This server can't connect to a move's destination to forward visitors there."""

    code = "unreachable"


class UncertainCutoverError(OodError):
    """ood failed at the final switch of a move, so it is unknown which server has the app."""

    code = "uncertain"


@dataclass(frozen=True)
class MoveDestination:
    """The server to which an app is being moved.

    :ivar access: port and token of its API.
    :ivar address: the host name or IP address to which visitors are forwarded.
    """

    ssh: SshTunnel
    access: ApiAccess
    address: str


async def move_app(session: CommandContext, peer: MoveDestination, app: str) -> None:
    """Move an app with its data to another server, showing the progress and the result.

    :raises OodError: the move failed, and the app stays where it was.
    :raises UncertainCutoverError: the final switch failed, and either server may have the app.
    """
    from twisted.internet import reactor

    there = connect(reactor, peer.access, peer.ssh)
    steps: StepDisplay[responses.MoveState] = StepDisplay(session.output, session.client.clock)
    move = _MoveCoordinator(session, peer, app, steps, there)
    with steps.progress:
        result = await move.run()
    await _show_result(session, peer, app, result)


class MoveParticipant:
    """Drives the source or the destination server of an app's move through its API.

    The move lasts on that server for as long as the response to the first request stays open.

    :param steps: shows progress.
    :param host: the destination's SSH host; empty for the source, which is the local machine.
    """

    def __init__(
        self, client: ApiClient, steps: StepDisplay[responses.MoveState], app: str, host: str = ""
    ) -> None:
        self._client = client
        self._steps = steps
        self._app = app
        self._host = host
        self._begun: Deferred[None] = Deferred()
        self._stream: Deferred[None] | None = None
        self._left = False
        self.result: responses.MoveState | None = None

    async def begin(self, ended: Callable[[OodError], None]) -> None:
        """Begin the move.

        :param ended: called if the machine ends the move.
        :raises OodError: the machine refused the move.
        """
        order = {"arriving": bool(self._host)}
        stream = self._client.follow(routes.move_app(self._app), order, self)

        def over(result: object) -> None:
            if self._left:
                return
            reason = result.value if isinstance(result, Failure) else self._steps.error
            if not isinstance(reason, OodError):
                reason = UnavailableError("ood aborted the move")
            if not self._begun.called:
                self._begun.errback(self._labelled(reason))
            elif self.result is None:
                ended(self._labelled(reason))

        self._stream = Deferred.fromCoroutine(stream)
        _ = self._stream.addBoth(over)
        await self._begun

    def on_step(self, step: responses.Step) -> None:
        if not self._begun.called:
            self._begun.callback(None)
        self._steps.on_step(step)

    def on_result(self, result: responses.MoveState) -> None:
        self.result = result

    def on_error(self, error: responses.ErrorBody) -> None:
        self._steps.on_error(error)

    async def step(self, step: str, **values: object) -> responses.MoveState:
        """Execute the next step on the machine.

        :raises OodError: the step failed.
        """
        body = {"step": step, **values}
        try:
            return await self._client.ask(routes.continue_move(self._app), body)
        except OodError as error:
            raise self._labelled(error) from None

    def _labelled(self, error: OodError) -> OodError:
        """Return ``error`` labelled with the machine that it came from."""
        if not self._host or error.message.startswith(f"{self._host}: "):
            return error
        if not isinstance(error, ApiError):
            return UnavailableError(f"the connection to {self._host} was lost", "try again")
        packages = error.error.get("packages")
        error.message = f"{self._host}: {error.message}"
        if error.code == DataLossRiskError.code:
            error.hint = (
                "a move never overwrites data: resolve the conflict on the destination server, "
                "then try again"
            )
        if packages:
            command = f"ssh {quote(self._host)} sudo apt install --no-remove {quote(packages[0])}"
            error.set_remedies(Remedy("install it there", command))
        return error

    def leave(self) -> None:
        """End the first request."""
        self._left = True
        if self._stream is not None:
            self._stream.cancel()


class _MoveCoordinator:
    """Runs the steps of a move on both servers, and rolls back if one fails before cutover."""

    def __init__(
        self,
        session: CommandContext,
        peer: MoveDestination,
        app: str,
        steps: StepDisplay[responses.MoveState],
        there: ApiClient,
    ) -> None:
        self._session = session
        self._peer = peer
        self._app = app
        self._progress = steps.progress
        self._client = there
        self._here = MoveParticipant(session.client, steps, app)
        self._there = MoveParticipant(there, steps, app, peer.ssh.host)
        self._has_cut_over = False
        self._gaps: Sequence[responses.DataGap] = ()
        self._heartbeat = PeriodicCall(session.client.clock, ALIVE_SECONDS, self._send_heartbeat)

    async def run(self) -> responses.MoveState:
        """Run all steps, unless either machine drops out; return the final state, with notes."""
        errors: list[OodError] = []
        work: list[Deferred[responses.MoveState]] = []

        def ended(error: OodError) -> None:
            errors.append(error)
            for one in () if self._has_cut_over else work:
                one.cancel()

        try:
            await self._here.begin(ended)
            await self._there.begin(ended)
            self._heartbeat.start()
            work.append(Deferred.fromCoroutine(self._steps()))
            return await work[0]
        except (OodError, CancelledError) as error:
            if not self._has_cut_over:
                await self._abandon()
            if errors and isinstance(error, CancelledError):
                raise errors[0] from None
            raise
        finally:
            self._heartbeat.stop()
            for side in (self._here, self._there):
                side.leave()

    async def _abandon(self) -> None:
        """Roll back the move on both machines."""
        for side in (self._here, self._there):
            try:
                await side.step(ABANDON)
            except OodError as error:
                if error.code != NotFoundError.code:  # else it has ended there, or never began
                    self._session.output.error(error)
            else:
                if side is self._here:
                    self._session.output.remark(f"{self._app} stays on this server.")
        for line in gap_lines(self._gaps, "A move leaves out"):  # this may be why it has failed
            self._session.output.remark(line)

    def _send_heartbeat(self) -> None:
        heartbeat = Deferred.fromCoroutine(self._there.step(ALIVE))
        _ = heartbeat.addErrback(lambda _: None)  # the first request fails as well

    async def _steps(self) -> responses.MoveState:
        here, there, ssh = self._here, self._there, self._peer.ssh
        status = await self._session.client.ask(routes.get_app(self._app))
        config = await self._session.client.ask(routes.get_app_config(self._app))
        first = await here.step(COPY)
        self._gaps = first.get("gaps", ())
        target = await there.step(RECEIVE, size=first["size"])
        await deferToThread(ssh.check_owner, target["directory"])
        seen = source = ""
        if status["urls"]:
            source = await deferToThread(check_reachable, self._peer.address, target)
            seen = await deferToThread(ssh.client_address)
        self._progress.set_text(f"sending {decimal_size(first['size'])} to {ssh.host}")
        await send_files(
            ssh, full_copy_arguments(first["directory"]), f"{target['directory']}/{FIRST}"
        )
        await self._check()
        last = await here.step(HOLD)
        changes = incremental_copy_arguments(last["directory"], last["lists"])
        await send_files(ssh, changes, f"{target['directory']}/{LAST}")
        loaded = await there.step(LOAD)
        name = PASSTHROUGH if config["tls"] == PASSTHROUGH else _name(status)
        upstream = await deferToThread(forwarding_upstream, self._peer.address, target, name)
        trusted = await self._gain_trust(seen) if source else []
        await there.step(EXPECT)
        await self._cut_over(upstream)
        try:
            await there.step(KEEP)
            if status["urls"]:
                await self._configure()
        except OodError as error:  # the app has moved, even if some settings are missing
            self._session.output.error(error, "some settings may not have been copied: ")
            self._session.invocation.is_incomplete = True
        untrusted = "" if not source or is_in_networks(source, trusted) else source
        notes = [*loaded["notes"], *_access_rule_notes(config, untrusted)]
        unloaded = [gap for gap in loaded.get("gaps", ()) if gap not in last["gaps"]]
        return {**last, "notes": notes, "gaps": [*last["gaps"], *unloaded]}

    async def _check(self) -> None:
        """Test the first copy on the other machine, and install the servers that it lacks."""
        installed: list[list[str]] = []
        while True:
            try:
                await self._there.step(CHECK)
            except ApiError as error:
                if error.error.get("packages", []) in installed:
                    raise
                await install_over_ssh(self._session.output, self._peer.ssh, error)
                installed.append(error.error["packages"])
            else:
                return

    async def _cut_over(self, upstream: str) -> None:
        """Cut over: make this machine forward its visitors to the other one.

        :raises UncertainCutoverError: it is unknown whether the cutover happened.
        """
        self._has_cut_over = True
        try:
            await self._here.step(LEAVE, upstream=upstream)
        except OodError as error:
            if isinstance(error, ApiError) and error.code != INTERNAL:
                self._has_cut_over = False
                raise
            raise UncertainCutoverError(
                f"{error.message} while {self._app} was switching servers",
                (
                    Remedy("check where the app runs", f"ood status {quote(self._app)}"),
                    "if it still runs here, delete it there",
                ),
            ) from None

    async def _gain_trust(self, address: str) -> list[str]:
        """Make the other machine trust ``address`` as a proxy; return all that it trusts."""
        known = (await self._client.ask(routes.get_settings()))["trustedProxies"]
        if not address or is_in_networks(address, known):
            return known
        try:
            await self._client.ask(routes.change_settings(), {"trustedProxies": [*known, address]})
        except ApiError as error:
            self._session.output.error(error, f"{address} was not added to trustedProxies: ")
            return known
        return [*known, address]

    async def _configure(self) -> None:
        """Copy the settings for certificate renewal."""
        here = await self._session.client.ask(routes.get_settings())
        there = await self._client.ask(routes.get_settings())
        changes = {key: here[key] for key in SETTINGS if there[key] is None and here[key]}
        if changes:
            await self._client.ask(routes.change_settings(), changes)


def _access_rule_notes(config: responses.App, untrusted: str) -> Iterator[str]:
    """Describe how the app's access rules treat forwarded visitors differently.

    :param untrusted: the address from which they are forwarded, unless it is trusted there.
    """
    if config.get("clientCa"):
        yield (
            "all forwarded visitors are refused, because client certificates can't be forwarded: "
            "change the app's DNS records now"
        )
    if untrusted and _depends_on_addresses(config):
        yield (
            f"if forwarded visitors arrive from {untrusted}, access rules and rate limits treat "
            f"them all as one client: add {untrusted} to trustedProxies"
        )


def _name(status: responses.AppStatus) -> str:
    """Return a name that an app's certificate is for; empty if it has none."""
    names = status["certificate"]["names"] if status["certificate"] else []
    return next((name for name in names if not name.startswith("*")), "")


def check_reachable(address: str, target: responses.MoveState) -> str:
    """Connect to the web port of a move's destination; return the local IP address used.

    :param target: the destination's response, which has its HTTP and HTTPS ports.
    :raises UnreachableError: the machine can't be reached from here.
    """
    port = target["httpPort"] or target["httpsPort"]
    try:
        with socket.create_connection((address, port), CONNECT_SECONDS) as connection:
            return str(connection.getsockname()[0])
    except OSError as error:
        raise UnreachableError(
            f"this server can't forward visitors to {address}, port {port}: {error}",
            "allow this server to connect to that port, or specify another address with --address",
        ) from None


def forwarding_upstream(address: str, target: responses.MoveState, name: str) -> str:
    """Return the upstream address through which a moved app's visitors reach its new server.

    HTTPS is used if a test connection finds a trusted certificate there, and HTTP otherwise.

    :param target: the new server's response, which has its HTTP and HTTPS ports.
    :param name: a host name in the app's certificate; empty without one, or :data:`PASSTHROUGH` if
        the app terminates TLS itself.
    """
    host = f"[{address}]" if ":" in address else address
    if name == PASSTHROUGH:
        return f"{host}:{target['httpsPort']}"
    if name and target["httpsPort"]:
        with suppress(OSError):
            plain = socket.create_connection((address, target["httpsPort"]), CONNECT_SECONDS)
            with plain, client_context().wrap_socket(plain, server_hostname=name):
                return f"https://{host}:{target['httpsPort']} serverName={name}"
    return f"http://{host}:{target['httpPort']}"


async def _show_result(
    session: CommandContext, peer: MoveDestination, app: str, result: responses.MoveState
) -> None:
    status = await session.client.ask(routes.get_app(app))
    output = session.output
    if output.json:
        report_gaps(session.invocation, result["gaps"])
        output.value(
            {**status, "gaps": result["gaps"], "notes": result["notes"], "undo": result["undo"]}
        )
        return
    host = peer.ssh.host
    output.sentence(f"{app} is on {host} now.")
    report_gaps(session.invocation, result["gaps"], NOT_MOVED)
    for note in result["notes"]:
        output.sentence(f"On {host}: {note}")
    for part in status["parts"]:
        output.sentence(
            f"Its component {part} is still on this server, and would be deleted with {app}. "
            "To move it as well",
            f"ood move {quote(part)} {quote(host)}",
        )
    if status["upstreams"]:
        output.sentence(
            "This server forwards visitors there. Point the app's DNS records to "
            f"{peer.address}, and once no more visitors arrive here, delete the old copy",
            f"ood delete {quote(app)} --purge",
        )
    output.advise(
        f"To run the app here again, losing data written on the new server: {result['undo']}"
    )


def _depends_on_addresses(config: responses.App) -> bool:
    from ood.model.schema import APP_KEYS

    return any(config.get(name) for name, key in APP_KEYS.items() if key.by_address)
