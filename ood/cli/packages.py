"""Installs required Debian or Ubuntu packages."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from twisted.internet.threads import deferToThread

from ood.cli.access import ApiError
from ood.cli.output import Output
from ood.cli.session import Invocation
from ood.common.programs import run_program
from ood.errors import OodError

SYSTEMD = Path("/run/systemd/system")
QUIET = {"DEBIAN_FRONTEND": "noninteractive"}


class PackageError(OodError):
    """A package can't be installed."""

    code = "package"


@dataclass(frozen=True)
class Package:
    """:ivar program: the program that ood needs; empty if the service locates it itself.
    :ivar service: the service that the package starts and that ood doesn't want; may be empty.
    """

    name: str
    program: str = ""
    service: str = ""


ETCD = Package("etcd-server", "etcd", "etcd")
KEEPALIVED = Package("keepalived", "keepalived")
"""Its service only starts if it is configured."""


async def install_missing(invocation: Invocation, error: ApiError) -> None:
    """Install the package that an error reports as missing.

    :raises ApiError: the error names no package, or the package can't be installed here.
    """
    names = error.error.get("packages", ())
    if not names or invocation.host is not None:
        raise error
    available = [name for name in names if await deferToThread(_exists, name)]
    await install(invocation.output, Package((available or names)[0]), error)


def _exists(name: str) -> bool:
    """Whether this release of Debian has a package."""
    return (
        shutil.which("apt-cache") is not None and not _run(("apt-cache", "show", name)).returncode
    )


async def install(output: Output, package: Package, missing: OodError) -> None:
    """Install a package, and disable its own service.

    :param missing: raised if packages can't be installed here.
    """
    if os.geteuid() != 0 or shutil.which("apt-get") is None:
        raise missing
    output.remark(f"Installing the package {package.name}, which ood needs for this ...")
    await deferToThread(_install, package)


def _install(package: Package) -> None:
    install = ("apt-get", "install", "-y", "--no-install-recommends", package.name)
    done = _run(install)
    if done.returncode:  # the machine's lists of packages may be old, or missing
        _run(("apt-get", "update"))
        done = _run(install)
    if done.returncode or (package.program and shutil.which(package.program) is None):
        errors = [line for line in done.stderr.splitlines() if line.startswith("E: ")]
        reason = errors[0].removeprefix("E: ") if errors else f"status {done.returncode}"
        raise PackageError(
            f"can't install {package.name}: {reason}", f"run: sudo {shlex.join(install)}"
        )
    if package.service and SYSTEMD.is_dir():
        _run(("systemctl", "disable", "--now", package.service))
    elif package.service:
        _run(("service", package.service, "stop"))
        _run(("update-rc.d", package.service, "disable"))


def _run(command: Sequence[str]) -> subprocess.CompletedProcess[str]:
    return run_program(command, env={**os.environ, **QUIET})
