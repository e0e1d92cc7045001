"""File descriptors: their limit, their inheritance, and files in memory."""

from __future__ import annotations

import os
import resource
import sys
from contextlib import suppress

from twisted.logger import Logger

DESCRIPTORS_MAX = 1 << 20
"""Value for an "unlimited" limit: the kernel's own default maximum."""
FEW_DESCRIPTORS = 8192
"""A lower limit is worth a warning: a relayed connection takes two descriptors, a bulk transfer
two more.
"""

_log = Logger(namespace="ood")


def raise_descriptor_limit() -> int:
    """Raise the limit on open files as far as allowed, and return it: shells start with 1,024."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = DESCRIPTORS_MAX if hard == resource.RLIM_INFINITY else hard
    if soft != resource.RLIM_INFINITY and soft < wanted:
        with suppress(OSError, ValueError):  # a container may forbid it
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
    if wanted < FEW_DESCRIPTORS:
        _log.warn(
            "ood may open only {limit} files and sockets at once; for busy apps, raise the limit "
            "(ulimit -Hn, or LimitNOFILE= of systemd)",
            limit=wanted,
        )
    allowed, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return sys.maxsize if allowed == resource.RLIM_INFINITY else allowed


def close_other_descriptors(*kept: int) -> None:
    """Close all descriptors except the standard streams and ``kept``."""
    for name in os.listdir("/proc/self/fd"):
        if int(name) > 2 and int(name) not in kept:
            with suppress(OSError):  # the descriptor of the listing itself
                os.close(int(name))


def create_memfd(content: bytes) -> int:
    """Return the descriptor of a file in memory that holds ``content``."""
    descriptor = os.memfd_create("ood", os.MFD_CLOEXEC)
    with open(descriptor, "wb", closefd=False) as file:
        file.write(content)
    os.lseek(descriptor, 0, os.SEEK_SET)
    return descriptor


def read_memfd(descriptor: int) -> bytes:
    """Return the content of an in-memory file, leaving it open."""
    return os.pread(descriptor, os.fstat(descriptor).st_size, 0)
