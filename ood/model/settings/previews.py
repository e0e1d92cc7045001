"""The settings for previews of an app's branches. Only administrators can change them."""

import re
from typing import Annotated

from ood.model.settings.key import Group, Key, Needs
from ood.model.settings.tasks import TaskSettings
from ood.model.values import kinds
from ood.model.values.kinds import BOOLEAN, TEXT, ValueType, checked_text
from ood.model.values.names import APP, DOMAIN

PREVIEWS_MAX = 100
"""Each has a user, a port and databases of its own."""
DAYS_MAX = 365
"""What has to last longer is a clone."""

_PATTERNS = kinds.list_of(kinds.as_text, "patterns such as feature/*,fix/*")
_SECRET = checked_text(
    re.compile(r"[!-~]{8,}").fullmatch,
    "is too short, or has other characters",
    "at least 8 ASCII characters, without spaces",
)
_FORGE_URL = checked_text(
    re.compile(r"https?://[\w.-]+(:\d{1,5})?(/[\w./-]*)?", re.ASCII).fullmatch,
    "is not a URL without a login",
    "a URL such as https://git.example.com",
)


def _option(kind: ValueType, doc: str, *, secret: bool = False) -> Key:
    return Key(kind, doc, needs=Needs.NOTHING, group=Group.PREVIEWS, secret=secret)


def _record(kind: ValueType, doc: str) -> Key:
    return Key(kind, doc, needs=Needs.NOTHING, set_by="ood preview")


class PreviewSettings(TaskSettings, frozen=True, kw_only=True):
    preview_branches: Annotated[
        tuple[str, ...],
        _option(_PATTERNS, "Branches that get a preview; unsetting it removes all previews."),
    ] = ()
    preview_from: Annotated[
        str | None, _option(APP, "The app that previews are cloned from; by default this one.")
    ] = None
    preview_data: Annotated[
        bool, _option(BOOLEAN, "Whether new previews get their original's files and databases.")
    ] = False
    preview_secrets: Annotated[
        bool, _option(BOOLEAN, "Whether new previews get their original's environment variables.")
    ] = False
    preview_unisolated: Annotated[
        bool, _option(BOOLEAN, "Whether new previews are no more restricted than their original.")
    ] = False
    preview_domain: Annotated[
        str | None, _option(DOMAIN, "Previews are subdomains of this; by default of the app's.")
    ] = None
    preview_password: Annotated[
        str | None,
        _option(_SECRET, "The password of all previews; unset it to get a new one.", secret=True),
    ] = None
    previews_max: Annotated[
        int, _option(kinds.integer(1, PREVIEWS_MAX), "Maximum number of previews.")
    ] = 5
    preview_days: Annotated[
        int, _option(kinds.integer(1, DAYS_MAX), "Days that a preview lasts without a push.")
    ] = 7
    preview_size: Annotated[
        int, _option(kinds.SIZE, "Disk space above which a preview is removed.")
    ] = 3 << 30
    forge_token: Annotated[
        str | None,
        _option(_SECRET, "The git server's token for previews' commit statuses.", secret=True),
    ] = None
    forge_url: Annotated[
        str | None,
        _option(_FORGE_URL, "The git server's home page; by default the host of the source."),
    ] = None
    preview_of: Annotated[str | None, _record(APP, "The app that this one is a preview of.")] = None
    preview_branch: Annotated[str, _record(TEXT, "The branch that this preview shows.")] = ""
    preview_pushed: Annotated[
        int, _record(kinds.integer(0, 1 << 36), "Unix time of this preview's last push.")
    ] = 0
