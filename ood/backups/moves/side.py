"""What the source and the destination of a move have in common."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import AsyncExitStack, nullcontext
from dataclasses import dataclass
from pathlib import Path

import msgspec
from msgspec.structs import replace
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from ood.backups.context import AppLock
from ood.backups.core.move_protocol import Event, MoveParty, Phase
from ood.backups.moves.holding import RunSettings
from ood.common.background import InThread
from ood.common.recordfile import RecordFile
from ood.errors import ConflictError, UnavailableError, WorkerError
from ood.events.consent import require_consent
from ood.interfaces import IStore
from ood.interfaces.data import IAppArchives, IAppSnapshots
from ood.model.data.moves import MoveState, MoveStep
from ood.model.data.snapshots import DataGap
from ood.model.deployment.side_effects import Loss
from ood.model.document import App

_PHASES = {
    **{phase.value: phase for phase in Phase},
    # As ood 1.1 stored them.
    "receive": Phase.RECEIVING,
    "expect": Phase.ARRIVED,
    "leave": Phase.MOVED,
}

Steps = Mapping[str, Callable[[MoveStep], Awaitable[MoveState]]]


class MoveRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """This server's side of an app's latest move.

    :ivar state: the value of its phase.
    :ivar id: the secret that both servers know the move by.
    :ivar peer: the other server's web port, as ``HOST:PORT``; empty if it has none for HTTP.
    :ivar before: the settings to run the app with; None until it is paused or loaded.
    :ivar occasion: the name of the source's last snapshot, or that by which the destination's load
        can be undone.
    :ivar kept: whether the destination has other data of the app, which must be kept.
    :ivar upstream: where the source is to forward requests, in the notation of ``upstreams``.
    :ivar upstreams: the addresses to which this server has forwarded the app's requests.
    """

    state: str = ""
    id: str = ""
    peer: str = ""
    before: RunSettings | None = None
    occasion: str = ""
    kept: bool = False
    upstream: str = ""
    upstreams: tuple[str, ...] = ()

    @property
    def phase(self) -> Phase | None:
        return phase_named(self.state)


def phase_named(name: str) -> Phase | None:
    return _PHASES.get(name)


@dataclass(frozen=True)
class MoveContext:
    """The dependencies of either side of an app's move between servers.

    :ivar directory: directory for records, and for data in transit.
    :ivar snapshot_directory: directory with snapshots of apps on this machine.
    :ivar store: holds ood's configuration.
    :ivar data: saves and loads apps' files and databases.
    :ivar ports: returns the ports for HTTP and HTTPS.
    :ivar start: starts an app, and checks that it works.
    :ivar settled: waits until an app's workers match its settings.
    :ivar publish: sets the bulletins that this server's web port serves, by token.
    :ivar ask: ``ask(peer, id)`` returns the phase in the other server's bulletin.
    :ivar locked: returns a context manager that excludes deployments of an app.
    """

    clock: IReactorTime
    directory: Path
    snapshot_directory: Path
    store: IStore
    data: IAppArchives
    snapshots: IAppSnapshots
    ports: Callable[[], tuple[int, int]]
    start: Callable[[str], Awaitable[object]]
    settled: Callable[[str], Awaitable[object]]
    publish: Callable[[Mapping[str, bytes]], None]
    ask: Callable[[str, str], Awaitable[Phase | None]]
    in_thread: InThread
    locked: AppLock = nullcontext

    def file(self, name: str) -> RecordFile[MoveRecord]:
        return RecordFile(self.directory / f"{name}.json", MoveRecord)


class MoveSide(MoveParty):
    """Base class for the source and the destination of an app's move between servers.

    :ivar directory: data in transit.
    :ivar ended: fires when the command's part in the move ends.
    :ivar held: what is released then.
    :ivar notes: what the user has to know about the app's start.
    """

    log = Logger()

    def __init__(
        self, name: str, context: MoveContext, progress: Callable[[str], None] = lambda _: None
    ) -> None:
        self.name = name
        self.context = context
        self.progress = progress
        self.directory = context.directory / name
        self.ended: Deferred[None] = Deferred()
        self.held = AsyncExitStack()
        self.notes: list[str] = []

    @property
    @abstractmethod
    def steps(self) -> Steps: ...

    @abstractmethod
    async def begin(self, move: str) -> None:
        """Check that the app can be moved, and record the move with its ID."""

    async def tidy(self) -> None:
        """Remove what only the command needed."""

    def heard_from_command(self) -> None:
        """Note that the command is still running."""

    @property
    def record(self) -> MoveRecord:
        return self.context.file(self.name).record

    @property
    def phase(self) -> Phase | None:
        return self.record.phase

    @property
    def app(self) -> App:
        return self.context.store.document.app(self.name)

    def change_record(self, **values: object) -> None:
        file = self.context.file(self.name)
        file.change(**values)
        if self.record != file.record:
            raise UnavailableError(
                f"can't record the move of {self.name} in {self.directory.parent}"
            )

    def start_record(self, phase: Phase, move: str, *, kept: bool = False) -> None:
        record = MoveRecord(state=phase.value, id=move, kept=kept, upstreams=self.record.upstreams)
        self.change_record(**msgspec.structs.asdict(record))

    async def store(self, phase: Phase) -> None:
        self.change_record(state=phase.value)

    async def ask(self) -> Phase | None:
        record = self.record
        return await self.context.ask(record.peer, record.id) if record.peer else None

    def require(self, event: Event) -> None:
        if not self.accepts(event):
            raise ConflictError(f"the move of {self.name} isn't at this step")

    def require_consent_to(self, gaps: Iterable[DataGap]) -> None:
        """Raise LossError unless the caller accepts that the app arrives without this data."""
        require_consent([Loss(self.name, "move", f"this is not moved: {gap.text}") for gap in gaps])

    async def change_app(self, change: Callable[[App], App]) -> None:
        name = self.name
        await self.context.store.update(lambda now: now.with_app(name, change(now.app(name))))

    async def run_app(self) -> None:
        """Give the app its settings back. Visitors wait until it has started."""
        before = self.record.before
        if before is None:
            return
        await self.change_app(lambda app: replace(app, running=before.running))
        try:
            await self.context.settled(self.name)
        except WorkerError as error:  # its state shows the error, too
            self.notes.append(f"{self.name} failed to start: {error.message}")
        await self.change_app(before.applied)
