"""A site on the server, as its developer and its clients see it."""

from __future__ import annotations

import itertools
import json
import shutil
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from http import HTTPStatus
from pathlib import Path

from tests.integration.promises import shapes
from tests.integration.promises.model import BrokenPromiseError, Data, Entry, History, State
from tests.integration.promises.server import Server
from tests.integration.promises.shapes import CODE, ENGINES, LINKED, Shape
from tests.support.http import Answer
from tests.support.machines import Machine

SOURCE = Path(__file__).parent / "site"
PSQL = max(Path("/usr/lib/postgresql").glob("*/bin/psql"), default="psql")
"""The client itself: Debian's wrapper takes longer to start than a write does."""
OWNER = "www-data"
"""Owner of the sites that run in a directory of their own."""
OFFICE = "192.0.2.0/24"
"""Only its visitors may see each site's page ``staff``; the clients are strangers."""
STAFF_PAGE = "for staff only"
MAIL_PASSWORD = "mail-password-of-"
"""Followed by the app's name."""
FIRST_PAUSE_SECONDS, PAUSE_GROWTH = 0.05, 1.08
"""Clients slow down during a step, so that a slow machine gets few more writes than a fast one."""


class Site:
    """One site with all its apps.

    :ivar machine: the machine that has its data.
    :ivar data: what it held after the last step.
    :ivar dumps: dumps of its database, with their content.
    :ivar versions: the versions of its code that work.
    :ivar has_leaked: whether a stranger has got the page for staff during a step.
    """

    def __init__(self, server: Server, shape: Shape, machine: Machine) -> None:
        self.shape, self.name, self.machine = shape, shape.name, machine
        self.data: Data = frozenset()
        self.history = History()
        self.dumps: list[tuple[Path, State]] = []
        self.versions: list[int] = []
        self.has_leaked = self._may_leak = False
        self.source = server.elsewhere / "sources" / shape.name
        self.directory = server.disk / "www" / shape.directory
        self.link_target = server.disk / "pictures" / shape.name
        self._server = server
        self._acknowledged: set[int] = set()
        self._written: set[Entry] = set()
        self._numbers = itertools.count(1)
        self._places = itertools.cycle(list(shape.places()))

    # -- the developer

    def develop(self, fault: str = "", *, in_place: bool = False) -> int:
        """Write a new version into the source, or ``in_place`` into ``cwd``; return its number.

        :param fault: the stage at which the site's last app fails: build, migration, start or page.
        """
        version = next(self._numbers)
        if not fault:
            self.versions.append(version)
        target = self.machine.reach(self.directory) if in_place else self.source
        target.mkdir(parents=True, exist_ok=True)
        (target / "package.json").unlink(missing_ok=True)
        for name, content in self._files(version, fault).items():
            (target / name).parent.mkdir(exist_ok=True)
            (target / name).write_text(content)
        if in_place:
            self._give_to_owner()
        elif self.shape.from_git:
            git = ("git", "-C", str(target), "-c", "user.name=Dev", "-c", "user.email=d@example")
            for command in (("init",), ("add", "."), ("commit", "-m", f"Version {version}")):
                self.machine.shell(*git, *command)
        return version

    def _give_to_owner(self) -> None:
        self.machine.shell("chown", "-R", f"{OWNER}:", str(self.directory))

    def _files(self, version: int, fault: str) -> dict[str, str]:
        if self.shape.static:
            data = json.dumps({"version": version, "stores": {}})
            return {"index.html": "up", f"{self.name}/data": data, f"{self.name}/staff": STAFF_PAGE}
        apps = {app: {"stores": stores} for app, stores in self.shape.apps.items()}
        damages = self.shape.database[1] if self.shape.database else None
        apps[list(apps)[-1]] |= {"fault": fault, "damages": damages}
        settings = {"version": version, "apps": apps, "schemas": shapes.SCHEMAS, "psql": str(PSQL)}
        files = {path.name: path.read_text() for path in SOURCE.iterdir()}
        if not self.shape.built and fault != "build":
            del files["package.json"]
        return files | {"site.json": json.dumps(settings | dict(self._server.site_settings))}

    def code(self, *versions: int) -> Data:
        stores = self.shape.code_stores
        return frozenset(Entry(store, version) for store in stores for version in versions)

    def add(self) -> None:
        """Add the site to ood, start it, and give each of its stores a first write."""
        shape = self.shape
        self._create_files()
        self.register()
        self.create_tables()
        ask = partial(self._server.ask, self.machine)
        for app, store in shape.places():
            number = next(self._numbers)
            assert self._write(ask, app, store, number), f"{app} can't write to {store}"
        if shape.large and shape.database:
            assert self._write(ask, *shape.database, 0), f"{self.name} can't write a large value"
        self.data = self.read()

    def _create_files(self) -> None:
        self.develop(in_place=bool(self.shape.directory))
        if LINKED in self.shape.stores:
            self.make_link_target()
            self.machine.reach(self.directory / LINKED).symlink_to(self.link_target)

    def register(self) -> None:
        """Add and start the apps, whose files exist."""
        shape, ood = self.shape, partial(self._server.ood, self.machine)
        for app, stores in shape.apps.items():
            if shape.static:
                ood("init", app, "--static", str(self.directory))
                continue
            source = self.source.as_uri() if shape.from_git else str(self.source)
            origin = ("--cwd", str(self.directory)) if shape.directory else (source,)
            engines = [store for store in stores if store in ENGINES]
            databases = ("--database", ",".join(engines) or "none")
            ood("init", app, *origin, "--env", f"SITE_APP={app}", *databases)
            settings = dict(shape.settings)
            settings |= {f"env.SITE_{engine.upper()}": f"{{{engine}.url}}" for engine in engines}
            if shape.excluded:
                settings["backupExclude"] = ",".join(shape.excluded)
            if not shape.confined:
                settings["confine"] = "false"
            if shape.directory and shape.deployed:  # there, ood can't tell data from code
                paths = ("data" if store == "sqlite" else store for store in stores)
                settings["shared"] = ",".join(paths)
            if app != self.name:
                settings["partOf"] = self.name
            options = [word for setting in settings.items() for word in ("-s", *setting)]
            if options := [*options, *self._server.placement(app, self.machine)]:
                ood("config", "-a", app, *options)
        ood("config", "-a", self.name, "-s", f"rules./{self.name}/staff", f"allow={OFFICE}")
        ood("start", self.name)

    def make_link_target(self) -> None:
        target = self.machine.reach(self.link_target)
        target.mkdir(parents=True, exist_ok=True)
        shutil.chown(target, OWNER, OWNER)

    def create_tables(self) -> None:
        for app in () if self.shape.static else self.shape.apps:
            answer = self._server.ask(self.machine, app, "setup", b"")
            assert answer.status == HTTPStatus.OK, f"{app} can't create its tables: {answer}"

    # -- the clients

    def read(self, through: Machine | None = None) -> Data:
        """Return the versions that the site runs, and the acknowledged writes that it has.

        :param through: the machine at which the visitor arrives; by default the site's own.
        :raises BrokenPromiseError: it doesn't answer.
        """
        return self._read(partial(self._server.ask, through or self.machine))

    def leaks(self) -> list[str]:
        """Describe how a stranger wasn't refused, during the last step or now."""
        has_leaked, self.has_leaked = self.has_leaked, False
        status = self._server.ask(self.machine, self.name, "staff").status
        found = [f"a stranger got the staff page of {self.name}"] * has_leaked
        if status != HTTPStatus.FORBIDDEN:
            found.append(f"a stranger gets {status} for the staff page of {self.name}")
        return found

    @contextmanager
    def opened(self) -> Iterator[None]:
        """Allow that strangers get the page for staff during a block, which asks for that."""
        self._may_leak = True
        try:
            yield
        finally:
            self._may_leak = False

    def _trespass(self) -> None:
        was_allowed = self._may_leak
        answer = self._server.visit(self.name, "staff", None)
        if answer.body == STAFF_PAGE.encode() and not (was_allowed or self._may_leak):
            self.has_leaked = True

    def use_clone(self, clone: str) -> Data:
        """Return a clone's data; then write to it, which must never show in the site's."""

        def ask(app: str, path: str, body: bytes | None = None) -> Answer:
            return self._server.ask_clone(clone + app.removeprefix(self.name), app, path, body)

        data = self._read(ask)
        if MAIL_PASSWORD.encode() in ask(self.name, "credentials").body:
            raise BrokenPromiseError(f"the clone of {self.name} has a mail login")
        for app, store in self.shape.places():
            if not self._write(ask, app, store, next(self._numbers)):
                raise BrokenPromiseError(f"the clone of {app} can't write to {store}")
        self._assert_isolated(ask)
        return data

    def _assert_isolated(self, ask_clone: Callable[[str, str, bytes], Answer]) -> None:
        """Give a clone the original's credentials, with which only the original may get in."""
        ask = partial(self._server.ask, self.machine)
        for app, engine in (place for place in self.shape.places() if place[1] in ENGINES):
            path, credentials = f"read-with?store={engine}", ask(app, "credentials").body
            assert ask(app, path, credentials).status == HTTPStatus.OK, f"{app} can't use its own"
            if ask_clone(app, path, credentials).status == HTTPStatus.OK:
                raise BrokenPromiseError(f"the clone of {app} reaches its original's {engine}")

    def _read(self, ask: Callable[[str, str], Answer]) -> Data:
        entries = set()
        for app in self.shape.apps:
            answer = ask(app, "data")
            if answer.status != HTTPStatus.OK:
                raise BrokenPromiseError(f"{app} answers {answer.status}: {answer.body[:200]!r}")
            found = answer.json()
            entries.add(Entry(f"{app}:{CODE}", found["version"]))
            for store, values in found["stores"].items():
                for number in self._acknowledged.intersection(map(int, values)):
                    intact = values[str(number)] == shapes.digest(number)
                    entries.add(Entry(f"{app}:{store}", number, intact))
        return frozenset(entries)

    def _write(
        self, send: Callable[[str, str, bytes], Answer], app: str, store: str, number: int
    ) -> bool:
        query = f"write?store={store}&number={number}&times={shapes.repetitions(number)}"
        answer = send(app, query, shapes.text(number).encode())
        if acknowledged := (answer.status, answer.body) == (HTTPStatus.OK, b"written"):
            self._acknowledged.add(number)
        return acknowledged

    def upload(self, send: Callable[[str, bytes], bool]) -> bool:
        """Upload a file to each of its directories during a step; return whether any arrived."""
        accepted = False
        for store in self.shape.upload_stores:
            number = next(self._numbers)
            if send(f"{store}/{number}.txt", shapes.text(number).encode()):
                self._acknowledged.add(number)
                self._written.add(Entry(f"{self.name}:{store}", number))
                accepted = True
        return accepted

    @contextmanager
    def visited(self) -> Iterator[set[Entry]]:
        """Have a client write during the block; afterwards the set has the acknowledged writes."""
        written = self._written = set()
        over = threading.Event()

        def visit() -> None:
            pause = FIRST_PAUSE_SECONDS
            for app, store in self._places:
                number = next(self._numbers)
                if self._write(self._server.visit, app, store, number):
                    written.add(Entry(f"{app}:{store}", number))
                self._trespass()
                pause *= PAUSE_GROWTH
                if over.wait(pause):
                    return

        client = threading.Thread(target=visit)
        client.start()
        try:
            yield written
        finally:
            over.set()
            client.join()
