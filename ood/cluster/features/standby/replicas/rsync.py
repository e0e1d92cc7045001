"""Runs rsync as an app's user, on a connection that ood has opened and authenticated."""

from __future__ import annotations

import socket
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from pwd import getpwuid
from typing import Any

from twisted.internet.protocol import Factory

from ood.databases.clients import ClientRunner, DatabaseError
from ood.model.logins import ClientProgram
from ood.net.relay import RelayEnd
from ood.system.accounts import SystemUser

PARTIAL, VANISHED = 23, 24
"""rsync's exit statuses if it couldn't copy some files, and if some were deleted meanwhile."""
SUMMARY = "rsync error:"
"""Begins the line that only explains the exit status."""
UNLINKABLE = "failed to hard-link"
SILENT_SECONDS = 60
"""Time without a sign of the other rsync after which a copy is given up."""
OPTIONS = (
    "--recursive",
    "--links",
    "--perms",
    "--chmod=Du+w",  # the top of a read-only release lacks that
    "--times",
    "--omit-dir-times",  # only root can set those of a read-only release
    "--omit-link-times",
    "--modify-window=-1",  # compares nanoseconds
    "--sparse",
    "--delete",
    "--quiet",
    "--blocking-io",
    f"--timeout={SILENT_SECONDS}",
)
SENDER = 'cd "$0" && read -ra options && exec rsync --server --sender "${options[@]}"'
"""Runs a sender with the options in the first line of its input, which are never evaluated."""
REMOTE_SHELL = 'shift 3; echo "$*" >&{0}; exec 2>/dev/null; cat <&0 >&{0} & exec cat <&{0}'
"""Takes the place of ssh: sends that line to a descriptor, and then connects rsync with it."""


@contextmanager
def relayed_socket(reactor: Any) -> Iterator[tuple[int, RelayEnd]]:
    """Yield a socket for a child process, and the other end of it, which closes with the socket."""
    end = RelayEnd()
    ours, theirs = socket.socketpair()
    with theirs:
        with ours:
            ours.setblocking(False)
            factory = Factory.forProtocol(lambda: end)
            reactor.adoptStreamConnection(ours.fileno(), socket.AF_UNIX, factory)
        yield theirs.fileno(), end


def has_skipped_files(error: DatabaseError) -> bool:
    """Whether this end of a copy failed on some files; both ends get the same exit status."""
    if error.ended is None or error.ended.status != PARTIAL:
        return False
    return not all(line.startswith(SUMMARY) for line in error.ended.lines)


def has_failed_to_link(error: DatabaseError) -> bool:
    """Whether rsync has tried to hard-link one of root's symbolic links, which Linux forbids.

    It then creates the link, but reports an error, which may hide others. A second run tells.
    """
    return error.ended is not None and any(UNLINKABLE in line for line in error.ended.lines)


async def send(reactor: Any, connection: int, account: SystemUser, home: Path) -> None:
    """Let the rsync at the other end of a socket read what ``account`` can, from ``home``."""
    program = ClientProgram(arguments=("bash", "--norc", "-c", SENDER, str(home)))
    user = getpwuid(account.uid)
    await ClientRunner(reactor).run(program, user=user, stdin=connection, stdout=connection)


async def receive(
    reactor: Any, sender: RelayEnd, account: SystemUser, source: str, arguments: Sequence[str]
) -> None:
    """Copy a directory from :func:`send`, which itself reports the files that it can't read.

    :param arguments: further options, and the target.
    :raises DatabaseError: rsync failed.
    """
    try:
        with relayed_socket(reactor) as (connection, end):
            end.join(sender)
            shell = f"--rsh=bash --norc -c '{REMOTE_SHELL.format(connection)}'"
            command = ("rsync", *OPTIONS, shell, f"leader:{source}/", *arguments)
            await ClientRunner(reactor).run(
                ClientProgram(arguments=command), user=getpwuid(account.uid), pass_fds=(connection,)
            )
    except DatabaseError as error:
        has_finished = error.ended is not None and error.ended.status in {PARTIAL, VANISHED}
        if not has_finished or has_skipped_files(error):
            raise
    finally:
        sender.abort()
