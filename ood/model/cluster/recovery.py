"""The ways back to service after a cluster has lost its quorum, or a standby its leader."""

from __future__ import annotations

from datetime import datetime
from shlex import quote

import msgspec

from ood.errors import LossyRemedy, Remedy
from ood.text.durations import rough_duration

LEAVE = "sudo ood cluster leave --force"
JOIN = "sudo ood cluster join HOST --token TOKEN --apps keep"
RECOVER = LossyRemedy(
    "if the other servers are gone for good, continue here without the data that only they have",
    "sudo ood cluster recover",
)
QUORUM_REMEDIES = (Remedy("start or reconnect the other servers, which loses nothing"), RECOVER)


class LocalCopy(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """This server's copy of the data of an app with a standby.

    :ivar current_at: when it was last in sync or in use, as RFC 3339; empty if that is unknown.
    :ivar running: whether the app is meant to run.
    """

    app: str
    current_at: str = ""
    running: bool = True


class RecoveryPlan(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """What this server has, if it is to continue without the other members.

    :ivar machine: its name in the cluster; like ``address``, empty if that is unknown.
    :ivar responding: the members that it can reach although it has no quorum.
    :ivar copies: its copies of the apps that have no leader.
    :ivar lost: for each app that it can't run without a backup, the member that had it.
    :ivar floating: the cluster's floating IPs.
    :ivar recovered: whether it has already created the new cluster, and is its only member.
    """

    machine: str = ""
    address: str = ""
    responding: tuple[str, ...] = ()
    copies: tuple[LocalCopy, ...] = ()
    lost: dict[str, str] = {}
    floating: tuple[str, ...] = ()
    recovered: bool = False


class MergedFiles(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The result of adding unsynced files to an app.

    :ivar added: the number of files that it lacked.
    :ivar conflicts: the number of those that are kept aside instead.
    :ivar missed: the members that don't respond, and may have more.
    """

    added: int = 0
    conflicts: int = 0
    missed: tuple[str, ...] = ()


def readmit_command(machine: str) -> str:
    return f"sudo ood cluster readmit {quote(machine)}"


def readmit_remedy(machine: str, successor: str) -> Remedy:
    text = f"to take {machine} back with its data, run on {successor}"
    return Remedy(text, readmit_command(machine))


def rejoin_command(host: str) -> str:
    """Return the command with which an old member joins a new cluster at ``host``."""
    return f"{LEAVE} && {JOIN.replace('HOST', quote(host or 'HOST'))}"


def describe_age(current_at: str, now: datetime) -> str:
    """Return a clause about a copy's age, to follow "the copy"."""
    if not current_at:
        return "is of unknown age"
    time = datetime.fromisoformat(current_at.replace("Z", "+00:00"))
    age = rough_duration((now - time).total_seconds())
    return f"was last up to date {age} ago, at {time:%Y-%m-%d %H:%M:%S} UTC"
