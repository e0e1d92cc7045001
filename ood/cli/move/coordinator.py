"""Moves an app: drives the steps on both machines, and transfers the files between them."""

from __future__ import annotations

import secrets
import socket
from collections.abc import Callable, Iterator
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
from ood.cli.omissions import NOT_MOVED, report_gaps
from ood.cli.packages import install_over_ssh
from ood.cli.session import CommandContext
from ood.cli.side_effects import asking_about_losses
from ood.common.clock import PeriodicCall
from ood.common.tls_client import client_context
from ood.errors import (
    ConflictError,
    DataLossRiskError,
    NotFoundError,
    OodError,
    Remedy,
    UnavailableError,
)
from ood.model.data.moves import (
    ABANDON,
    ALIVE,
    ALIVE_SECONDS,
    CHECK,
    COPY,
    EXPECT,
    FIRST,
    HOLD,
    LAST,
    LEARN,
    LEAVE,
    LOAD,
    RECEIVE,
    STATUS,
    full_copy_arguments,
    incremental_copy_arguments,
)
from ood.model.values.networks import is_in_networks

CONNECT_SECONDS = 10.0
"""Timeout for connecting to the other machine's public port."""

ID_BYTES = 16
"""Size of a move's ID, which must not be guessable."""
LEFT, MOVED, STAYED, ARRIVED = "left", "moved", "stayed", "arrived"
"""The phases of a move at which a server can come to rest, as the API names them."""
PASSTHROUGH = "passthrough"
"""Value of ``tls`` for an app that terminates TLS itself."""
SETTINGS: Final = ("acmeAgreeTos", "acmeEmail")
"""Settings for renewing certificates, copied unless the other machine has its own."""


class UnreachableError(OodError):
    """This server can't connect to a move's destination to forward visitors there."""

    code = "unreachable"


class UnfinishedMoveError(OodError):
    """A move was interrupted near its commit point, and a server has yet to learn the outcome."""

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
    :raises UnfinishedMoveError: the app may be closed until the servers reach each other.
    """
    from twisted.internet import reactor

    there = connect(reactor, peer.access, peer.ssh)

    async def attempt() -> responses.MoveState:
        there.accepted_losses = session.client.accepted_losses
        steps: StepDisplay[responses.MoveState] = StepDisplay(session.output, session.client.clock)
        with steps.progress:
            return await _MoveCoordinator(session, peer, app, steps, there).run()

    await _show_result(session, peer, app, await asking_about_losses(session, attempt))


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
        self.has_begun = False
        self.result: responses.MoveState | None = None

    async def begin(self, move: str, ended: Callable[[OodError], None]) -> None:
        """Begin the move with an ID.

        :param ended: called if the machine ends the move.
        :raises OodError: the machine refused the move.
        """
        order = {"arriving": bool(self._host), "id": move}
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
        self.has_begun = True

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

    async def status(self) -> responses.MoveState:
        """Return the state of the app's latest move on the machine.

        :raises OodError: its ood doesn't know this protocol.
        """
        try:
            return await self.step(STATUS)
        except ApiError as error:
            if error.code != NotFoundError.code:
                raise
            raise ConflictError(
                f"ood on {self._host or 'this server'} is too old for a move with this version",
                Remedy("upgrade it first; see", "ood help upgrading"),
            ) from None

    async def learn(self, other: responses.MoveState) -> responses.MoveState:
        """Tell the machine the other one's state; return its own afterwards."""
        return await self.step(LEARN, id=other.get("id", ""), phase=other.get("phase", ""))

    def _labelled(self, error: OodError) -> OodError:
        """Return ``error`` labelled with the machine that it came from."""
        if not isinstance(error, ApiError):
            return UnavailableError(
                f"the connection to ood on {self._host or 'this server'} was lost"
            )
        if not self._host or error.message.startswith(f"{self._host}: "):
            return error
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
    """Runs the steps of a move on both servers, and has them end it if one fails."""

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
        self._id = secrets.token_hex(ID_BYTES)
        self._is_committing = False
        self._result: responses.MoveState | None = None
        self._heartbeat = PeriodicCall(session.client.clock, ALIVE_SECONDS, self._send_heartbeat)

    async def run(self) -> responses.MoveState:
        """Finish an interrupted move, or else run a new one; return the final state, with notes."""
        here, there = await self._here.status(), await self._there.status()
        if here.get("id") and here.get("id") == there.get("id"):
            there = await self._there.learn(here)
            here = await self._here.learn(there)
            if here.get("phase") == MOVED:
                return there
        return await self._move(here["httpPort"])

    async def _move(self, http_port: int) -> responses.MoveState:
        """Run all steps, unless either machine drops out."""
        errors: list[OodError] = []
        work: list[Deferred[responses.MoveState]] = []

        def ended(error: OodError) -> None:
            errors.append(error)
            for one in () if self._is_committing else work:
                one.cancel()

        try:
            await self._here.begin(self._id, ended)
            await self._there.begin(self._id, ended)
            self._heartbeat.start()
            work.append(Deferred.fromCoroutine(self._steps(http_port)))
            return await work[0]
        except (OodError, CancelledError) as error:
            # A cancelled request to one machine fails because the other has dropped out.
            is_own = isinstance(error, ApiError) or not errors
            cause = error if is_own else errors[0]
            if result := await self._conclude(cause):
                return result
            raise cause from None
        finally:
            self._heartbeat.stop()
            for side in (self._here, self._there):
                side.leave()

    async def _conclude(self, cause: BaseException) -> responses.MoveState | None:
        """Have the machines end a failed move; return its result if the app has moved after all.

        :raises UnfinishedMoveError: one of them has yet to learn the outcome.
        """
        app, host, output = self._app, self._peer.ssh.host, self._session.output
        here = await self._tell(self._here, ABANDON)
        there = await self._tell(self._there, LEARN if here else ABANDON, here)
        if there == ARRIVED and self._result:
            await self._tell(self._here, LEARN, there)
            return self._result
        if here in {LEFT, MOVED}:
            state = f"{app} has left this server, but {host} hasn't confirmed that it runs it"
        elif here != STAYED and self._is_committing:
            state = f"{app} stays closed on {host} until this server says whether it has left"
        else:
            if self._here.has_begun:
                output.remark(f"{app} stays on this server.")
            return None
        reason = cause.message if isinstance(cause, OodError) else "the move was interrupted"
        raise UnfinishedMoveError(
            f"{reason}; {state}",
            Remedy("once both servers are up, finish it", f"ood move {quote(app)} {quote(host)}"),
        )

    async def _tell(self, side: MoveParticipant, step: str, phase: str = "") -> str:
        """Take a last step; return the machine's phase afterwards, or "" if that is unknown."""
        try:
            state = await side.step(step, id=self._id, phase=phase)
        except OodError as error:
            if isinstance(error, ApiError):
                self._session.output.error(error)
            return ""
        return state.get("phase", "") if state.get("id") == self._id else ""

    def _send_heartbeat(self) -> None:
        heartbeat = Deferred.fromCoroutine(self._there.step(ALIVE))
        _ = heartbeat.addErrback(lambda _: None)  # the first request fails as well

    async def _steps(self, http_port: int) -> responses.MoveState:
        here, there, ssh = self._here, self._there, self._peer.ssh
        status = await self._session.client.ask(routes.get_app(self._app))
        config = await self._session.client.ask(routes.get_app_config(self._app))
        first = await here.step(COPY)
        target = await there.step(RECEIVE, size=first["size"])
        await deferToThread(ssh.check_owner, target["directory"])
        seen, source = await deferToThread(ssh.client_address), ""
        if status["urls"]:
            source = await deferToThread(check_reachable, self._peer.address, target)
        self._progress.set_text(f"sending {decimal_size(first['size'])} to {ssh.host}")
        await send_files(
            ssh, full_copy_arguments(first["directory"]), f"{target['directory']}/{FIRST}"
        )
        await self._check()
        if status["urls"]:
            await self._configure()
        last = await here.step(HOLD)
        changes = incremental_copy_arguments(last["directory"], last["lists"])
        await send_files(ssh, changes, f"{target['directory']}/{LAST}")
        loaded = await there.step(LOAD)
        name = PASSTHROUGH if config["tls"] == PASSTHROUGH else _name(status)
        upstream = await deferToThread(forwarding_upstream, self._peer.address, target, name)
        trusted = await self._gain_trust(seen) if source else []
        untrusted = "" if not source or is_in_networks(source, trusted) else source
        notes = [*loaded["notes"], *_access_rule_notes(config, untrusted)]
        unloaded = [gap for gap in loaded.get("gaps", ()) if gap not in last["gaps"]]
        self._result = {**last, "notes": notes, "gaps": [*last["gaps"], *unloaded]}
        await there.step(EXPECT, peer=_authority(seen, http_port))
        self._is_committing = True
        peer = _authority(self._peer.address, target["httpPort"])
        await here.step(LEAVE, upstream=upstream, peer=peer)
        arrived = await there.step(LEARN, id=self._id, phase=LEFT)
        await self._tell(here, LEARN, arrived.get("phase", ""))
        if arrived.get("phase") != ARRIVED:
            raise UnavailableError(f"{ssh.host} hasn't admitted the visitors of {self._app}")
        self._session.invocation.is_incomplete |= bool(arrived["notes"])
        return {**self._result, "notes": [*notes, *arrived["notes"]]}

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
        try:
            if changes:
                await self._client.ask(routes.change_settings(), changes)
        except ApiError as error:  # the app can move without them
            self._session.output.error(error, "some settings were not copied: ")
            self._session.invocation.is_incomplete = True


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


def _url_host(address: str) -> str:
    return f"[{address}]" if ":" in address else address


def _authority(address: str, port: int) -> str:
    """Return ``HOST:PORT``; empty if either is missing."""
    return f"{_url_host(address)}:{port}" if address and port else ""


def forwarding_upstream(address: str, target: responses.MoveState, name: str) -> str:
    """Return the upstream address through which a moved app's visitors reach its new server.

    HTTPS is used if a test connection finds a trusted certificate there, and HTTP otherwise.

    :param target: the new server's response, which has its HTTP and HTTPS ports.
    :param name: a host name in the app's certificate; empty without one, or :data:`PASSTHROUGH` if
        the app terminates TLS itself.
    """
    host = _url_host(address)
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
        output.advise(f"To move it back, run on {host}", f"ood move {quote(app)} USER@SERVER")


def _depends_on_addresses(config: responses.App) -> bool:
    from ood.model.schema import APP_KEYS

    return any(config.get(name) for name, key in APP_KEYS.items() if key.by_address)
