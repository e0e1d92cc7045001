"""Records of what an app needs from its server besides ood: its user, a crontab and nginx."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TypeVar

import msgspec

from ood.common.atomic import replace_file
from ood.errors import StoreError
from ood.model.data.snapshots import DataGap

DIRECTORY = "surroundings"
"""In a saved app, and in the state directory with a subdirectory for each restored app."""
RECORD = "record.json"
NGINX, SERVED = "nginx", "served"
"""Beside the record: nginx's files and the directories that it serves, below their whole paths."""
CRONTAB = "crontab"
"""Beside the record of a restored app."""
WEB_USER = "www-data"
"""The user and group of nginx's workers, which every Debian has."""

T = TypeVar("T")


class Account(msgspec.Struct, frozen=True, kw_only=True):
    """An app's system user that ood didn't create, without its password, keys and privileges.

    :ivar admits_web_user: whether :data:`WEB_USER` is in its group.
    :ivar in_web_group: whether it is in the group of :data:`WEB_USER`.
    :ivar crontab: empty if it has no jobs.
    """

    name: str
    home: str
    home_mode: int
    shell: str
    admits_web_user: bool = False
    in_web_group: bool = False
    crontab: str = ""


class Front(msgspec.Struct, frozen=True, kw_only=True):
    """The sites of nginx that lead to an app.

    :ivar has_rules: whether they may do more than pass every request on.
    :ivar digest: the same for sites with the same rules; empty if these are unknown.
    """

    has_rules: bool
    digest: str = ""


UNKNOWN_FRONT = Front(has_rules=True)


class NginxSetup(msgspec.Struct, frozen=True, kw_only=True):
    """All that nginx's files need in order to work on another server.

    :ivar packages: those of nginx, its modules and certbot.
    :ivar settings: ood's ports beside nginx.
    """

    packages: tuple[str, ...]
    settings: Mapping[str, str | int | None]


class Surroundings(msgspec.Struct, frozen=True, kw_only=True):
    """The surroundings of a saved app. Only a backup has nginx's files and directories.

    :ivar served: the paths of directories that are served for the app, by the name of their copy.
    :ivar users: the names of the files' owners, by ID; likewise ``groups``.
    """

    account: Account | None = None
    front: Front | None = None
    nginx: NginxSetup | None = None
    served: Mapping[str, str] = {}
    users: Mapping[int, str] = {}
    groups: Mapping[int, str] = {}


class Leftovers(msgspec.Struct, frozen=True, kw_only=True):
    """What the service has left to ``ood restore``, which may write to ``/etc`` and start units.

    Each gap is set while that part is missing.

    :ivar time: when the app was saved.
    :ivar user: whom the crontab is for.
    :ivar link_key: the app's ``linkKey`` for as long as it is only private for lack of ``front``.
    """

    time: str
    front: Front | None = None
    nginx: NginxSetup | None = None
    user: str = ""
    link_key: str = ""
    front_gap: DataGap | None = None
    served_gap: DataGap | None = None
    crontab_gap: DataGap | None = None

    @property
    def gaps(self) -> list[DataGap]:
        return [gap for gap in (self.front_gap, self.served_gap, self.crontab_gap) if gap]


def read_record(directory: Path, kind: type[T]) -> T | None:
    """Return the record in a directory, if any.

    :raises StoreError: there is one, but it is unreadable.
    """
    try:
        return msgspec.json.decode((directory / RECORD).read_bytes(), type=kind)  # noqa: TID251 - ood's own record
    except FileNotFoundError:
        return None
    except (OSError, msgspec.MsgspecError) as error:
        raise StoreError(f"can't read {directory / RECORD}: {error}") from None


def write_record(directory: Path, record: Surroundings | Leftovers, *, durable: bool) -> None:
    directory.mkdir(mode=0o700, exist_ok=True)
    replace_file(directory / RECORD, msgspec.json.encode(record), durable=durable)
