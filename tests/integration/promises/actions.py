"""What an administrator does, and what each command promises.

An action is a generator. It gives its commands while clients write, and yields. It is then sent
an observation of every site, and judges its own; all other sites must be unchanged.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Generator, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any, TypeVar

from tests.integration.promises.keys import Keys
from tests.integration.promises.model import (
    UNCHANGED,
    BrokenPromiseError,
    Data,
    Entry,
    Observation,
    State,
    Undo,
    describe,
)
from tests.integration.promises.plan import BESIDE
from tests.integration.promises.server import RECOVERY_SECONDS, Server
from tests.integration.promises.shapes import LINKED, plain_dump
from tests.integration.promises.sites import Site
from tests.integration.promises.terminal import Outcome, Terminal
from tests.support.ood import wait_until

Action = Generator[None, Mapping[str, Observation], None]
Backups = dict[str, dict[str, Sequence[State]]]
"""By name of a backup and of a site, what it may hold; oldest first."""
T = TypeVar("T")
RENAMED = "renamed-"
MANUAL_SHARE = 0.35
"""Share of the untroubled updates that have a manual snapshot instead of their own."""
OLD_SETTINGS = re.compile(r"no longer in use: site\.json in \S+ \([^)]*\) - .*--accept-loss (\w+)")
"""The one loss that is accepted: in a directory without git, ood can't know that this is code."""


@dataclass
class World:
    server: Server
    sites: Mapping[str, Site]
    backups: Backups = field(default_factory=dict)
    commands: list[Future[None]] = field(default_factory=list)
    """Those of the present step, one for each move."""

    def is_busy(self) -> bool:
        """Whether the step's first move is still giving its commands."""
        return not self.commands[0].done()

    @cached_property
    def keys(self) -> Keys:
        return Keys(self.server)

    @property
    def place(self) -> str:
        return str(self.server.elsewhere / "backups")

    def backups_of(self, site: str) -> dict[str, Sequence[State]]:
        return {name: sites[site] for name, sites in self.backups.items() if site in sites}


class Actions:
    """The actions of one move.

    :param pick: from 0 to 1; selects among several possibilities.
    :param when: names the step in messages.
    """

    def __init__(
        self, world: World, terminal: Terminal, site: Site, pick: float, when: str
    ) -> None:
        self._world, self._terminal, self._site = world, terminal, site
        self._pick, self._when = pick, when
        self._name, self._history = site.name, site.history
        self._run = terminal.run

    def _choose(self, choices: Sequence[T]) -> T:
        return choices[int(self._pick * len(choices))]

    # -- commands that keep all data

    def _keep(self, *outcomes: Outcome) -> Action:
        seen = (yield)[self._name]
        seen.expect(UNCHANGED)
        for outcome in outcomes:
            self._terminal.require(outcome)

    def restart(self) -> Action:
        yield from self._keep(self._run("restart", self._name))

    def stop_and_start(self) -> Action:
        stopped = self._run("stop", self._name)
        self._assert_gone(stopped)
        yield from self._keep(stopped, self._run("start", self._name))

    def _assert_gone(self, outcome: Outcome) -> None:
        for app in self._site.shape.apps:
            if outcome.ok and self._world.server.ask(self._site.machine, app, "data").status == 200:
                raise BrokenPromiseError(f"{app} still answers after {outcome.command}")

    def clone(self) -> Action:
        """Clone the site, use the clone, also with the original's credentials, and delete it."""
        site, name = self._site, f"clone-{self._name}"
        outcome = self._run("clone", self._name, name, "-s", "basicAuth", "{}")
        seen = (yield)[self._name]
        copied = site.use_clone(name) if outcome.ok and not self._terminal.interrupted else None

        def is_gone() -> bool:
            if outcome.ok or self._terminal.killed:  # it may have been complete by then
                site.machine.run("delete", name, "--purge", "--yes")
            return all(name not in site.machine.run(verb).stdout for verb in ("status", "database"))

        wait_until(is_gone, f"{name} is gone", RECOVERY_SECONDS)
        replace(seen, after=site.read()).expect(UNCHANGED)
        self._terminal.require(outcome)
        if copied is not None:
            state = seen.saved("the original's data in its clone")
            for store in site.shape.excluded_stores:
                state = state.without(store)
            replace(seen, after=copied).expect(state)

    def rename(self) -> Action:
        """The player renames the site back, so later steps test its snapshots and backups."""
        name = RENAMED + self._name
        outcome = self._run("rename", self._name, name)
        is_calm = outcome.ok and not self._terminal.interrupted
        if is_calm and self._world.server.ask_clone(name, self._name, "data").status != 200:
            raise BrokenPromiseError(f"{name} doesn't answer after {outcome.command}")
        yield from self._keep(outcome)

    # -- new and old code

    def _running(self, *versions: int) -> list[State]:
        site = self._site
        return [
            State(f"version {version} with all data", site.shape.code_stores, site.code(version))
            for version in versions
        ]

    def publish(self) -> Action:
        """Copy a new version to the site's own directory."""
        version = self._site.develop(in_place=True)
        outcome = self._run("restart", self._name)
        seen = (yield)[self._name]
        seen.expect(*self._running(version))
        self._terminal.require(outcome)

    def _deploy(self, fault: str = "", *options: str) -> Outcome:
        if not self._site.shape.directory:
            return self._run("update", self._name, *options)
        build = ["--build"] if fault == "build" else []  # such a site is built only on request
        command = ("deploy", self._name, str(self._site.source), *build, *options)
        outcome = self._run(*command)
        asked = OLD_SETTINGS.search(outcome.text)
        return self._run(*command, "--accept-loss", asked[1]) if asked else outcome

    def _update_after_manual_snapshot(self) -> Action:
        version = self._site.develop()
        taken = self._run("snapshots", "take", self._name)
        outcome = self._deploy("", "--no-snapshot")
        seen = (yield)[self._name]
        before = seen.saved(f"the manual snapshot of {self._when}")
        self._history.replaced(before, Undo(taken.undos, [before]) if taken.undos else None)
        self._history.lose_track()
        seen.expect(*self._switched(outcome, version))
        self._terminal.require(taken)
        self._terminal.require(outcome)

    def update(self) -> Action:
        if self._pick < MANUAL_SHARE and not self._terminal.trouble:
            yield from self._update_after_manual_snapshot()
            return
        version = self._site.develop()
        outcome = self._deploy()
        seen = (yield)[self._name]
        before = seen.saved(f"the data from before the update of {self._when}")
        if outcome.ok:
            self._history.updated(before)
        else:
            self._history.failed_update(before, [], damaged=False)
        if self._terminal.trouble not in {"", BESIDE}:
            self._history.replaced(seen.saved_late(before.label), None)
        seen.expect(*self._switched(outcome, version))
        self._terminal.require(outcome)

    def _allowed(self, outcome: Outcome, wanted: Sequence[State]) -> Sequence[State]:
        """Return the states that a command may leave: a failure changes all or nothing."""
        if outcome.ok:
            return wanted
        return [UNCHANGED, *wanted] if self._terminal.interrupted else [UNCHANGED]

    def _switched(self, outcome: Outcome, *versions: int) -> Sequence[State]:
        """Return the states after a switch of releases; a kill can come between a site's apps."""
        wanted = self._running(*versions)
        if not outcome.ok and self._terminal.killed:
            wanted += [state.only([store]) for state in wanted for store in state.stores]
        return self._allowed(outcome, wanted)

    def break_build(self) -> Action:
        yield from self._fail_update("build")

    def break_start(self) -> Action:
        yield from self._fail_update("start")

    def break_page(self) -> Action:
        yield from self._fail_update("page")

    def break_migration(self) -> Action:
        yield from self._fail_update("migration")

    def _fail_update(self, fault: str) -> Action:
        self._site.develop(fault)
        outcome = self._deploy(fault)
        seen = (yield)[self._name]
        before = seen.saved(f"the data from before the failed update of {self._when}")
        damaging = fault == "migration"
        if self._terminal.trouble:
            self._history.replaced(seen.saved_late(before.label), None)
        self._history.failed_update(before, outcome.undos[:1], damaged=damaging)
        if outcome.ok:
            raise BrokenPromiseError(f"{outcome.command} succeeded although its {fault} fails")
        (seen.ignoring_damage(self._database_store) if damaging else seen).expect(UNCHANGED)
        if seen.dropped and not outcome.undos and not self._terminal.interrupted:
            raise BrokenPromiseError(f"no way back is printed for {describe(seen.dropped)}")

    def rollback(self) -> Action:
        outcome = self._run("rollback", self._name)
        seen = (yield)[self._name]
        self._history.lose_track()
        seen.expect(*self._switched(outcome, *self._site.versions))

    # -- changes while nobody looks

    def _problems(self, word: str) -> list[Any]:
        return [each for each in self._terminal.problems(self._name) if word in each["cause"]]

    def _serves(self, wanted: Data) -> bool:
        try:
            return wanted <= self._site.read()
        except BrokenPromiseError:
            return False

    def _schedule_until(self, happened: Callable[[], object], what: str) -> None:
        config = ("config", "-a", self._name)
        self._terminal.require(self._run(*config, "-s", "updateSchedule", "* * * * *"))
        wait_until(happened, what, RECOVERY_SECONDS)
        self._terminal.require(self._run(*config, "--unset", "updateSchedule"))

    def _schedule_failure(self, fault: str) -> None:
        self._site.develop(fault)
        self._schedule_until(lambda: self._problems("update"), "the failed update is a problem")

    def _after_schedule(self, *wanted: State) -> Action:
        seen = (yield)[self._name]
        self._history.replaced(seen.saved(f"the data from before {self._when}"), None)
        self._history.lose_track()
        seen.expect(*wanted)

    def scheduled_update(self) -> Action:
        version = self._site.develop()
        self._schedule_until(lambda: self._serves(self._site.code(version)), "it is updated")
        wait_until(lambda: self._terminal.is_current(self._name), "it is over", RECOVERY_SECONDS)
        yield from self._after_schedule(*self._running(version))

    def scheduled_failure(self) -> Action:
        self._schedule_failure(self._choose(("start", "page", "build")))
        yield from self._after_schedule(UNCHANGED)

    def bad_setting(self) -> Action:
        """Mistype a variable, which a restart, a schedule or nothing tries before a reboot."""
        variable = "VENDOR_ADDRESS"
        self._terminal.require(self._run("env", self._name, f"{variable}=vendor.example"))
        trial = self._choose(("", "restart", "schedule"))
        if trial == "schedule" and self._site.shape.from_git:
            self._schedule_failure("")
        elif trial and self._run("restart", self._name).ok:
            raise BrokenPromiseError("a restart succeeded with a variable that fails the start")
        self._world.server.reboot()
        wait_until(lambda: self._serves(frozenset()), "it serves after a reboot", RECOVERY_SECONDS)
        wait_until(lambda: self._problems(variable), "a problem names it", RECOVERY_SECONDS)
        for command in self._problems(variable)[0]["remedies"][0]["command"].split(" && "):
            self._terminal.require(self._run(*shlex.split(command)[1:]))
        wait_until(lambda: not self._problems(variable), "the problem ends", RECOVERY_SECONDS)
        yield from self._after_schedule(UNCHANGED)

    # -- commands that replace data

    def _replace(self, outcome: Outcome, wanted: Sequence[State], *, required: bool) -> Action:
        """Judge a command that was to bring the site into one of the ``wanted`` states.

        :param required: whether ood has no reason to refuse it.
        """
        if outcome.ok and not self._terminal.trouble:
            self._terminal.assert_answers(self._site, outcome)
        seen = (yield)[self._name]
        before = seen.replaced(f"the data that {self._when} replaced")
        commands = outcome.undos
        if seen.dropped and not outcome.ok and not commands and self._terminal.interrupted:
            newest = self._terminal.copies(self._name)[:1]  # the command couldn't print it
            commands = [["rollback", self._name, "--snapshot", name, "--yes"] for name in newest]
        undo = None
        wanted = [state.only(state.stores - self._site.shape.excluded_stores) for state in wanted]
        try:
            reached = seen.expect(*self._allowed(outcome, [*self._variants(wanted)]))
            scopes = {seen.stores, *(state.stores for state in reached if state.stores)}
            if commands and not self._terminal.repeated:
                undo = Undo(commands, [before.only(stores) for stores in scopes])
        finally:
            self._history.replaced(before, undo)
            if self._terminal.repeated or len(commands) > 1:
                self._history.replaced(seen.saved_late(before.label), None)
        if seen.dropped and not commands:
            raise BrokenPromiseError(f"no undo is printed for {describe(seen.dropped)}")
        if required and not self._site.shape.nested:
            self._terminal.require(outcome)

    def _variants(self, states: Sequence[State]) -> list[State]:
        """Allow that files behind a symlink stay as they are."""
        linked = f"{self._name}:{LINKED}"
        without = [
            state.only(state.stores - {linked}) for state in states if linked in state.stores
        ]
        return [*states, *without]

    def rollback_data(self) -> Action:
        exact = self._history.before_update
        wanted = exact or [*self._history.earlier, *self._partly(self._history.earlier)]
        outcome = self._run("rollback", self._name, "--data", "--yes")
        yield from self._replace(outcome, wanted or [UNCHANGED], required=bool(exact))

    def _partly(self, states: Sequence[State]) -> list[State]:
        """Return ``states`` for only the site's first app, without its part."""
        own = {store for store in self._site.shape.all_stores if store.startswith(f"{self._name}:")}
        return [state.only(own) for state in states] if self._site.shape.part else []

    def undo(self) -> Action:
        yield from self._undo(self._history.undos[-1:])

    def undo_older(self) -> Action:
        yield from self._undo(self._history.undos)

    def _undo(self, undos: Sequence[Undo]) -> Action:
        if not undos:
            yield from self._keep()
            return
        undo = self._choose(undos)
        required = self._history.must_work(undo)
        outcomes = [self._run(*command) for command in undo.commands]
        text = " ".join(outcome.text for outcome in outcomes)
        outcome = Outcome(outcomes[0].command, all(outcome.ok for outcome in outcomes), text)
        yield from self._replace(outcome, undo.states, required=required)
        *_, option, name, _ = undo.commands[0]
        by_name = option != "--snapshot" or name in text or self._site.shape.nested
        if not outcome.ok and not self._terminal.trouble and not by_name:
            raise BrokenPromiseError(f"{outcome.command} is refused without naming its copy")

    # -- dumps

    @property
    def _database(self) -> tuple[str, str]:
        assert self._site.shape.database
        return self._site.shape.database

    @property
    def _database_store(self) -> str:
        return ":".join(self._database)

    def _new_file(self) -> Path:
        return self._world.server.elsewhere / f"{self._name}-{self._when.replace(' ', '-')}.dump"

    def _database_command(self, verb: str, file: Path, *options: str) -> Outcome:
        app, engine = self._database
        return self._run("database", verb, app, str(file), "--engine", engine, *options)

    def dump(self) -> Action:
        file = self._new_file()
        outcome = self._database_command("dump", file)
        seen = (yield)[self._name]
        if outcome.ok:
            state = seen.saved(f"the dump of {self._when}").only([self._database_store])
            self._site.dumps.append((file, state))
        seen.expect(UNCHANGED)
        self._terminal.require(outcome)

    def load(self) -> Action:
        if not self._site.dumps:
            yield from self.dump()
            return
        file, state = self._choose(self._site.dumps)
        outcome = self._database_command("load", file, "--yes")
        yield from self._replace(outcome, [state], required=True)

    def load_sql(self) -> Action:
        """Load SQL from another machine, with every other one of the site's rows."""
        store, file = self._database_store, self._new_file()
        numbers = sorted(entry.number for entry in self._site.data if entry.store == store)[1::2]
        file.write_bytes(plain_dump(self._database[1], numbers).encode())
        rows = frozenset(Entry(store, number) for number in numbers)
        outcome = self._database_command("load", file, "--yes")
        state = State("the rows of the SQL file", frozenset([store]), rows)
        yield from self._replace(outcome, [state], required=True)

    def load_empty(self) -> Action:
        yield from self._refuse(self._choose([b"", b"\n", b"-- nothing\n"]))

    def load_broken(self) -> Action:
        contents = [b"DROP TABLE IF EXISTS writes;\nCREATE TABLE other (n int);\nNOT SQL;\n"]
        for file, _ in self._site.dumps[-1:]:
            whole = file.read_bytes()
            contents.append(whole[: len(whole) * 2 // 3])
        yield from self._refuse(self._choose(contents))

    def _refuse(self, content: bytes) -> Action:
        file = self._new_file()
        file.write_bytes(content)
        outcome = self._database_command("load", file, "--yes")
        seen = (yield)[self._name]
        self._history.replaced(seen.saved(f"the data of {self._when}"), None)
        if outcome.ok:
            raise BrokenPromiseError(f"a file that is no whole dump is loaded: {content[:30]!r}")
        seen.expect(UNCHANGED)

    # -- backups

    def _back_up(self) -> Outcome:
        return self._run("backup", *(() if self._world.backups else ("--to", self._world.place)))

    def backup(self) -> Action:
        yield from self._save(list(self._world.sites))

    def _save(self, sites: Sequence[str]) -> Action:
        """Make a backup, which has to contain ``sites``."""
        backups, terminal = self._world.backups, self._terminal
        known = {name for site in sites for name in self._world.backups_of(site)}
        known |= terminal.backups().keys() if terminal.interrupted else set()
        outcome = self._back_up()
        seen = yield
        label = f"the backup of {self._when}"
        newest = next(iter(terminal.backups()), None)
        if newest and newest not in known and outcome.ok:
            for site in sites:
                states = [seen[site].saved(label), seen[site].saved_late(label)]
                backups.setdefault(newest, {})[site] = states
        elif outcome.ok:
            raise BrokenPromiseError("the backup succeeded, but no new one is listed")
        terminal.require(outcome)

    def check_backup(self) -> Action:
        outcome = self._run("backup", "check")
        yield
        self._terminal.require(outcome)

    def _own_backups(self) -> Mapping[str, set[str]]:
        """Return the backups among which a restore of the site chooses."""
        return self._terminal.backups()

    def _newest(self) -> tuple[Sequence[str], Sequence[State]]:
        """Return the options that select the newest backup of known content, and that content."""
        *_, (name, states) = self._world.backups_of(self._name).items()
        listed = [key for key, sites in self._own_backups().items() if self._name in sites]
        # ood also makes backups of its own, and a command beside this one may.
        is_newest = listed[:1] == [name] and self._terminal.trouble != BESIDE
        options = () if is_newest else ("--at", name)
        return options, states

    def _restore(self, options: Sequence[str], states: Sequence[State]) -> Action:
        outcome = self._run("restore", self._name, *options, "--yes")
        yield from self._replace(outcome, [*states, *self._partly(states)], required=True)

    def restore(self) -> Action:
        yield from self._restore(*self._newest())

    def restore_older(self) -> Action:
        name, states = self._choose(list(self._world.backups_of(self._name).items()))
        yield from self._restore(("--at", name), states)

    def _run_where_it_was(self, *arguments: str) -> Outcome:
        """Give a command for a deleted site."""
        return self._run(*arguments)

    def _delete_and_restore(self, *options: str) -> tuple[Outcome, Sequence[State]]:
        at, states = self._newest()
        deleted = self._run("delete", self._name, *options, "--yes")
        self._terminal.require(deleted)
        self._assert_gone(deleted)
        restore = ("restore", *self._site.shape.apps, *at, "--yes")
        restored = self._run_where_it_was(*restore)
        if not restored.ok and self._site.shape.nested:
            self._site.register()
            return restored, [UNCHANGED]
        if not restored.ok and self._site.shape.directory and "--overwrite" in restored.text:
            # The files there are the site's own.
            restored = self._run_where_it_was(*restore, "--overwrite")
        return restored, states

    def delete_and_restore(self) -> Action:
        """Deleting keeps the site's data, so the restore replaces data like any other."""
        yield from self._replace(*self._delete_and_restore(), required=True)

    def purge_and_restore(self) -> Action:
        outcome, states = self._delete_and_restore("--purge")
        self._history.copies_are_gone()
        seen = (yield)[self._name]
        self._history.replaced(seen.replaced(f"the data that {self._when} replaced"), None)
        for store in self._site.shape.excluded_stores:  # they stay only in its own directory
            if self._site.shape.directory:
                states = [state.only(state.stores - {store}) for state in states]
            else:
                states = [state.without(store) for state in states]
        seen.expect(*self._variants(states))
        if not self._site.shape.nested:
            self._terminal.require(outcome)

    def new_machine(self) -> Action:
        """Make a backup, lose the machine, and restore everything on a new one."""
        world, server = self._world, self._world.server
        saved = self._back_up()
        self._terminal.require(saved)
        key = server.elsewhere / "recovery-key"
        key.write_text(server.machine.ood("backup", "key"))
        server.install()
        world.backups.clear()
        restored = self._run("restore", "--from", world.place, "--key-file", str(key), "--yes")
        self._terminal.require(restored)
        for site in world.sites.values():
            site.history.copies_are_gone()
            self._terminal.assert_answers(site, restored)
        seen = yield
        for site in world.sites.values():
            state = seen[site.name].saved("everything that the backup saved")
            for store in site.shape.excluded_stores:
                state = state.without(store)
            if LINKED in site.shape.stores:
                site.make_link_target()
                named = LINKED in saved.text or str(site.link_target) in saved.text
                if named and "Everything is saved" not in saved.text:
                    state = state.without(f"{site.name}:{LINKED}")
            seen[site.name].expect(state)
