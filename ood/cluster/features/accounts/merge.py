"""Merges a member's users, tokens or SSH keys with the cluster's, without I/O.

An account is always taken as a whole, so no password or token ever gets another one's access.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Generic, TypeVar

import msgspec
from msgspec.structs import replace

from ood.api.access.tokens import StoredToken
from ood.api.commands.ssh_keys import StoredKey
from ood.api.users import StoredUser

REMOVALS_KEPT = 1000
"""Removals to remember for servers that upgrade or join later; they take about 100 kB."""

A = TypeVar("A", StoredUser, StoredToken, StoredKey)


class AccountTable(msgspec.Struct, Generic[A], frozen=True):
    """The cluster's users, tokens or SSH keys, by name.

    :ivar removed: the fingerprint of the account last removed under each name, oldest first.
    """

    accounts: dict[str, A] = {}
    removed: dict[str, bytes] = {}


class SyncState(msgspec.Struct, Generic[A], frozen=True):
    """A member's record of its last merge.

    :ivar base: the cluster's table then; None before the first merge.
    :ivar sent: changes since then that the cluster may have stored without confirming it.
    :ivar clashes: names under which this member keeps an account other than the cluster's.
    """

    base: AccountTable[A] | None = None
    sent: dict[str, A] = {}
    clashes: frozenset[str] = frozenset()


def limit_to(accounts: Mapping[str, A], grants: Collection[str]) -> dict[str, A]:
    """Reduce the accounts to those of ``grants`` that they were given explicitly."""
    return {
        name: replace(account, grants=tuple(g for g in account.grants or () if g in grants))
        for name, account in accounts.items()
    }


def _fingerprints(accounts: Mapping[str, A]) -> dict[str, bytes]:
    return {name: account.fingerprint for name, account in accounts.items()}


def admit(local: Mapping[str, A], shared: AccountTable[A]) -> dict[str, A]:
    """Return the accounts of a joining server, without those that the cluster supersedes.

    A former member has copies of accounts that have been changed or removed since it left.
    """
    known: dict[str, bytes] = shared.removed | _fingerprints(shared.accounts)
    fingerprints: set[bytes] = {*known.values(), *shared.removed.values()}
    return {
        name: account
        for name, account in local.items()
        if account.fingerprint not in fingerprints and (account.grants or name not in known)
    }


def pull(
    local: Mapping[str, A], state: SyncState[A], shared: AccountTable[A]
) -> tuple[dict[str, A], SyncState[A]]:
    """Apply the cluster's changes to a member's accounts, which keep their own unsent changes.

    If both have changed an account, a removal wins, or else the cluster's version.
    """
    base: AccountTable[A] = state.base or AccountTable()
    merged: dict[str, A] = {}
    clashes = set()
    for name in sorted({*local, *shared.accounts}):
        ours, theirs, before = local.get(name), shared.accounts.get(name), base.accounts.get(name)
        if name in state.sent and state.sent[name].same_as(theirs):
            before = state.sent[name]
        if name in shared.removed and shared.removed[name] != base.removed.get(name):
            chosen = theirs
        elif ours is None or theirs is None:
            chosen = None if before else ours or theirs
        elif not ours.same_as(theirs) and (before is None or name in state.clashes):
            chosen = ours
            clashes.add(name)
        else:
            chosen = ours.merged(theirs, before)
        if chosen is not None:
            merged[name] = chosen
    return merged, SyncState(shared, clashes=frozenset(clashes))


def push(
    local: Mapping[str, A], clashes: Collection[str], shared: AccountTable[A]
) -> AccountTable[A]:
    """Return the cluster's table with a member's changes; ``local`` is the result of a pull."""
    removed: dict[str, bytes] = dict(shared.removed)
    for name in shared.accounts:
        if name not in local:
            removed.pop(name, None)  # so that it becomes the newest
            removed[name] = shared.accounts[name].fingerprint
    return AccountTable(
        {name: (shared.accounts if name in clashes else local)[name] for name in local},
        dict([*removed.items()][-REMOVALS_KEPT:]),
    )
