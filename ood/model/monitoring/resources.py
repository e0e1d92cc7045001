"""The use of a machine's CPUs, memory and disks."""

from __future__ import annotations

import msgspec


class DiskUsage(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The size and free space of a file system that ood or its apps write to.

    :ivar path: where it is mounted.
    :ivar users: who writes to it: ``ood``, ``sites``, ``backups``, or a database server.
    :ivar free_bytes: without the part that is reserved for root.
    :ivar total_inodes: 0 if the number of files has no limit.
    """

    path: str
    users: tuple[str, ...]
    total_bytes: int
    free_bytes: int
    total_inodes: int
    free_inodes: int


class MachineUsage(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A machine's CPU, memory and disk usage.

    :ivar name: its host name.
    :ivar cores: the CPUs that ood and the apps can use.
    :ivar cpu_percent: recent use of all CPUs together, up to 100.
    :ivar load: the load averages of 1, 5 and 15 minutes.
    :ivar memory_bytes: its memory, or the limit of ood's control group.
    :ivar free_memory_bytes: what is available of that, including caches.
    :ivar disks: as of some seconds ago; that of the state directory comes first.
    """

    name: str
    cores: int
    cpu_percent: float
    load: tuple[float, ...]
    memory_bytes: int
    free_memory_bytes: int
    disks: tuple[DiskUsage, ...]
