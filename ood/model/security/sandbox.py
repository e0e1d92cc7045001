"""The sandbox features that are active on a server."""

from __future__ import annotations

import msgspec

ON, OFF, PENDING = "on", "off", "pending"
SHARED_TEMPORARY = ("/tmp", "/var/tmp", "/dev/shm")  # noqa: S108 - nothing is created there
"""The directories of which a sandboxed app gets private ones."""

NOT_ROOT = "ood doesn't run as root"
NO_LANDLOCK = "the kernel has no Landlock"
NO_MOUNTS = "the service is not allowed to create mount namespaces"
NO_OVERLAYS = "the service can't mount overlay file systems"
NO_PROPAGATION = "/ is a private mount, so apps wouldn't see disks that are mounted later"


class AppSandboxStatus(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The state of one app's sandbox.

    :ivar state: ``on``, ``off``, or ``pending`` while workers run without it.
    :ivar own_user: whether ood has made its user; only then its ports and processes are limited.
    :ivar released: whether it runs a release.
    :ivar sealed: whether its code is root's, so that it can't change that or run new programs.
    :ivar exceptions: its settings that allow more, each as ``KEY VALUE``.
    :ivar host_temporary: the directories such as /tmp that aren't private for its new workers.
    """

    name: str
    state: str
    own_user: bool
    released: bool
    sealed: bool
    exceptions: tuple[str, ...] = ()
    host_temporary: tuple[str, ...] = ()


class SandboxStatus(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The sandbox features in effect on a server, and each app's state.

    :ivar landlock: the version of Landlock in use; 0 if the service can't use it.
    :ivar ports_fault: why neighbours' ports aren't closed; empty if they are.
    :ivar temporary_fault: why apps get no private /tmp; empty if they do, None if unknown.
    :ivar clones_fault: why the clones here aren't isolated; empty if they are, or there are none.
    :ivar shares_processors: whether the kernel divides busy CPUs among apps.
    :ivar hides_processes: whether apps see only their own processes and arguments.
    :ivar apps: the apps that run programs on this machine.
    """

    landlock: int = 0
    ports_fault: str = ""
    temporary_fault: str | None = None
    clones_fault: str = ""
    shares_processors: bool = False
    hides_processes: bool = False
    apps: tuple[AppSandboxStatus, ...] = ()
