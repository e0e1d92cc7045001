"""The settings for previews of an app's branches. Only administrators can change them."""

import re
from collections.abc import Mapping
from typing import Annotated

from ood.model.apps.program import TEXTS
from ood.model.settings.key import Group, Holds, Key, Needs
from ood.model.settings.tasks import TaskSettings
from ood.model.values import kinds
from ood.model.values.kinds import BOOLEAN, TEXT, ValueType, checked_text
from ood.model.values.names import APP, DOMAIN

PREVIEWS_MAX = 100
"""Maximum number of previews: each has a user, a port and databases of its own."""
DAYS_MAX = 365
"""Maximum lifetime of an idle preview; use a clone for anything longer."""

_PATTERNS = kinds.list_of(kinds.as_text, "patterns such as feature/*,fix/*")
_SECRET = checked_text(
    re.compile(r"[!-~]{8,}").fullmatch,
    "is too short or contains invalid characters",
    "at least 8 ASCII characters, without spaces",
)
_FORGE_URL = checked_text(
    re.compile(r"https?://[\w.-]+(:\d{1,5})?(/[\w./-]*)?", re.ASCII).fullmatch,
    "is not a URL without credentials",
    "a URL such as https://git.example.com",
)


def _option(kind: ValueType, doc: str, holds: Holds = Holds.TEXT, *, stays: bool = False) -> Key:
    return Key(kind, doc, holds=holds, needs=Needs.NOTHING, group=Group.PREVIEWS, stays=stays)


def _record(kind: ValueType, doc: str) -> Key:
    return Key(kind, doc, holds=Holds.NAMES, needs=Needs.NOTHING, set_by="ood preview")


class PreviewSettings(TaskSettings, frozen=True, kw_only=True):
    """An app's settings for previews of its git branches."""

    preview_branches: Annotated[
        tuple[str, ...],
        _option(
            _PATTERNS,
            "Branches that get a preview. Unsetting this removes all previews.",
            Holds.NAMES,
            stays=True,
        ),
    ] = ()
    preview_from: Annotated[
        str | None,
        _option(APP, "App that previews are cloned from; by default this app.", Holds.NAMES),
    ] = None
    preview_data: Annotated[
        bool,
        _option(
            BOOLEAN, "Whether new previews get a copy of the original app's files and databases."
        ),
    ] = False
    preview_secrets: Annotated[
        bool, _option(BOOLEAN, "Whether new previews get the original app's environment variables.")
    ] = False
    preview_unisolated: Annotated[
        bool,
        _option(
            BOOLEAN,
            "Whether new previews run without isolation, restricted only as the original app is.",
        ),
    ] = False
    preview_domain: Annotated[
        str | None,
        _option(DOMAIN, "Parent domain of the previews; by default the app's domain.", Holds.NAMES),
    ] = None
    preview_password: Annotated[
        str | None,
        _option(
            _SECRET,
            "Password of all previews. Unset it to generate a new one.",
            Holds.CREDENTIALS,
            stays=True,
        ),
    ] = None
    previews_max: Annotated[
        int, _option(kinds.integer(1, PREVIEWS_MAX), "Maximum number of previews.")
    ] = 5
    preview_days: Annotated[
        int,
        _option(
            kinds.integer(1, DAYS_MAX),
            "Number of days without a push after which a preview is removed.",
            stays=True,
        ),
    ] = 7
    preview_size: Annotated[
        int,
        _option(
            kinds.SIZE,
            "Disk usage above which a preview is removed.",
            stays=True,
        ),
    ] = 3 << 30
    forge_token: Annotated[
        str | None,
        _option(
            _SECRET,
            "API token of the git server, used to report previews as commit statuses.",
            Holds.CREDENTIALS,
        ),
    ] = None
    forge_url: Annotated[
        str | None,
        _option(
            _FORGE_URL, "Base URL of the git server; by default the host in source.", Holds.LOCATION
        ),
    ] = None
    forge_token_servers: Annotated[
        Mapping[str, str], _record(TEXTS, "The git server that each forgeToken was set for.")
    ] = {}
    preview_of: Annotated[str | None, _record(APP, "The app that this one is a preview of.")] = None
    preview_branch: Annotated[str, _record(TEXT, "The branch that this preview shows.")] = ""
    preview_pushed: Annotated[
        int, _record(kinds.integer(0, 1 << 36), "Unix time of this preview's last push.")
    ] = 0
