"""Run ood with delegated cgroups, as under systemd, and report what became of workers' processes.

``test_cgroups.py`` runs this on a separate kernel, with the argument ``tree`` to test only the
process tree or ``service`` to test the whole service.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from typing import Any

import psutil
from twisted.internet.defer import Deferred
from twisted.internet.task import react

from ood.common import cgroups
from ood.system.processtree import ProcessTree
from tests.support.ood import RunningOod, wait_until
from tests.uml.guest import mount

CHILD = "8888"
MEMORY_BYTES = 64 << 20
GREEDY = "kept = bytearray(200 << 20)\n"
PARENT = f"""\
import subprocess, time
subprocess.Popen(["sleep", "{CHILD}"], env={{}}, start_new_session=True)
time.sleep(600)
"""
"""Starts a child that can't be traced by parent, session or environment once this dies."""


def delegate() -> None:
    """Delegate a cgroup to this process, as systemd does for ood's unit."""
    root = cgroups.UNIT.parents[1]
    mount("none", str(root), "cgroup2")
    cgroups.UNIT.mkdir(parents=True)
    for group in (root, cgroups.UNIT.parent):
        (group / "cgroup.subtree_control").write_text("+cpu +memory")
    (cgroups.UNIT / "cgroup.procs").write_text(str(os.getpid()))


def children() -> list[int]:
    processes = psutil.process_iter(["cmdline"], ad_value=())  # a zombie has no command line
    return [one.pid for one in processes if CHILD in one.info["cmdline"]]


def groups() -> list[str]:
    return [one.name for one in cgroups.UNIT.glob("*-*/")]


def limits() -> list[str]:
    (group,) = cgroups.UNIT.glob("parent-*")
    return [(group / one).read_text().strip() for one in ("cpu.max", "memory.max")]


def started(script: str) -> tuple[subprocess.Popen[bytes], cgroups.WorkerCgroup]:
    """Start a program in a group with limits."""
    group = cgroups.worker_cgroup("parent", script)
    assert group is not None
    group.make(MEMORY_BYTES, 0.5)
    command = [sys.executable, "-ISc", f"input()\n{script}"]
    process = subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True)
    group.set_cpu_weight(25)
    assert cgroups.has_cpu_controller()
    assert (group.path / "cpu.weight").read_text() == "25\n"
    assert cgroups.builds_cgroup() is not None
    group.add_process(process.pid)
    assert process.stdin is not None
    process.stdin.write(b"\n")
    process.stdin.close()
    return process, group


def tree() -> dict[str, Any]:
    """Kill a process that has an untraceable child, then run one over its memory limit."""
    cgroups.enter_service_cgroup()
    process, group = started(PARENT)
    found: dict[str, Any] = {"limits": limits()}
    wait_until(children, "it has a child")
    process.kill()
    process.wait()
    found["strays"] = [app for app, _ in cgroups.stray_processes(())]

    async def end(reactor: Any) -> None:
        family = ProcessTree(reactor, process.pid, group=group)
        await family.end(signal.SIGTERM, reactor.seconds() + 60, lambda: True)

    try:
        react(lambda reactor: Deferred.fromCoroutine(end(reactor)))
    except SystemExit as ended:
        assert not ended.code
    greedy, group = started(GREEDY)
    found["killed"] = greedy.wait() == -signal.SIGKILL
    group.remove()
    return found


def add(service: RunningOod, name: str, script: str, *options: str) -> None:
    directory = service.directory / name
    directory.mkdir()
    (directory / "main.py").write_text(script)
    program = ("--cwd", str(directory), "--script", "main.py", "--worker")
    service.ood("init", name, *program, "--interpreter", "python3", *options)
    service.ood("config", "-a", name, "-s", "cpuLimit", "50%", "-s", "memoryLimit", "64M")


def whole() -> dict[str, Any]:
    """Kill a worker that has an untraceable child, then run one over its memory limit."""
    found: dict[str, Any] = {}
    with RunningOod() as service:
        add(service, "parent", PARENT)
        service.ood("start", "parent")
        wait_until(lambda: len(children()) == 1, "it has a child")
        (first,) = children()
        psutil.Process(service.json("status", "parent")["workers"][0]["pid"]).kill()
        wait_until(lambda: children() not in ([], [first]), "its successor has one")
        wait_until(lambda: first not in children(), "that of the dead worker has ended")
        found["limits"] = limits()
        add(service, "greedy", GREEDY)
        service.run("start", "greedy")
        wait_until(lambda: service.json("why", "greedy")["deaths"], "it has died")
        found["killed"] = service.json("why", "greedy")["deaths"][0]["cause"] == "oom-kill"
        service.ood("stop", "parent")
        service.ood("stop", "greedy")
    return found


if __name__ == "__main__":
    delegate()
    found = {"tree": tree, "service": whole}[sys.argv[1]]()
    print(json.dumps({**found, "left": children(), "groups": groups()}))
