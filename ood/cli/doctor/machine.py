"""Checks of the machine."""

from __future__ import annotations

import re
from collections.abc import Iterator
from shlex import quote

from ood.cli.console.text import binary_size
from ood.cli.doctor.facts import FAIL, OK, WARN, CheckResult, MachineFacts
from ood.errors import Remedy
from ood.model.values.node_versions import PRELOAD_MAJOR_MIN

FREE_FRACTION_FAIL = 0.02
"""A disk with less than this fraction free counts as full."""
FREE_FRACTION_WARN = 0.10
FREE_BYTES_FAIL = 100 << 20
"""Minimum free space: enough for a day's logs, or a release."""
FREE_BYTES_WARN = 1 << 30
OPEN_FILES_FAIL = 4096
"""Minimum limit on open files: each visitor needs one or two, so a busy app would refuse some."""
OPEN_FILES_WARN = 65_536
DOWNLOADED = "apps use a Node.js that ood downloads"


def check_node(facts: MachineFacts) -> Iterator[CheckResult]:
    """Report the system's Node.js version."""
    if facts.node is None:
        yield CheckResult(OK, "node", f"Node.js is not installed; {DOWNLOADED}")
        return
    path, version = facts.node
    found = re.match(r"v?(\d+)", version)
    if found is None:
        fix = Remedy("try it", f"{quote(str(path))} --version")
        needed = any(app.interpreter in {"node", "npm"} for app in facts.configured.values())
        yield CheckResult(
            FAIL if needed else WARN, "node", f"{path} doesn't report its version", fix
        )
    elif int(found[1]) < PRELOAD_MAJOR_MIN:
        yield CheckResult(OK, "node", f"Node.js {version} in {path} is too old; {DOWNLOADED}")
    else:
        yield CheckResult(OK, "node", f"Node.js {version} in {path}")


def check_npm(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check for npm, which deployments use to install packages."""
    if facts.npm:
        yield CheckResult(OK, "npm", f"npm in {facts.npm}")
    elif facts.node is not None:
        yield CheckResult(OK, "npm", f"npm is not installed; {DOWNLOADED}")


def check_sshd(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that sshd admits the SSH keys, if there are any, and gives them only their apps."""
    for fault in facts.ssh_faults:
        fixes = [Remedy(remedy["text"], remedy["command"]) for remedy in fault["remedies"]]
        if fault["isUnsafe"]:
            yield CheckResult(FAIL, "ssh", fault["text"], fixes)
        else:
            yield CheckResult(WARN, "ssh", f"SSH keys can't log in: {fault['text']}", fixes)


def check_kernel(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that the kernel supports TLS offload (kTLS) and, for the load balancer, IPVS."""
    services = bool(facts.document and facts.document.services)
    engine = facts.document.settings.balancer_engine if facts.document else "auto"
    if facts.ktls:
        yield CheckResult(OK, "kernel", "the kernel supports TLS (kTLS)")
    else:
        yield CheckResult(OK, "kernel", "HTTPS works without kernel TLS (kTLS)")
    if facts.ip_vs:
        yield CheckResult(OK, "kernel", "the kernel supports IPVS (ood lb)")
    elif services and engine == "ipvs":
        text = "balancerEngine is ipvs, but IPVS is not available in the kernel"
        yield CheckResult(FAIL, "kernel", text, Remedy("", "modprobe ip_vs"))
    elif services and engine == "auto":
        text = "IPVS is not available in the kernel, so the load balancer relays connections itself"
        yield CheckResult(WARN, "kernel", text, Remedy("", "modprobe ip_vs"))


def check_disk(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that there is space for logs and releases."""
    if facts.problem_subjects("disk"):
        return
    for what, disk in facts.disks.items():
        free, total = disk.free_bytes, max(disk.total_bytes, 1)
        full = free < FREE_BYTES_FAIL or free / total < FREE_FRACTION_FAIL
        low = free < FREE_BYTES_WARN or free / total < FREE_FRACTION_WARN
        text = f"{binary_size(free)} free for {what}"
        fix = f"free some space, for example by deleting releases in {facts.home}/apps/APP/releases"
        if full or low:
            yield CheckResult(FAIL if full else WARN, "disk", text, fix)
        elif disk.total_files and disk.free_files / disk.total_files < FREE_FRACTION_FAIL:
            text = f"the disk for {what} has room for only {disk.free_files} more files"
            yield CheckResult(FAIL, "disk", text, fix)
        else:
            yield CheckResult(OK, "disk", text)


def check_open_files_limit(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that the limit on open files is high enough for a busy app."""
    subject = "the service" if facts.service_pids else "a service started here"
    text = f"{subject} can open {facts.open_files} files"
    if facts.open_files >= OPEN_FILES_WARN:
        yield CheckResult(OK, "files", text)
        return
    level = FAIL if facts.open_files < OPEN_FILES_FAIL else WARN
    fix = (
        Remedy("to set LimitNOFILE", "sudo ood install"),
        Remedy("in a shell", "ulimit -n 65536"),
    )
    yield CheckResult(level, "files", f"{text}, too few for a busy app", fix)


def check_clock(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that the clock is synchronized, as certificates require."""
    if facts.synchronised:
        yield CheckResult(OK, "clock", "the clock is synchronized")
    elif facts.synchronised is False:
        text = "the clock is not synchronized: certificates may seem expired or not yet valid"
        yield CheckResult(WARN, "clock", text, Remedy("", "timedatectl set-ntp true"), code="clock")
