"""The database engines, and their separate server instances for clones."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Collection, Iterator, Mapping
from functools import cached_property
from pathlib import Path

from twisted.internet.threads import deferToThread

from ood.common.background import wait_shielded
from ood.errors import NotFoundError
from ood.interfaces.data import ICloneEngine, IDatabaseEngine, ISharedEngine, ITrialEngine
from ood.model.document import App
from ood.model.logins import STANDBY_INSTANCE, Login

CLONES = "clones"
"""Follows the engine in the name of an instance, as in ``postgres-clones-15``."""
REMOVED = ".removed"
"""The name of an instance's directory while it is deleted, so that half of it never starts."""
PATRONI_FILE = "patroni.yml"
"""Exists in an instance's directory as long as only Patroni may start it."""

EngineFactories = Mapping[str, Callable[[], IDatabaseEngine]]


def clone_generation(apps: Mapping[str, App], original: str) -> int:
    """Return how many cloning steps separate a clone of ``original`` from production.

    That is 1 for a clone of production, 2 for a clone of such a clone, and so on.
    """
    seen, name = set[str](), original
    while name and name not in seen:
        seen.add(name)
        name = apps.get(name, App()).clone_of or ""
    return len(seen)


class EngineRegistry:
    """Creates database engines on demand, and manages their server instances for clones.

    :param servers: directory of the servers that ood runs itself.
    :param find: returns the engines' factories by name. It imports some MB of code, so it is only
        called if an app has a database, or may get one.
    :param changed: called when the result of :meth:`ports` changes.
    """

    def __init__(
        self, servers: Path, find: Callable[[], EngineFactories], changed: Callable[[], None]
    ) -> None:
        self.servers, self._find, self._changed = servers, find, changed
        self._engines: dict[str, IDatabaseEngine] = {}
        self._instances: dict[str, ICloneEngine] = {}

    @cached_property
    def makers(self) -> EngineFactories:
        return self._find()

    def __iter__(self) -> Iterator[IDatabaseEngine]:
        return iter([*self._engines.values(), *self._instances.values()])

    def named(self, name: str) -> IDatabaseEngine:
        """Return the engine with this name.

        :raises NotFoundError: there is no such engine.
        """
        if name not in self.makers:
            hint = f"there: {', '.join(sorted(self.makers))}"
            if "sqlite" in name.lower():
                hint = "SQLite needs no setup: ood keeps an app's SQLite files with its other data"
            raise NotFoundError(f"there is no database engine {name}", hint)
        if name not in self._engines:
            engine = self._engines[name] = self.makers[name]()
            if ITrialEngine.providedBy(engine):
                ITrialEngine(engine).ports_changed = self._changed
        return self._engines[name]

    def of(self, login: Login) -> IDatabaseEngine:
        """Return the engine or clone instance that serves a database."""
        if login.instance:
            return self.instance(login.engine, login.instance)
        return self.named(login.engine)

    def instance(self, engine: str, name: str) -> ICloneEngine:
        if name not in self._instances:
            self._instances[name] = ISharedEngine(self.named(engine)).instance(self.servers / name)
        return self._instances[name]

    def ports(self, login: Login) -> set[int]:
        """Return the ports that the clients of a local database connect to."""
        engine = ITrialEngine(self._engines.get(login.engine), None)
        return {login.port, *(engine.trial_ports(login) if engine else ())}

    def is_replicated(self, instance: object) -> bool:
        """Whether an instance belongs to a standby, which starts, stops and deletes it."""
        name = str(instance)
        return name.startswith(STANDBY_INSTANCE) and (self.servers / name / PATRONI_FILE).exists()

    def is_shared(self, engine: str) -> bool:
        return engine in self.makers and ISharedEngine.providedBy(self.named(engine))

    def start(self, logins: Collection[Login]) -> None:
        """Start the servers of these databases, and find those that an earlier ood has left."""
        for name in self.makers:
            self.named(name)
            for path in self.servers.glob(f"{name}-{CLONES}*"):
                self.instance(name, path.name)
        for path in self.servers.glob(f"{STANDBY_INSTANCE}*"):
            self.instance("postgres", path.name)
        known = [login for login in logins if login.engine in self.makers]
        for engine in self:
            if own := [login for login in known if self.of(login) is engine]:
                engine.start(own)

    async def prepare(self, engine: str, original: Login | None, generation: int) -> str:
        """Start the instance for a clone's database; return its name.

        Each generation has its own, so a clone of a clone can't reach its original either.
        """
        profile = await ISharedEngine(self.named(engine)).profile(original)
        words = (engine, f"{CLONES}{generation if generation > 1 else ''}", profile.version)
        name = "-".join(filter(None, words))
        await self.instance(engine, name).set_up(profile)
        return name

    async def stop_unused(self, logins: Collection[Login]) -> None:
        """Stop the instances that have none of these databases."""
        for name in self._instances.keys() - {login.instance for login in logins}:
            if not name.startswith(STANDBY_INSTANCE):
                await self._instances[name].end()

    async def remove_instance(self, engine: str, name: str) -> None:
        """Stop an instance, and delete it with all its databases."""
        await self.instance(engine, name).end()
        del self._instances[name]
        await wait_shielded(deferToThread(_remove, self.servers / name))


def _remove(directory: Path) -> None:
    removed = directory.with_name(REMOVED)
    shutil.rmtree(removed, ignore_errors=True)
    if directory.exists():
        shutil.rmtree(directory.rename(removed))
