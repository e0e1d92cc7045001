"""The helper program of ``ood backup prune``, which needs no service.

It runs as the repository's owner, so that the REST server can read the files that restic writes.
"""

from __future__ import annotations

import os
import tempfile
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from ood.backups.core.append_only import plan_pruning
from ood.backups.core.keys import parse_recovery_key
from ood.backups.core.restic_snapshots import parse_contents
from ood.backups.core.retention import RetentionPolicy
from ood.backups.errors import BackupError
from ood.backups.failures import translate_disk_errors
from ood.backups.machine import MachineIdentity
from ood.backups.restic import Restic
from ood.common.clock import MonotonicClock, wall_time
from ood.errors import OodError
from ood.model.data.pruning import PruneOrder, PruneResult
from ood.system.programs.protocol import HelperProgramError


def main(request: PruneOrder) -> PruneResult:
    """Run the reactor until the repository is pruned."""
    from twisted.internet import reactor as installed  # noqa: PLC0415 - importing installs it

    reactor: Any = installed
    os.environ["PATH"] = request.search_path
    outcomes: list[PruneResult | Failure] = []

    def start() -> None:
        work = Deferred.fromCoroutine(_run(reactor, request))
        _ = work.addBoth(outcomes.append).addBoth(lambda _: reactor.stop())

    reactor.callWhenRunning(start)
    reactor.run()
    if not outcomes:
        raise HelperProgramError("pruning was interrupted", "repeat the command")
    if isinstance(outcome := outcomes[0], Failure):
        outcome.raiseException()
    return outcome


async def _run(reactor: Any, order: PruneOrder) -> PruneResult:
    try:
        # The key must not reach the disk that has the backups.
        with (
            translate_disk_errors(),
            tempfile.TemporaryDirectory(dir="/dev/shm") as name,
        ):
            key, machine = Path(name, "key"), MachineIdentity(Path(name, "machine.json"))
            key.write_text(parse_recovery_key(order.key), encoding="utf-8")
            clock = MonotonicClock(reactor)
            restic = Restic(
                reactor, clock, order.directory, key=key, cache=Path(name), machine=machine
            )
            return await _prune(restic, order)
    except OodError as error:
        raise HelperProgramError(error.message, error.hint) from None


async def _prune(restic: Restic, order: PruneOrder) -> PruneResult:
    listed = {plain["id"]: plain for plain in await restic.query("snapshots") or ()}
    arrivals = _arrivals(order.directory)
    contents = parse_contents([listed[name] for name in listed if name in arrivals])
    result = plan_pruning(
        contents._replace(is_complete=arrivals.keys() <= listed.keys()),
        arrivals,
        RetentionPolicy(order.daily, order.weekly, order.monthly),
        wall_time() - timedelta(days=order.grace_days),
    )
    if order.dry_run:
        return result
    # Of two copies of some data, restic may keep a forged one without reading it.
    await restic.verify()
    await restic.forget(result.removed)
    if _arrivals(order.directory).keys() & result.removed:  # 0.18 exits with 0 all the same
        raise BackupError(f"can't delete files in {order.directory}", "check their owner")
    await restic.prune()
    return result


def _arrivals(directory: str) -> dict[str, datetime]:
    """Return the modification time of each snapshot's file, which no client can set."""
    return {
        file.name: datetime.fromtimestamp(file.lstat().st_mtime, timezone.utc)
        for file in Path(directory, "snapshots").glob("[0-9a-f]" * 64)
    }
