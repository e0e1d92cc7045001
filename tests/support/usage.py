"""A recorder of usage whose measurements a test makes up."""

from __future__ import annotations

from collections import Counter
from datetime import datetime, timedelta, timezone
from pathlib import Path

from twisted.internet.defer import maybeDeferred, succeed
from twisted.internet.task import Clock

from ood.model.apps.former_names import Rename
from ood.traffic.traffic import Traffic
from ood.traffic.usage.book import Availability
from ood.traffic.usage.recorder import UsageRecorder, UsageSources

ZONE = timezone(timedelta(hours=2))


def moment(text: str) -> float:
    return datetime.fromisoformat(text).replace(tzinfo=ZONE).timestamp()


class MeasuredServer:
    """One run of a service, which begins at the time ``begin``."""

    def __init__(self, path: Path, begin: str, *apps: str) -> None:
        self.clock = Clock()
        self.traffic = Traffic(self.clock)
        self.memory = Counter[str]()
        self.states: dict[str, Availability | None] = {}
        self.measured: list[str] = []
        self.rename: Rename | None = None
        sources = UsageSources(
            traffic=self.traffic,
            catch_up=lambda: succeed(None),
            read=lambda: self.memory,
            take_cpu_seconds=lambda _: 0.0,
            availability=lambda app: self.states.get(app, "serving"),
            measure_disk=self._measure,
            rename=lambda: self.rename,
        )
        self.recorder = UsageRecorder(
            path,
            self.clock,
            sources,
            maybeDeferred,
            now=lambda: moment(begin) + self.clock.seconds(),
            zone=ZONE,
        )
        self.recorder.converge(apps)

    async def _measure(self, app: str) -> tuple[int, int, int]:
        self.measured.append(app)
        return 100, 20, 3

    def run(self, seconds: int) -> None:
        self.clock.pump([10] * (seconds // 10))
