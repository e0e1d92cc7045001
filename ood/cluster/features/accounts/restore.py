"""Keeps a restored cluster from accepting credentials that were revoked after its backup."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path

from ood.api.access.account_files import read_accounts
from ood.api.users import StoredUser
from ood.cluster.features.accounts.replica import KEYS
from ood.common.paths import USERS_FILE
from ood.model.access.restored_users import suspend_users


def without_credentials(values: Mapping[str, bytes], home: Path) -> dict[str, bytes]:
    """Return a backup's shared values without tokens and SSH keys, and with users suspended.

    :param home: the state directory of this server, whose own users stay as they are.
    """
    users = home / USERS_FILE
    own = read_accounts(users, StoredUser, "the web interface's users", "and with it all users")
    restored = dict(values)
    for key in (key for key in values if key.startswith(KEYS)):
        table = json.loads(values[key])  # noqa: TID251 - ood's own record
        accounts = table["accounts"] if key == KEYS + users.stem else {}
        # Under a name that was ever removed, the cluster's record replaces a member's.
        kept = {n: accounts[n] for n in accounts if n not in own or n in table["removed"]}
        restored[key] = json.dumps({**table, "accounts": suspend_users(kept)}).encode()
    return restored
