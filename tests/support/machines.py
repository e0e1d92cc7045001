"""Simulated machines on one network, each running ood, that tests can kill and partition.

A machine is a set of namespaces: it has its own network, host name, ``/run`` and processes, and
shares all other files, unless it gets a disk. Nothing is visible from outside, so any number of
tests can use the same names and addresses at once. Everything disappears with the test process,
however that exits.

::

    machines = Machines("one", "two", "three")
    self.addCleanup(machines.close)
    machines.start()  # ood on each, as one cluster
    machines["one"].ood("status")
    machines.part({"one"}, {"two", "three"})
    with machines.client.network():
        answer = urlopen("http://10.20.0.1/")
"""

from __future__ import annotations

import ctypes
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, suppress
from http import HTTPStatus
from pathlib import Path
from typing import Any

import psutil

from ood.problems.sources.checks import SHARED_MACHINE
from tests.support import forks
from tests.support.disks import Disk
from tests.support.formed import copy_formed
from tests.support.http import Answer, Client
from tests.support.ood import COMMAND_SECONDS, RunningOod, as_root, wait_until

NET = "10.20.0"
CLIENT = "client"
"""A machine outside the cluster, without ood."""
CLIENT_NUMBER = 250
NAME_BYTES_MAX = 15
"""Maximum length of a network interface's name."""
PR_SET_PDEATHSIG = 1
ENTRIES = ("--net", "--uts", "--mount", "--pid")
STAY = "trap '' CHLD; echo ready; exec sleep infinity"
"""Script that keeps namespaces alive; it ignores SIGCHLD so that no zombies remain."""
_LIBC = ctypes.CDLL(None, use_errno=True)


def _end_with_parent() -> None:
    _LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


def why_not(*programs: str) -> str:
    """Return why machines can't be created here, or "" if they can.

    :param programs: other programs that the test needs, such as ``etcd``.
    """
    if os.geteuid() != 0:
        return "machines in network namespaces need root"
    for program in ("ip", "nft", "nsenter", "unshare", *programs):
        if shutil.which(program) is None:
            return f"machines in network namespaces need the program {program}"
    made = ["unshare", "--net", "--uts", "--mount", "--pid", "--fork", "--mount-proc"]
    done = subprocess.run(
        [*made, "ip", "link", "add", "br0", "type", "bridge"], capture_output=True, check=False
    )
    if done.returncode:
        return f"network namespaces can't be made here: {done.stderr.decode().strip()}"
    return ""


class _Namespaces:
    """Namespaces, and the process that holds them.

    :param prefix: command that runs ``unshare`` inside the parent namespaces.
    """

    def __init__(self, kinds: Sequence[str], setup: str = "", prefix: Sequence[str] = ()) -> None:
        self._process = subprocess.Popen(
            [*prefix, "unshare", *kinds, "sh", "-ec", f"{setup}\n{STAY}"],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            preexec_fn=_end_with_parent,  # noqa: PLW1509 - it only makes a system call
        )
        told, complaints = self._process.stdout, self._process.stderr
        assert told is not None
        assert complaints is not None
        with told, complaints:
            if told.readline() != b"ready\n":
                raise AssertionError(f"namespaces can't be made: {complaints.read().decode()}")
        children = psutil.Process(self._process.pid).children()
        self.pid = children[0].pid if children else self._process.pid

    def end(self) -> None:
        """Kill every process in the namespaces and wait for the exit."""
        with suppress(ProcessLookupError):
            os.kill(self.pid, signal.SIGKILL)
        self._process.wait()


class Machine(RunningOod):
    """One machine, usable wherever a test uses a :class:`RunningOod`.

    ``start`` and ``stop`` act on the service, ``boot`` and ``kill`` on the whole machine.

    :ivar name: its host name, which the other machines can resolve.
    :ivar address: its IP address.
    """

    def __init__(
        self, name: str, address: str, hosts: Path, environment: Mapping[str, str]
    ) -> None:
        super().__init__(environment=environment)
        self.name = name
        self.address = address
        self.http_port, self.https_port, self.api_port = 80, 443, 2016
        setup = f"hostname {name}; mount --bind {hosts} /etc/hosts; ip link set lo up"
        self._hardware = _Namespaces(["--net", "--uts", "--mount"], setup)
        self._running: _Namespaces | None = None

    def install(self, disk: Disk) -> None:
        """Boot with an empty disk and new users; ood's home is on that disk from now on."""
        self.kill()
        disk.format()
        self.environment["OOD_HOME"] = str(disk.path / "home")
        # When ood frees a disk depends on timing, and a test has to run the same way each time.
        self.environment[SHARED_MACHINE] += f":{disk.path}"
        self.home = self.reach(disk.path / "home")
        self.boot()

    def reach(self, path: Path) -> Path:
        """Return the path by which this process reaches a file of the machine."""
        return Path(f"/proc/{self.network_pid}/root{path}")

    @property
    def on(self) -> bool:
        """Whether the machine is booted."""
        return self._running is not None

    @property
    def running(self) -> bool:
        """Whether ood has been started on the machine."""
        return self._process is not None

    @property
    def network_pid(self) -> int:
        """Pid of a process in the machine's network namespace, booted or not."""
        return self._hardware.pid

    def boot(self) -> None:
        """Power the machine on, with an empty ``/run`` and only its own address."""
        if self.on:
            return
        setup = f"""mount -t tmpfs run /run
            ip address flush dev eth0
            ip address add {self.address}/24 dev eth0"""
        kinds = ["--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        enter = ["nsenter", f"--target={self._hardware.pid}", "--net", "--uts", "--mount"]
        self._running = _Namespaces(kinds, setup, enter)

    def kill(self) -> None:
        """SIGKILL every process on the machine; its network stays up, as if the kernel lived on."""
        process, self._process = self._process, None
        self._seen.clear()
        if self._running is not None:
            running, self._running = self._running, None
            running.end()
        if process is not None:
            process.wait()

    def kill_service(self) -> None:
        """SIGKILL only the service, leaving its children running."""
        super().kill()

    def _inside(self) -> int:
        assert self._running is not None, f"{self.name} is off"
        return self._running.pid

    def inside(self, *command: str) -> list[str]:
        """Return a command line that runs ``command`` on the machine."""
        enter = ["nsenter", f"--target={self._inside()}", *ENTRIES]
        return [*enter, "--", "env", f"--chdir={self.directory}", *command]

    def popen(self, *command: str, **options: Any) -> subprocess.Popen[Any]:
        """Start ``command`` on the machine; ``options`` go to :class:`subprocess.Popen`.

        Signals to the returned process reach only ``nsenter``; :meth:`kill` ends the command.
        """
        return subprocess.Popen(self.inside(*command), env=self.environment, **options)

    def shell(self, *command: str, seconds: float = COMMAND_SECONDS) -> str:
        """Run ``command`` on the machine and return its output; fail the test if it fails."""
        done = subprocess.run(
            self.inside(*command),
            check=False,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=seconds,
        )
        assert done.returncode == 0, f"{command}: {done.returncode}\n{done.stdout}{done.stderr}"
        return done.stdout

    def run(
        self, *arguments: str, seconds: float = COMMAND_SECONDS
    ) -> subprocess.CompletedProcess[str]:
        """Run ``ood`` on the machine without checking its exit status."""
        command = ["ood", *as_root(arguments, self.reach)]
        return forks.run(command, self.environment, seconds, self.directory, beside=self._inside())

    def join(self, member: Machine, *options: str) -> None:
        """Join the cluster of ``member``, using an invitation from it."""
        invitation = member.json("cluster", "invite")
        self.ood("cluster", "join", invitation["host"], "--token", invitation["token"], *options)

    def api(self, path: str, method: str = "GET") -> Any:
        """Call the API once it is ready; faster than running a command."""
        token = (self.home / "api-token").read_text().strip()
        answers: list[Answer] = []

        def answered() -> bool:
            host = f"127.0.0.1:{self.api_port}"
            with self.network(), suppress(OSError), Client(self.api_port, host) as client:
                headers = {"Authorization": f"Bearer {token}"}
                answers[:] = [client.ask(f"/api/v1{path}", method=method, headers=headers)]
            return bool(answers) and answers[0].status != HTTPStatus.SERVICE_UNAVAILABLE

        wait_until(answered, f"the API of {self.name} answers")
        (answer,) = answers
        assert answer.status in {HTTPStatus.OK, HTTPStatus.NO_CONTENT}, answer
        return answer.json() if answer.body else None

    def sees(self, *names: str) -> bool:
        """Return whether the cluster has exactly these machines, and all of them answer."""
        machines = self.api("/cluster")["machines"]
        return {one["name"]: one["answering"] for one in machines} == dict.fromkeys(names, True)

    def network(self) -> AbstractContextManager[None]:
        """Put the calling thread in this machine's network namespace for the block."""
        return forks.in_network(f"/proc/{self.network_pid}/ns/net")

    def start(self) -> None:
        """Start the service and wait until its API answers."""
        (self.home / "run" / "api.json").unlink(missing_ok=True)  # left by a killed service
        super().start()

    def _started(self, log: int) -> forks.Process:
        """Start the service as installed, on its default ports."""
        command = ["twistd", "-n", "--pidfile=", "ood"]
        return forks.start(
            command, self.environment, self.directory, log, log, beside=self._inside()
        )

    def close(self) -> None:
        """Power the machine off and remove its files and network."""
        self.kill()
        self._hardware.end()
        super().close()


class Machines(Mapping[str, Machine]):
    """The machines by name, and the network between them.

    Their addresses are 10.20.0.1, 10.20.0.2 and so on; the rest up to 10.20.0.199 are free for
    tests. All machines are booted, but ood is not started.

    :param environment: extra variables for each machine's commands and service.
    :param disks: give each machine a disk and system users of its own. The disks have the same
        path; :meth:`Machine.reach` leads to their files.
    :ivar client: an extra machine outside the cluster, for clients to connect from.
    """

    def __init__(
        self, *names: str, environment: Mapping[str, str] | None = None, disks: bool = False
    ) -> None:
        numbers = {name: number for number, name in enumerate(names, 1)} | {CLIENT: CLIENT_NUMBER}
        assert all(len(name.encode()) <= NAME_BYTES_MAX for name in numbers)
        self._made: dict[str, Machine] = {}
        self.disks: dict[str, Disk] = {}
        self._lost: set[tuple[str, str]] = set()
        self._hosts = _hosts_file({name: _address(number) for name, number in numbers.items()})
        setup = "ip link add br0 type bridge mcast_snooping 0; ip link set br0 up"
        self._switch = _Namespaces(["--net"], setup)
        try:
            for name, number in numbers.items():
                self._make(name, _address(number), environment or {})
            for name in names if disks else ():
                self.disks[name] = Disk(self[CLIENT].directory / "disk", self[name].network_pid)
                self[name].install(self.disks[name])
        except BaseException:
            self.close()
            raise
        self.client = self._made[CLIENT]

    def _make(self, name: str, address: str, environment: Mapping[str, str]) -> None:
        self._made[name] = machine = Machine(name, address, self._hosts, environment)
        ends = ["netns", str(self._switch.pid), "type", "veth", "peer", "name", "eth0"]
        _run("ip", "link", "add", name, *ends, "netns", str(machine.network_pid))
        self._at_switch("ip", "link", "set", name, "master", "br0", "up")
        _run(*_at(machine.network_pid), "ip", "link", "set", "eth0", "up")
        machine.boot()

    def __getitem__(self, name: str) -> Machine:
        return self._made[name]

    def __iter__(self) -> Iterator[str]:
        return (name for name in self._made if name != CLIENT)

    def __len__(self) -> int:
        return len(self._made) - 1

    # -- the cluster

    def start(self) -> None:
        """Start ood on all machines as one cluster, and wait until every member answers.

        Only the first test of a run has to :meth:`form` the cluster.
        """
        copy_formed({name: machine.home for name, machine in self.items()}, self._form_and_stop)
        self._start_all()
        self.agree()

    def _form_and_stop(self) -> None:
        self.form()
        for machine in self.values():
            machine.stop()

    def _start_all(self) -> None:
        with ThreadPoolExecutor() as threads:
            list(threads.map(Machine.start, [one for one in self.values() if not one.running]))

    def agree(self, *names: str) -> None:
        """Wait until these machines, by default all, are the cluster and see one another.

        Until then, a command may be refused for lack of a majority, or report a missed machine.
        """
        names = names or (*self,)

        def have_met() -> bool:
            machines = [self[name] for name in names]
            return all(on.api("/cluster")["majority"] and on.sees(*names) for on in machines)

        wait_until(have_met, f"{', '.join(names)} see one another")

    def form(self) -> None:
        """Form a cluster with an administrator's commands, and wait until every member answers."""
        first, *others = self.values()
        self._start_all()
        first.ood("cluster", "create")
        for machine in others:
            machine.join(first)
        self.agree()

    # -- power

    def power_off(self, name: str) -> None:
        """Cut a machine's power: it falls silent without closing its connections."""
        self.unplug(name)
        self[name].kill()

    def power_on(self, name: str) -> None:
        """Boot a machine and start its ood."""
        self[name].boot()
        self.plug(name)
        self[name].start()

    # -- the network

    def unplug(self, name: str) -> None:
        """Pull a machine's cable; the machine sees its link go down."""
        self._at_switch("ip", "link", "set", name, "down")

    def plug(self, name: str) -> None:
        """Undo :meth:`unplug`."""
        self._at_switch("ip", "link", "set", name, "up")

    def lose(self, source: str, target: str) -> None:
        """Drop all packets from ``source`` to ``target``, in that direction only."""
        self._lost.add((source, target))
        self._filter()

    def part(self, *groups: Iterable[str]) -> None:
        """Partition the network: drop exactly the packets between different groups.

        A machine that is in no group, such as the client, can reach all the others.
        """
        sides = [set(group) for group in groups]
        self._lost = {
            (source, target)
            for one in sides
            for other in sides
            if one is not other
            for source in one
            for target in other
        }
        self._filter()

    def heal(self) -> None:
        """Stop dropping packets. Unplugged machines stay unplugged."""
        self._lost.clear()
        self._filter()

    def _filter(self) -> None:
        """Replace the switch's drop rules with those for ``_lost``."""
        drops = [f'iifname "{one}" oifname "{other}" drop' for one, other in self._lost]
        hook = "type filter hook forward priority 0"
        chain = "; ".join([hook, *drops, ""])
        rules = "table bridge lost; delete table bridge lost; "
        rules += f"table bridge lost {{ chain forward {{ {chain} }}; }};"
        self._at_switch("nft", rules)

    def _at_switch(self, *command: str) -> None:
        _run(*_at(self._switch.pid), *command)

    def close(self) -> None:
        for machine in self._made.values():
            machine.close()
        self._switch.end()
        self._hosts.unlink(missing_ok=True)


def _address(number: int) -> str:
    return f"{NET}.{number}"


def _hosts_file(addresses: Mapping[str, str]) -> Path:
    """Write an ``/etc/hosts`` for the machines and return its path."""
    descriptor, path = tempfile.mkstemp(prefix="ood-hosts-")
    with open(descriptor, "w") as file:
        file.write("127.0.0.1 localhost\n")
        file.writelines(f"{address} {name}\n" for name, address in addresses.items())
    os.chmod(path, 0o644)
    return Path(path)


def _at(pid: int) -> list[str]:
    return ["nsenter", f"--target={pid}", "--net"]


def _run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, check=False, text=True)
    assert done.returncode == 0, f"{' '.join(command)}: {done.stderr.strip()}"
