"""A bare Debian in a container, which can be upgraded and rebooted, and reaches only its mirror."""

from __future__ import annotations

import os
import shlex
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from unittest import TestCase
from urllib.parse import urlsplit

import psutil
from packaging.requirements import Requirement

from ood.common.system import SYSTEM_PATH
from ood.version import STAMP, version_of
from tests.support import container, once
from tests.support.apps import require_node
from tests.support.container import ROOT
from tests.support.ood import wait_until

CACHE = ROOT / ".venv-test"
PACKAGES = "systemd,systemd-sysv,dbus,ca-certificates,sudo,curl,iproute2"
SOURCES = """ood ood_launcher.py twisted docs requirements scripts
    setup.cfg setup.py pyproject.toml README.md CHANGELOG.md LICENSE"""
COMMAND_SECONDS_MAX = 1800
"""Only a hung command takes this long."""
LANDLOCK_CALLS = "landlock_create_ruleset landlock_add_rule landlock_restrict_self"
"""Debian 12's nspawn refuses them by default, so that apps would have no sandbox."""
JOIN_GROUPS = 'for group in $1; do echo $$ >"$group/cgroup.procs"; done; shift; exec "$@"'
NETWORK = """ip link set tap0 up mtu 65520; ip address add 10.0.2.100/24 dev tap0
    for address in {addresses}; do ip route replace $address via 10.0.2.2; done"""
"""slirp4netns's addresses, without a default route."""
ENVIRONMENT = {
    "PATH": SYSTEM_PATH,
    "HOME": "/root",
    "LANG": "C.UTF-8",
    "DEBIAN_FRONTEND": "noninteractive",
}


def lacks() -> str:
    """Return why :class:`Debian` can't be used here, or "" if it can."""
    if not all(map(shutil.which, ("debootstrap", "slirp4netns"))):
        return "this needs debootstrap and slirp4netns"
    return container.lacks()


def bare_archive(suite: str) -> Path:
    """Return a tar file with a minimal installation; it is made once."""
    archive = CACHE / f"{suite}.tar"
    with once.alone(once.directory(suite)), tempfile.TemporaryDirectory(dir="/var/tmp") as root:
        if not archive.exists():
            os.chmod(root, 0o755)
            command = ["debootstrap", "--variant=minbase", f"--include={PACKAGES}", suite, root]
            subprocess.run(["unshare", "--mount", *command], check=True, stdout=subprocess.DEVNULL)
            partial = archive.with_suffix(".partial")
            subprocess.run(["tar", "-C", root, "--numeric-owner", "-cf", partial, "."], check=True)
            partial.rename(archive)
    return archive


class Debian:
    """:ivar root: its file system."""

    def __init__(self, root: Path, name: str = "ood-test") -> None:
        self.root, self.name = root, name
        self._running = ExitStack()
        self._init = 0

    def unpack(self, suite: str) -> None:
        self.root.mkdir()
        subprocess.run(["tar", "-C", self.root, "-xf", bare_archive(suite)], check=True)
        self.configure()

    def configure(self) -> None:
        """Prepare a new installation for life in a container."""
        self.write("/etc/machine-id", "")
        self.write("/etc/hostname", "localhost\n")
        self.write("/etc/resolv.conf", "nameserver 127.0.0.1\n")
        self.write("/etc/dpkg/dpkg.cfg.d/fast", "force-unsafe-io\n")
        self.write("/etc/systemd/system.conf.d/shared.conf", container.MANAGER)
        container.mask_units(self.root / "etc/systemd/system")

    def write(self, name: str, text: str) -> None:
        path = self.root / name.lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def boot(self, *hosts: str) -> None:
        """:param hosts: those that it can reach besides its mirror."""
        mirror = urlsplit((self.root / "etc/apt/sources.list").read_text().split()[1]).hostname
        addresses = {host: socket.gethostbyname(host) for host in (str(mirror), *hosts)}
        known = "".join(f"{address} {host}\n" for host, address in addresses.items())
        self.write("/etc/hosts", f"127.0.0.1 localhost {self.name}\n{known}")
        groups = self._running.enter_context(container.private_groups())
        boot = [*container.boot_command(self.name), "--resolv-conf=off", f"--directory={self.root}"]
        boot.append("--system-call-filter=@memlock")  # for MongoDB
        boot.append(f"--system-call-filter={LANDLOCK_CALLS}")
        nspawn = self._start("unshare", "--mount", "sh", "-ec", JOIN_GROUPS, "sh", groups, *boot)

        def find_init() -> int:
            for child in nspawn.children():
                with suppress(psutil.NoSuchProcess):  # a helper that sets the container up
                    if child.name() == "systemd":
                        return child.pid
            return 0

        wait_until(find_init, "systemd starts")
        self._init = find_init()
        self.plug_in()
        self.wait_for("ip link show tap0; systemctl is-system-running | grep -E 'running|degraded'")
        self.run(NETWORK.format(addresses=" ".join(addresses.values())))

    def plug_in(self) -> None:
        """Give the booting system its network interfaces."""
        self._start(
            "slirp4netns", "--mtu=65520", "--disable-host-loopback", str(self._init), "tap0"
        )

    def _start(self, *command: str) -> psutil.Process:
        null = subprocess.DEVNULL
        process = subprocess.Popen(command, stdin=null, stdout=null, stderr=null)
        self._running.enter_context(process)
        self._running.callback(process.terminate)
        return psutil.Process(process.pid)

    def shut_down(self) -> None:
        self._running.close()

    def processes(self) -> list[psutil.Process]:
        with suppress(psutil.Error):
            return psutil.Process(self._init).children(recursive=True) if self._init else []
        return []

    @property
    def network(self) -> str:
        """The path of its network namespace."""
        return f"/proc/{self._init}/ns/net"

    def enter(self, namespaces: str = "--all") -> list[str]:
        """Return the beginning of a command that runs in the container."""
        return ["nsenter", namespaces, f"--target={self._init}"]

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*self.enter(), "sh", "-ec", script],
            env=ENVIRONMENT,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_SECONDS_MAX,
            check=False,
        )

    def run(self, script: str, status: int = 0) -> str:
        """Run a shell script as root, and return all of its output."""
        done = self.attempt(script)
        if done.returncode != status:
            journal = self.attempt("journalctl -u ood -n 40 -o cat").stdout
            raise AssertionError(f"{script}: {done.returncode}\n{done.stdout[-4000:]}\n{journal}")
        return done.stdout

    def wait_for(self, script: str) -> None:
        wait_until(lambda: self.attempt(script).returncode == 0, script, container.BOOT_SECONDS)


def with_source(
    test: TestCase, pythons: Iterable[str] = ("3.11",), suite: str = "bookworm"
) -> Debian:
    """Return a Debian, ready to boot, with this checkout in ``/srv/ood``.

    It has Node.js and the wheels for ``pythons``, because it can't download them.
    """
    if missing := lacks():
        test.skipTest(missing)
    node = require_node(22)
    place = Path(tempfile.mkdtemp(prefix="ood-debian-", dir="/var/tmp"))
    test.addCleanup(shutil.rmtree, place)
    server = Debian(place / "root")
    test.addCleanup(server.shut_down)
    server.unpack(suite)
    shutil.copy(node, server.root / "usr/local/bin")
    server.write("/etc/apt/apt.conf.d/tests", 'APT::Get::Assume-Yes "1";\n')
    add_source(server, pythons)
    return server


def add_source(server: Debian, pythons: Iterable[str]) -> None:
    """Copy this checkout to ``/srv/ood``, with the wheels that a build needs."""
    clone = server.root / "srv/ood"
    clone.mkdir()
    subprocess.run(["cp", "-r", *SOURCES.split(), clone], cwd=ROOT, check=True)
    (clone / STAMP).write_text(version_of(ROOT))
    pip = [sys.executable, "-m", "pip", "download", "-qq", "--no-deps"]
    pip += ["-d", f"{server.root}/srv/wheels"]
    for python in pythons:
        subprocess.run([*pip, "--python-version", python, *_pinned_for(python)], check=True)
    server.write("/etc/pip.conf", "[global]\nno-index = 1\nfind-links = /srv/wheels\n")


def _pinned_for(python: str) -> Iterator[str]:
    """Yield a build's requirements. pip would apply their markers to the Python that it runs on."""
    for name in ("package.txt", "build.txt"):
        for line in (ROOT / "requirements" / name).read_text().splitlines():
            if line[:1].isalnum():
                pin = Requirement(line.removesuffix("\\"))
                if not pin.marker or pin.marker.evaluate({"python_full_version": python}):
                    yield f"{pin.name}{pin.specifier}"


def with_little_memory(script: str) -> str:
    """Return a script that sees the available memory of a server with 1 GB."""
    inner = shlex.quote(f"mount --bind /run/meminfo /proc/meminfo; {script}")
    return f"""sed 's/^MemAvailable:.*/MemAvailable: 716800 kB/' /proc/meminfo >/run/meminfo
        unshare --mount sh -ec {inner}"""
