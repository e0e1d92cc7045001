"""A container with a real systemd, booted from an overlay of the host's files."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support import cgroup
from tests.support.ood import PROGRAMS

ROOT = Path(__file__).parents[2]
GIVEN = "/given"
"""Mount point of the test's files in the container."""
RUN_SECONDS = 900
"""Timeout for the module, after which the container shuts down."""
BOOT_SECONDS = 300
"""Additional time for booting and shutting down."""
START = r"""
place=$1 groups=$2; shift 2
for group in $groups; do echo $$ >"$group/cgroup.procs"; done

# The upper layer can't be on an overlay, as /tmp is in Docker.
mount -t tmpfs tmpfs "$place/layers"
cd "$place/layers"
mkdir upper work root private
mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work overlay root

# The host's changes would show through the overlay, so what other tests change is private. The
# copy lacks their users, useradd's locks and temporary files, and the host's databases and ood.
copied="etc var/lib/dpkg var/cache/debconf"
tar -C / -c --exclude='etc/*.lock' --exclude='etc/*+' --exclude='etc/postgresql/*' \
    --exclude='ood.service*' --exclude=etc/fstab $copied | tar -C private -x
(cd private/etc && sed -i '/^ood-/d' passwd shadow group gshadow)
cp -a --remove-destination "$place/etc" private
for path in $copied var/lib/postgresql var/log var/tmp; do
    mkdir -p "private/$path" "root/$path"
    chmod --reference="root/$path" "private/$path"
    mount --bind "private/$path" "root/$path"
done
exec "$@" --directory="$PWD/root"
"""
"""Script that runs in a private mount namespace and moves to private control groups."""
MASKED = (
    "binfmt",
    "firstboot",
    "modules-load",
    "pstore",
    "random-seed",
    "repart",
    "sysctl",
    "timesyncd",
    "udev-trigger",
    "udevd",
)
"""systemd services that touch the hardware or the shared kernel."""
DRIVER = """\
[Unit]
After=basic.target
[Service]
Type=oneshot
TimeoutStartSec={seconds}
Environment=OOD_TEST_GUEST=1 HOME=/root PYTHONPATH={root} PATH={path}
WorkingDirectory={root}
ExecStart={python} -m {module}
StandardOutput=file:/out/output
StandardError=file:/out/errors
ExecStopPost=/bin/sh -c '/bin/systemctl --no-block poweroff 2>/dev/null'
"""
TARGET = """\
[Unit]
Requires=basic.target
Wants=driver.service
"""


MANAGER = (
    "[Manager]\nDefaultEnvironment=OOD_NAME_SERVER=none OOD_NODE_DATE=2026-12-01"
    " OOD_SHARED_MACHINE=/:/tmp:/var/tmp:/out\n"
)


def lacks() -> str:
    """Return why :func:`run` can't be used here, or "" if it can."""
    if os.geteuid() != 0 or shutil.which("systemd-nspawn") is None:
        return "this needs root and systemd-nspawn (apt install systemd-container)"
    probe = subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False)
    if probe.returncode != 0 or not all(
        os.access(group, os.W_OK) for group in cgroup.systemd_groups()
    ):
        return "this needs namespaces and control groups (docker run --privileged)"
    return ""


def run(module: str, units: dict[str, str], given: Path | None = None) -> str:
    """Boot the container, run a Python module in it, and return the module's output.

    :param units: unit files by name.
    :param given: a directory to mount at :data:`GIVEN`.
    """
    place = Path(tempfile.mkdtemp(prefix="ood-systemd-", dir="/tmp"))
    for name in ("etc/systemd/system", "layers", "out"):
        (place / name).mkdir(parents=True)
    _write_units(place / "etc/systemd/system", module, units)
    (place / "etc/systemd/system.conf").write_text(MANAGER)
    (place / "etc/machine-id").write_text("")
    alone = ["unshare", "--mount", "sh", "-ec", START, "sh", str(place)]
    # The overlay lacks the host's other file systems, and /tmp.
    needed = {ROOT, Path(sys.prefix), Path(sys.base_prefix), PROGRAMS.parent}
    where = [f"--bind-ro={path}" for path in sorted(needed) if not path.is_relative_to("/usr")]
    where.append(f"--bind={place}/out:/out")
    if given:
        where.append(f"--bind-ro={given}:{GIVEN}")
    try:
        console = place / "out/console"
        with private_groups() as groups, console.open("wb") as log:
            done = subprocess.run(
                [*alone, groups, *boot_command(), *where],
                check=False,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                timeout=RUN_SECONDS + BOOT_SECONDS,
            )
        assert done.returncode == 0, console.read_text(errors="replace")
        output, errors = ((place / "out" / name).read_text() for name in ("output", "errors"))
        assert not errors, output + errors
        return output
    finally:
        shutil.rmtree(place)


def boot_command(name: str = "ood-test") -> list[str]:
    boot = ["systemd-nspawn", "--boot", "--register=no", "--keep-unit", "--private-network"]
    boot.append("--system-call-filter=pidfd_getfd")  # a takeover shares sockets with it
    return [*boot, f"--machine={name}-{os.getpid()}", "--link-journal=no"]


@contextmanager
def private_groups() -> Iterator[str]:
    """Create control groups for a container; yield their paths, separated by spaces."""
    with cgroup.private_groups(*cgroup.systemd_groups()) as groups:
        yield " ".join(map(str, groups))


def _write_units(directory: Path, module: str, units: dict[str, str]) -> None:
    driver = DRIVER.format(
        root=ROOT,
        path=os.environ["PATH"],
        python=sys.executable,
        module=module,
        seconds=RUN_SECONDS,
    )
    for name, text in {**units, "driver.service": driver, "driver.target": TARGET}.items():
        (directory / name).write_text(text)
    (directory / "default.target").symlink_to("driver.target")
    mask_units(directory)


def mask_units(directory: Path) -> None:
    for name in ("timers.target", *(f"systemd-{name}.service" for name in MASKED)):
        (directory / name).symlink_to("/dev/null")
