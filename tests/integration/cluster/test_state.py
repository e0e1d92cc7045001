"""Linearizability of configuration changes while machines die and restart.

Each change writes a unique value and records the value it replaced, so the changes that took effect
form a chain. Every acknowledged change must be in the chain, no refused change may be, and each
must come after all changes that ended before it began.
"""

import os
import random
import signal
from dataclasses import dataclass, field
from pathlib import Path

from twisted.internet.defer import maybeDeferred
from twisted.internet.task import deferLater
from twisted.trial.unittest import TestCase

from ood.cluster.store.document import ClusterStore
from ood.errors import UnavailableError
from ood.store.config_file import FileStore
from tests.store.conformance import unchanged, with_email
from tests.support.etcd import MISSING, Etcds, clock, patiently, run, until

MACHINES = ("one", "two", "three")
SEED = int(os.environ.get("OOD_TEST_SEED", "27"))


@dataclass
class Change:
    """An attempted change.

    :ivar before: the value it replaced, as of its last attempt.
    :ivar done: whether it was acknowledged; None if the outcome is unknown.
    """

    value: str
    began: float
    ended: float = 0.0
    before: str | None = None
    done: bool | None = None


@dataclass
class History:
    """The changes attempted, and the values that each machine observed."""

    changes: dict[str, Change] = field(default_factory=dict)
    told: dict[str, list[str | None]] = field(default_factory=dict)

    async def change(self, store, value):
        change = self.changes[value] = Change(value, clock.seconds())

        def swap(document):
            change.before = document.settings.acme_email
            return with_email(value)(document)

        try:
            await store.update(swap)
            change.done = True
        except UnavailableError as error:
            change.done = None if "may still take effect" in error.message else False
        change.ended = clock.seconds()

    def chain(self, last):
        """Return the changes that took effect, in order."""
        found = []
        while last is not None:
            found.append(self.changes[last])
            last = found[-1].before
            assert len(found) <= len(self.changes), "the changes go in a circle"
        return found[::-1]

    def check(self, last):
        chain = self.chain(last)
        order = {change.value: place for place, change in enumerate(chain)}
        for change in self.changes.values():
            if change.done is not None:
                assert change.done == (change.value in order), f"wrong of {change}"
        begun = 0.0
        for change in chain:
            assert change.ended > begun, f"{change} came after one that began later"
            begun = max(begun, change.began)
        for machine, told in self.told.items():
            places = [order[value] for value in told if value is not None]
            assert places == sorted(places), f"{machine} went back: {told}"


class Linearizability(TestCase):
    skip = MISSING or None
    timeout = 400
    fault_seconds = 12

    async def setUp(self):
        self.random = random.Random(SEED)
        self.etcds = await Etcds.start(Path(self.mktemp()).absolute(), *MACHINES)
        self.addCleanup(lambda: run(self.etcds.close()))
        self.history = History()
        self.stores = {name: self.open(name) for name in MACHINES}

    def open(self, name):
        home = self.etcds.directory / f"home-{name}"
        home.mkdir(exist_ok=True)
        others = [other for other in MACHINES if other != name]
        values = self.etcds.values(name, name, *others)
        store = ClusterStore(FileStore(home, maybeDeferred), values, home, maybeDeferred)
        told = self.history.told.setdefault(name, [])
        store.subscribe(lambda document: told.append(document.settings.acme_email))
        return store

    async def change_all_the_time(self, name, end):
        count = 0
        while clock.seconds() < end:
            count += 1
            await self.history.change(self.stores[name], f"{name}{count}@a.example")
            await deferLater(clock, self.random.random() * 0.05)
            if self.random.random() < 0.02:
                await self.etcds.stop_values(name)
                self.stores[name] = self.open(name)

    async def disturb(self, end):
        """Kill and pause members, sometimes enough of them to lose the majority."""
        while clock.seconds() < end:
            await deferLater(clock, self.random.random() * 2)
            hit = self.random.sample(MACHINES, self.random.choice((1, 1, 1, 2, 3)))
            if self.random.random() < 0.4:
                self.send(hit, signal.SIGKILL)
                continue
            self.send(hit, signal.SIGSTOP)
            await deferLater(clock, self.random.random() * 6)
            self.send(hit, signal.SIGCONT)

    def send(self, names, number):
        for name in names:
            try:
                os.kill(self.etcds.members[name].pid, number)
            except ProcessLookupError:
                continue  # it is being restarted

    async def test_concurrent_changes_are_linearizable(self):
        """No acknowledged change is lost, no refused one applied, and all agree on the order."""
        for store in self.stores.values():
            await patiently(lambda: store.update(unchanged))  # noqa: B023 - in this round
        end = clock.seconds() + self.fault_seconds
        disturbing = run(self.disturb(end))
        changing = [run(self.change_all_the_time(name, end)) for name in MACHINES]
        for one in (disturbing, *changing):
            await one
        for store in self.stores.values():
            await patiently(lambda: store.update(unchanged))  # noqa: B023 - in this round
        emails = {}

        def agree():
            emails.update(
                {name: one.document.settings.acme_email for name, one in self.stores.items()}
            )
            return len({*emails.values()}) == 1

        await until(agree)
        value = emails["one"]
        try:
            self.history.check(value)
        except AssertionError as error:
            self.fail(f"seed {SEED}: {error}")
        self.assertTrue(any(change.done for change in self.history.changes.values()))


class LongLinearizability(Linearizability):
    fault_seconds = 120
