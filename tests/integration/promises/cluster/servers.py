"""Three machines that form a cluster, and what can happen to them."""

from __future__ import annotations

import random
import re
from collections.abc import Callable, Sequence
from subprocess import CompletedProcess

from tests.integration.promises.cluster.address import AddressWatch
from tests.integration.promises.cluster.registry import Registry
from tests.integration.promises.server import RECOVERY_SECONDS, Server, request
from tests.integration.promises.shapes import Shape
from tests.integration.promises.terminal import COMMAND_SECONDS, SUCCESS, text_of
from tests.support.http import Answer
from tests.support.machines import Machine
from tests.support.ood import wait_until
from tests.support.vrrp import ADDRESS, has_address

WRITE_SECONDS = 15
"""A client gives up after this time: a machine that has lost power never answers."""
UNREACHABLE = re.compile(r"quorum|server\d\W.{0,20}(?:can't be reached|doesn't (?:respond|answer))")
"""How ood refuses a command when machines miss each other's heartbeats."""
ATTEMPTS = 5


class Cluster(Server):
    """The machines under test.

    :param shapes: the sites that it will have.
    :ivar members: the machines that belong to the cluster, whatever their state.
    :ivar away: the members that are off or cut off, or whose service is killed.
    :ivar removed: the machine that doesn't belong to it.
    :ivar with_backups: the machines that know where the backups are.
    :ivar stalls: how often a command was repeated because the host was too busy for heartbeats.
    """

    names = ("server1", "server2", "server3")

    def __init__(self, shapes: Sequence[Shape]) -> None:
        super().__init__()
        self._spread = {shape.name for shape in shapes if shape.spread}
        with_files = (app for shape in shapes if shape.has_files for app in shape.apps)
        self.registry = Registry(self.machines.client, with_files)
        self.address = AddressWatch(self.machines.client)
        self.site_settings = {"registry": self.registry.address}
        self.members = list(self.machines.values())
        self.away: set[Machine] = set()
        self.removed: Machine | None = None
        self.with_backups: set[Machine] = set()
        self.stalls = 0
        self._random = random.Random(0)

    def start(self) -> None:
        self.machines.form()
        self.ood(self.machine, "cluster", "address", ADDRESS)

    def close(self) -> None:
        super().close()
        self.registry.close()

    @property
    def present(self) -> list[Machine]:
        return [machine for machine in self.members if machine not in self.away]

    def holders(self) -> list[str]:
        """Return the machines that have the floating address."""
        return [machine.name for machine in self.members if has_address(machine, ADDRESS)]

    # -- commands and visitors

    def ood(self, machine: Machine, *arguments: str) -> str:
        done = self.patiently(lambda: machine.run(*arguments, seconds=COMMAND_SECONDS))
        assert done.returncode in SUCCESS, f"ood {' '.join(arguments)}: {text_of(done)}"
        return done.stdout

    def placement(self, app: str, machine: Machine) -> Sequence[str]:
        return ("--unset", "machines") if app in self._spread else ("-s", "machines", machine.name)

    def patiently(self, give: Callable[[], CompletedProcess[str]]) -> CompletedProcess[str]:
        """Give a command, and repeat it if machines that are present have missed each other."""
        for _ in range(ATTEMPTS):
            done = give()
            if done.returncode in SUCCESS or not UNREACHABLE.search(text_of(done)):
                return done
            self.stalls += 1
            self.wait_for_agreement()
        return done

    def visit(self, app: str, path: str, body: bytes | None) -> Answer:
        """Send a request to the floating address or to any machine, even a removed one."""
        machines = [*self.members, *filter(None, [self.address.barred])]
        address = self._random.choice(
            [ADDRESS, *(machine.address for machine in machines if machine.on)]
        )
        with self.machines.client.network():
            return request(address, app, path, body, WRITE_SECONDS)

    # -- failures

    def power_off(self, machine: Machine) -> None:
        self.away.add(machine)
        self.registry.ignore(machine.name)
        self.machines.power_off(machine.name)

    def power_on(self, machine: Machine) -> None:
        self.registry.heed(machine.name)
        self.machines.power_on(machine.name)

    def kill_service(self, machine: Machine) -> None:
        self.away.add(machine)
        machine.kill_service()

    def cut(self, machine: Machine) -> None:
        """Separate a machine from the others; visitors still reach all."""
        self.away.add(machine)
        self.machines.part({machine.name}, {other.name for other in self.present})

    def wait_for_agreement(self) -> None:
        """Wait until the present machines see just each other."""
        names = {machine.name for machine in self.present}

        def agrees(machine: Machine) -> bool:
            seen = machine.api("/cluster")["machines"]
            return {other["name"] for other in seen if other["answering"]} == names

        what = f"{', '.join(sorted(names))} see just each other"
        wait_until(lambda: all(map(agrees, self.present)), what, RECOVERY_SECONDS)

    def recover(self) -> None:
        """Bring back the members that are away."""
        if self.away:
            self.machines.heal()
        for machine in self.members:
            if not machine.on:
                self.power_on(machine)
            elif not machine.running:
                machine.start()
        self.away.clear()
        self.wait_for_agreement()
