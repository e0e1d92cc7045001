"""Sandboxes the calling process, between its fork and the start of an app's program."""

from __future__ import annotations

import errno
import os
import resource
import stat
from collections.abc import Collection, Iterator
from contextlib import suppress

from ood.common import landlock
from ood.system.accounts import SystemUser
from ood.system.sandbox import namespaces, overlayroot, privatetmp
from ood.system.sandbox.paths import open_path, open_without_links, resolve_trusted_links
from ood.system.sandbox.policy import Sandbox, is_within


def mount(sandbox: Sandbox, account: SystemUser) -> None:
    """Give this process the mounts that ``sandbox`` needs: a private /tmp, a clone's overlay root.

    Call it after the fork, while the process is still root. It also drops the capability to mount.

    :raises OSError: the kernel refused.
    """
    if sandbox.private or sandbox.own_sockets:
        namespaces.unshare()
    if sandbox.own_sockets:
        overlayroot.enter(sandbox, account)
    privatetmp.mount(sandbox)
    namespaces.drop_mount_capability()


def enter(sandbox: Sandbox, *, own_links: bool) -> None:
    """Restrict this process permanently to ``sandbox``, as far as the kernel supports it.

    :param own_links: whether to follow this user's own symbolic links in the granted paths. That is
        unsafe for an app's user, who could replace such a path with a link to anywhere.
    :raises OSError: the kernel refused something that it supports.
    """
    if sandbox.umask is not None:
        os.umask(sandbox.umask)
    if sandbox.tasks is not None:
        _, most = resource.getrlimit(resource.RLIMIT_NPROC)
        limit = sandbox.tasks if most < 0 else min(sandbox.tasks, most)
        resource.setrlimit(resource.RLIMIT_NPROC, (limit, limit))
    for directory in sandbox.create:
        with suppress(OSError):  # it is a file, or the program reports that it is missing
            os.makedirs(directory, 0o700, exist_ok=True)
    sockets = list(privatetmp.host_sockets(sandbox))
    landlock.forbid_new_privileges()
    if abi := landlock.version():
        rules = landlock.Ruleset(abi, ~0, scoped=True)
        for path, permissions in _grants(sandbox, -1 if own_links else os.getuid()):
            _allow(rules, path, permissions)
        for program in sandbox.programs:
            _allow_program(rules, program)
        rules.enforce()
    for socket, link in sockets:  # only now, because the app's own links may lead anywhere
        privatetmp.link(socket, link)


def _grants(sandbox: Sandbox, distrusted: int) -> Iterator[tuple[str, int]]:
    """Yield paths without symbolic links, with their permissions."""

    def real(paths: Collection[str]) -> set[str]:
        return {resolve_trusted_links(path, distrusted) for path in paths}

    write = real(sandbox.write)
    excepted = write | real(sandbox.hidden)
    for root in real(sandbox.system):
        yield from ((path, landlock.RUN) for path in _without(root, excepted))
    yield from ((path, landlock.READ) for path in real(sandbox.read))
    yield from ((path, landlock.WRITE) for path in write)
    yield from ((path, landlock.RUN) for path in real(sandbox.run))


def _without(root: str, excepted: Collection[str]) -> Iterator[str]:
    """Yield paths that cover all below ``root`` but ``excepted``: Landlock has no exceptions."""
    below = {path for path in excepted if path != root and is_within(path, (root,))}
    if not below:
        yield root
        return
    with suppress(OSError):  # it is missing, or closed to this user
        for name in os.listdir(root):
            path = os.path.join(root, name)
            if path not in below:
                yield from _without(path, below)


def _allow(rules: landlock.Ruleset, path: str, permissions: int) -> None:
    """Grant permissions on ``path``, unless it is missing or leads through a symbolic link."""
    with open_without_links(path) as descriptor:
        try:
            if descriptor is not None:
                rules.allow(descriptor, permissions)
        except OSError as error:
            if error.errno != errno.EBADFD:  # a namespace's file: Landlock doesn't restrict these
                raise


def _allow_program(rules: landlock.Ruleset, path: str) -> None:
    with open_path(path) as descriptor:
        if descriptor is None:
            return
        status = os.fstat(descriptor)
        is_writable = status.st_uid != 0 or status.st_mode & (stat.S_IWGRP | stat.S_IWOTH)
        if stat.S_ISREG(status.st_mode) and not is_writable:
            rules.allow(descriptor, landlock.RUN)
