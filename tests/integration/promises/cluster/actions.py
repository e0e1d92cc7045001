"""What an administrator does in a cluster, besides the actions on a single machine."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http import HTTPStatus

from ood.cli.session import DEGRADED
from tests.integration.promises.actions import Action, Actions, World
from tests.integration.promises.cluster import job
from tests.integration.promises.cluster.servers import Cluster
from tests.integration.promises.cluster.terminal import ClusterTerminal, made_by
from tests.integration.promises.model import UNCHANGED, BrokenPromiseError
from tests.integration.promises.plan import ABSENT, CUT
from tests.integration.promises.server import RECOVERY_SECONDS
from tests.integration.promises.sites import Site
from tests.integration.promises.terminal import Outcome
from tests.support.machines import Machine
from tests.support.ood import wait_until
from tests.support.vrrp import ADDRESS, has_address

LOCKED = "already being deployed"
"""How ood refuses a command for a site that another one is changing."""


class ClusterActions(Actions):
    """The actions of one move; see :class:`Actions`."""

    def __init__(
        self,
        world: World,
        terminal: ClusterTerminal,
        site: Site,
        pick: float,
        when: str,
        *,
        ticking: job.Job,
    ) -> None:
        super().__init__(world, terminal, site, pick, when)
        assert isinstance(world.server, Cluster)
        self._cluster, self._job, self._at = world.server, ticking, terminal.at

    def _other_than(self, machine: Machine) -> Machine:
        return self._choose([other for other in self._cluster.present if other is not machine])

    def _sites_of(self, machine: Machine) -> list[Site]:
        return [site for site in self._world.sites.values() if site.machine is machine]

    def _must(self, *arguments: str, machine: Machine | None = None) -> Outcome:
        """Give a command without which the seed can't go on."""
        outcome = self._at(machine).run(*arguments)
        assert outcome.ok, f"{outcome.command} failed for no reason"
        return outcome

    def _serving(self, machines: Iterable[Machine], sites: Sequence[Site]) -> bool:
        return any(
            self._cluster.ask(machine, app, "data").status == HTTPStatus.OK
            for machine in machines
            for site in sites
            for app in site.shape.apps
        )

    def _assert_gone(self, outcome: Outcome) -> None:
        members = self._cluster.members
        reached = [
            machine for machine in members if f"effect on {machine.name}" not in outcome.text
        ]
        if outcome.ok and self._serving(reached, [self._site]):
            raise BrokenPromiseError(f"{self._name} still answers after {outcome.command}")

    # -- backups, which each machine makes of its own sites

    def _on_each(self, act: Callable[[ClusterActions], Action]) -> Action:
        """Carry out an action on each machine that is present, one after the other."""
        actions = [act(self._on(machine)) for machine in self._cluster.present]
        for action in actions:
            next(action)
        seen = yield
        for action in actions:
            with suppress(StopIteration):
                action.send(seen)

    def _on(self, machine: Machine) -> ClusterActions:
        terminal = self._at(machine)
        return ClusterActions(
            self._world, terminal, self._site, self._pick, self._when, ticking=self._job
        )

    def backup(self) -> Action:
        yield from self._on_each(ClusterActions._save_own_sites)

    def check_backup(self) -> Action:
        yield from self._on_each(ClusterActions._check_own_sites)

    def _save_own_sites(self) -> Action:
        yield from self._save([site.name for site in self._sites_of(self._desk)])

    def _check_own_sites(self) -> Action:
        if self._sites_of(self._desk):
            yield from super().check_backup()
        else:
            yield

    @property
    def _desk(self) -> Machine:
        assert isinstance(self._terminal, ClusterTerminal)
        assert self._terminal.fixed
        return self._terminal.fixed

    def _back_up(self) -> Outcome:
        """Make a backup; all machines use the location and the key of the first one."""
        cluster, key = self._cluster, self._cluster.elsewhere / "recovery-key"
        if self._desk in cluster.with_backups:
            return self._run("backup")
        with_key = ("--key-file", str(key)) if key.exists() else ()
        outcome = self._run("backup", "--to", self._world.place, *with_key)
        if outcome.ok:
            cluster.with_backups.add(self._desk)
            if not with_key:
                key.write_text(cluster.ood(self._desk, "backup", "key"))
        return outcome

    def _own_backups(self) -> Mapping[str, set[str]]:
        return self._at(self._site.machine).backups()

    def _run_where_it_was(self, *arguments: str) -> Outcome:
        """A deleted site has no machine; any other would ask whose backups to use."""
        return self._at(self._site.machine).run(*arguments)

    def _restore_on(self, heir: Machine, former: Machine, sites: Sequence[Site]) -> None:
        """Restore sites from the newest backup of the machine that had them."""
        listed = json.loads(self._cluster.ood(heir, "--json", "backup", "list"))["backups"]
        label = next(backup["machine"] for backup in listed if made_by(backup, former))
        apps = [app for site in sites for app in site.shape.apps]
        restore = ("restore", *apps, "--machine", label, "--yes")
        restored = self._at(heir).run(*restore)
        if not restored.ok and "--overwrite" in restored.text:  # the sites have been there before
            restored = self._at(heir).run(*restore, "--overwrite")
        assert restored.ok, f"{restored.command} failed for no reason"
        for site in sites:
            self._moved(site, heir)
            if site.shape.spread:
                self._must("config", "-a", site.name, *self._cluster.placement(site.name, heir))

    # -- machines that are away

    def stop_without_a_machine(self) -> Action:
        """Stop a site while one of its machines is off; it must not run there afterwards."""
        cluster, terminal = self._cluster, self._at(None, ABSENT)
        cluster.power_off(self._choose(cluster.members))
        cluster.wait_for_agreement()
        stopped = terminal.run("stop", self._name)
        cluster.recover()
        if stopped.ok:
            wait_until(lambda: not self._serving(cluster.members, [self._site]), "it has stopped")
        self._must("start", self._name)
        yield from self._keep()
        terminal.require(stopped)

    def cut_migration(self) -> Action:
        """Cut off the machine on which a migration runs, and update on another one."""
        cluster, terminal = self._cluster, self._at(None, CUT)
        versions = [self._site.develop()]
        outcomes: list[Outcome] = []
        with ThreadPoolExecutor() as threads, cluster.registry.holding(self._name) as hold:
            first = threads.submit(terminal.run, "update", self._name)
            wait_until(lambda: hold.machine or first.done(), "it migrates", RECOVERY_SECONDS)
            if hold.machine:
                migrating = cluster.machines[hold.machine]
                cluster.cut(migrating)
                cluster.wait_for_agreement()
                versions.append(self._site.develop())
                other = self._at(self._other_than(migrating), CUT)

                def gets_its_turn() -> bool:
                    outcomes[:] = [other.run("update", self._name)]
                    return LOCKED not in outcomes[0].text

                wait_until(gets_its_turn, "the lock is free", RECOVERY_SECONDS)
                cluster.recover()
        outcomes.insert(0, first.result())
        seen = (yield)[self._name]
        self._history.replaced(seen.saved(f"the data of {self._when}"), None)
        done = [version for version, outcome in zip(versions, outcomes, strict=True) if outcome.ok]
        seen.expect(*(self._running(done[-1]) if done else [UNCHANGED, *self._running(*versions)]))

    # -- another machine for a site or the job

    def _moved(self, site: Site, machine: Machine) -> None:
        site.machine = machine
        site.history.copies_are_gone()
        for sites in self._world.backups.values():
            sites.pop(site.name, None)

    def _assign(self, machine: Machine, *options: str) -> Outcome:
        """Set the machine of the site's apps, up to the first that ood refuses."""
        for app in self._site.shape.apps:
            outcome = self._run("config", "-a", app, "-s", "machines", machine.name, *options)
            if not outcome.ok:
                break
        return outcome

    def move_site(self) -> Action:
        """Name another machine for a site; if ood refuses, move it there with its data."""
        site = self._site
        target = self._other_than(site.machine)
        if self._assign(target).ok:
            self._moved(site, target)
        elif not site.shape.nested:
            self._must("move", self._name, target.name)
            self._moved(site, target)
        seen = (yield)[self._name]
        self._history.replaced(seen.saved_late(f"the data of {self._when}"), None)
        seen.expect(UNCHANGED)

    def _move_job(self) -> None:
        self._job.machine = self._other_than(self._job.machine)
        self._must("config", "-a", job.NAME, "-s", "machines", self._job.machine.name)
        self._job.wait_for_two_runs()

    def move_job(self) -> Action:
        self._move_job()
        yield from self._keep()

    def move_job_from_dead_machine(self) -> Action:
        self._cluster.power_off(self._job.machine)
        self._cluster.wait_for_agreement()
        self._move_job()
        self._cluster.recover()
        self._job.wait_for_two_runs()
        yield from self._keep()

    # -- a machine that is out

    def lose_machine(self) -> Action:
        """The site's machine loses its power or its cable; remove it, and restore its sites."""
        cluster, lost = self._cluster, self._site.machine
        heir = self._other_than(lost)
        cluster.registry.ignore(lost.name)
        cluster.members.remove(lost)
        cluster.removed = lost
        self._choose([cluster.machines.power_off, cluster.machines.unplug] * 3)(lost.name)
        cluster.wait_for_agreement()
        self._must("cluster", "remove", lost.name)
        for site in self._sites_of(lost):
            if site.shape.spread and not site.shape.stores:  # it has lost nothing
                self._moved(site, heir)
        sites = self._sites_of(lost)
        wanted = {site.name: [*self._world.backups_of(site.name).values()][-1] for site in sites}
        if sites:
            self._restore_on(heir, lost, sites)
        if self._job.machine is lost:
            self._move_job()
        seen = yield
        for name, site in seen.items():
            if name in wanted:
                self._world.sites[name].history.replaced(site.saved_late("the restored data"), None)
            site.expect(*wanted.get(name, [UNCHANGED]))

    def return_removed(self) -> Action:
        """The removed machine comes back with all that it had."""
        cluster, machine = self._cluster, self._cluster.removed
        assert machine
        if machine.on:  # it has been serving all the time, and has to hear that it is out
            cluster.machines.plug(machine.name)
            sites = [site for site in self._world.sites.values() if site.shape.stores]
            wait_until(
                lambda: not (has_address(machine, ADDRESS) or self._serving([machine], sites)),
                f"{machine.name} gives up the address and its sites",
                RECOVERY_SECONDS,
            )
            cluster.registry.heed(machine.name)
            cluster.address.barred = machine
        else:
            machine.boot()
            cluster.address.barred = machine
            cluster.power_on(machine)
        self._job.wait_for_two_runs()
        restarted = self._at(machine, CUT).run("restart", self._name)
        status = machine.run("cluster").returncode
        yield from self._keep()
        if restarted.ok and "Not in effect" not in restarted.text:  # it may not have heard yet
            raise BrokenPromiseError(f"{restarted.command} succeeded on a removed machine")
        if status != DEGRADED:
            raise BrokenPromiseError(f"ood cluster exits with {status} on a removed machine")

    def rejoin(self) -> Action:
        """The removed machine joins again, with its old disk or a new one."""
        cluster, machine = self._cluster, self._cluster.removed
        assert machine
        cluster.address.barred = cluster.removed = None
        cluster.registry.ignore(machine.name)
        if self._choose([True, False]):
            self._must("cluster", "leave", "--force", machine=machine)
        else:
            machine.install(cluster.machines.disks[machine.name])
            machine.start()
            cluster.with_backups.discard(machine)
        invitation = json.loads(
            cluster.ood(self._other_than(machine), "--json", "cluster", "invite")
        )
        joining = (invitation["host"], "--token", invitation["token"], "--apps", "remove")
        self._must("cluster", "join", *joining, machine=machine)
        cluster.members.append(machine)
        cluster.registry.heed(machine.name)
        cluster.wait_for_agreement()
        yield from self._keep()
