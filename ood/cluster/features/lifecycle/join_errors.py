"""Names the reasons why a machine's etcd can't become a member."""

from __future__ import annotations

from ood.errors import ConflictError, OodError, UnavailableError

TOO_OLD = "incompatible with current running cluster"
"""etcd's exit message if all members have a newer minor version than it has."""


def etcd_failure(reason: str) -> OodError:
    """Return the error for an etcd that has exited, or doesn't get ready."""
    if TOO_OLD in reason:
        return ConflictError(
            "the version of this server's etcd is incompatible with the cluster's, which rejects "
            "older versions: Debian 12 has 3.4, Debian 13 has 3.5",
            (
                "compare etcd --version on both servers, and put the cluster's version from "
                "etcd.io into /usr/local/bin here",
                "create the cluster on the server with the oldest etcd",
            ),
        )
    return UnavailableError(
        f"etcd can't be used: {reason}",
        "the servers must reach each other on TCP ports 2017 to 2019: check firewalls",
    )
