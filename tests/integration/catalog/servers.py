"""The servers that a life cycle runs on: the test service, or the package on a bare Debian."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, TypeVar

import psutil

from ood.common.speed import SPEED, WAIT_SPEED
from ood.common.system import PROXY_USER, USER_PREFIX
from tests import FOR_REGISTRY
from tests.support import debian
from tests.support.apps import require_node
from tests.support.hosts import enter_network
from tests.support.http import ANSWER_SECONDS
from tests.support.ood import RunningOod
from tests.support.package import built_package
from tests.support.ports import free_ports

T = TypeVar("T")

WARNING = re.compile(r"(?i)(?<!npm )\bwarning: |No longer in the plan|created no tables")
APP_USER = re.compile(rf"(?m)^(?!{PROXY_USER}:){USER_PREFIX}[^:]*:x:(\d+):")
ENVIRONMENT = {WAIT_SPEED: "3", SPEED: "3", "OOD_AUDIT_ON_REQUEST": "1", **FOR_REGISTRY}
IMAGE = debian.CACHE / "catalog-host"
PACKAGES = """python3 python3-setuptools libatomic1 git restic nftables g++ make ccache
    postgresql mariadb-server"""
COMPILED = "/var/cache/compiled"
COMPILER = '#!/bin/sh\nexec ccache /usr/bin/{name} "$@" -O0\n'
"""Native modules can't download their binaries, so they are compiled: quickly, and only once."""
CCACHE = f"""remote_storage = file:{COMPILED}|umask=000
base_dir = /var/lib/ood/apps
hash_dir = false
sloppiness = include_file_ctime,include_file_mtime,time_macros
"""


class Server(ABC):
    """:ivar options: for ``ood init``."""

    options: tuple[str, ...] = ()

    @abstractmethod
    def attempt(self, *arguments: str) -> tuple[int, str]:
        """Run ``ood``; return its exit status and output."""

    @abstractmethod
    def restart(self) -> None:
        """Restart the service."""

    @abstractmethod
    def replace(self) -> None:
        """Discard the server, if there is one, and start an empty one."""

    def resolve(self, name: str) -> None:  # noqa: B027 - only a container has its own names
        """Point a domain to this server, for apps that call themselves."""

    def app_processes(self) -> Iterable[psutil.Process]:
        """Return the processes of apps' users, if they can be told from other tests'."""
        return ()

    def in_network(self, work: Callable[[], T]) -> T:
        """Call a function whose sockets are to be on this server's loopback."""
        return work()

    def connect(self, port: int) -> socket.socket:
        return self.in_network(
            lambda: socket.create_connection(("127.0.0.1", port), ANSWER_SECONDS)
        )

    def ood(self, *arguments: str) -> str:
        """Run a command that must succeed without a warning."""
        status, output = self.attempt(*arguments)
        warns = arguments[0] != "run" and WARNING.search(output)
        assert status == 0 and not warns, f"ood {shlex.join(arguments)}: status {status}\n{output}"
        return output

    def json(self, *arguments: str) -> Any:
        output = self.attempt("--json", *arguments)[1]
        return json.JSONDecoder().raw_decode(output, output.index("{"))[0]


class PlainServer(Server):
    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        (self._port,) = free_ports(1)

    def attempt(self, *arguments: str) -> tuple[int, str]:
        done = self._service.run(*arguments)
        return done.returncode, done.stdout + done.stderr

    def restart(self) -> None:
        self._service.stop()
        self._service.start()

    def replace(self) -> None:
        self._stack.close()
        self._service = RunningOod(require_node(22), ENVIRONMENT)
        self._service.http_port = self._port
        self._stack.enter_context(self._service)
        self._stack.callback(self._remove_users)

    def _remove_users(self) -> None:
        for app in self._service.home.glob("apps/*"):
            self.attempt("delete", app.name, "--purge", "--yes")


class PackageServer(Server):
    """Serves HTTPS, and reaches only Debian's mirror and npm's registry.

    :param backups: a directory that outlives the server.
    :param programs: directories of this machine that the server sees, read-only.
    """

    options = ("-s", "https", "only", "-s", "allowWrite", COMPILED)

    def __init__(self, stack: ExitStack, backups: Path, *programs: Path) -> None:
        self._stack, self._backups, self._programs = stack, backups, programs

    def attempt(self, *arguments: str) -> tuple[int, str]:
        done = self._host.attempt(shlex.join(("ood", *arguments)))
        return done.returncode, done.stdout

    def restart(self) -> None:
        self._host.run("systemctl restart ood")

    def resolve(self, name: str) -> None:
        self._host.run(f"echo 127.0.0.1 {name} >>/etc/hosts")

    def in_network(self, work: Callable[[], T]) -> T:
        with ThreadPoolExecutor(1, "", enter_network, (self._host.network,)) as inside:
            return inside.submit(work).result()

    def app_processes(self) -> Iterator[psutil.Process]:
        with suppress(OSError):  # while the server is replaced
            users = (self._host.root / "etc/passwd").read_text()
            ids = {int(uid) for uid in APP_USER.findall(users)}
            for process in self._host.processes():
                with suppress(psutil.Error):
                    if process.uids().real in ids:
                        yield process

    def shell(self, script: str) -> str:
        return self._host.run(script)

    def _share(self, directory: Path) -> None:
        self._mount(str(directory), "--bind", "--read-only", directory)

    def replace(self) -> None:
        package = built_package()
        self._stack.close()
        place = Path(self._stack.enter_context(tempfile.TemporaryDirectory(dir=debian.CACHE)))
        self._host = host = debian.Debian(place / "root")
        for name in ("upper", "work"):
            (place / name).mkdir()
        layers = f"lowerdir={_image()},upperdir={place}/upper,workdir={place}/work,volatile"
        self._mount("/", "-t", "overlay", "-o", layers, "overlay")
        self._mount(str(self._backups), "--bind", self._backups)
        self._add_programs()
        for directory in self._programs:
            self._share(directory)
        variables = "".join(f"Environment={name}={value}\n" for name, value in ENVIRONMENT.items())
        variables += f"Environment=OOD_SHARED_MACHINE=/:/tmp:{COMPILED}:{self._backups}\n"
        host.write("/etc/systemd/system/ood.service.d/tests.conf", f"[Service]\n{variables}")
        for certificates in FOR_REGISTRY.values():
            host.write(certificates, Path(certificates).read_text())
        shutil.copy(package, host.root / "srv/ood.deb")
        self._stack.callback(host.shut_down)
        host.boot("registry.npmjs.org")
        host.run("dpkg --install /srv/ood.deb")

    def _add_programs(self) -> None:
        programs, compiled = self._host.root / "usr/local/bin", debian.CACHE / "compiled-modules"
        compiled.mkdir(exist_ok=True)
        compiled.chmod(0o777)
        self._mount(COMPILED, "--bind", compiled)
        self._host.write("/etc/ccache.conf", CCACHE)
        for name in ("cc", "g++"):
            (programs / name).write_text(COMPILER.format(name=name))
            (programs / name).chmod(0o755)
        mongod = Path(os.path.realpath("/usr/local/bin/mongod"))  # from scripts/test
        if mongod.is_relative_to("/opt"):
            self._share(mongod.parents[1])
            (programs / "mongod").symlink_to(mongod)

    def _mount(self, path: str, *source: str | Path) -> None:
        target = self._host.root / path.lstrip("/")
        subprocess.run(["mount", "--mkdir", *source, target], check=True)
        self._stack.callback(subprocess.run, ["umount", "--lazy", target], check=True)


def _image() -> Path:
    """Return the files of a Debian 12 with databases and compilers; they are installed once."""
    if not IMAGE.exists():
        with tempfile.TemporaryDirectory(dir=debian.CACHE) as place:
            host = debian.Debian(Path(place, "root"))
            host.unpack("bookworm")
            try:
                host.boot()
                host.run("apt-get update")
                host.run(f"apt-get install -y --no-install-recommends {' '.join(PACKAGES.split())}")
            finally:
                host.shut_down()
            host.root.rename(IMAGE)
    return IMAGE
