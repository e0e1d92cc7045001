"""What ood reports about saving and replacing a site's data."""

from __future__ import annotations

import msgspec


class Gap(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Something that a site needs, and that its copies, backups and moves don't contain.

    :ivar app: the site; empty for the service's own settings.
    :ivar text: what is missing, as a sentence without the site's name.
    :ivar hint: the command that helps; may be empty.
    """

    app: str
    text: str
    hint: str = ""


class Replaced(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """Result of replacing a site's data.

    :ivar copy: name of the copy with its previous data; empty if it had none.
    :ivar undo: the command that brings that data back; empty if there is no copy.
    :ivar notes: what the user has to know or do, as sentences.
    """

    copy: str = ""
    undo: str = ""
    notes: tuple[str, ...] = ()
