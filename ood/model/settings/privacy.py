"""The settings that keep an app private until it is set up. Only administrators can change them."""

import re
from typing import Annotated

from ood.model.apps.types import HTTP_TYPES
from ood.model.settings.key import Group, Holds, Key, Needs, Restriction
from ood.model.settings.release_watch import ReleaseWatchSettings
from ood.model.values.kinds import BOOLEAN, TEXT, ValueType, checked_text

_PATH = checked_text(
    re.compile(r"/(?![/\\])[!-~]*").fullmatch, "{} is not a path", "a path such as /setup"
)
_REQUEST = checked_text(
    re.compile(r"off|GET /[!-~]*|(POST|PUT) /[!-~]*( [ -~]+)?").fullmatch,
    "{} is not a request",
    "GET and a path, POST or PUT with a path and a JSON body, or off",
)
_ANSWER = checked_text(
    re.compile(r"[2-4][0-9]{2}( .+)?").fullmatch,
    "{} doesn't begin with a status",
    "a status below 500, optionally followed by text from the body",
)


def _option(
    kind: ValueType, doc: str, holds: Holds = Holds.TEXT, *, for_proxy: bool = False
) -> Key:
    return Key(
        kind,
        doc,
        holds=holds,
        types=HTTP_TYPES,
        needs=Needs.NOTHING,
        for_proxy=for_proxy,
        group=Group.ACCESS,
    )


class PrivacySettings(ReleaseWatchSettings, frozen=True, kw_only=True):
    """An app's settings for being private, and for deciding whether it can be published."""

    private: Annotated[
        bool,
        Key(
            BOOLEAN,
            "Whether only visitors who have opened the app's private link get in.",
            types=HTTP_TYPES,
            needs=Needs.NOTHING,
            for_proxy=True,
            proxied=True,
            restriction=Restriction.APP,
            group=Group.ACCESS,
            stays=True,
        ),
    ] = False
    link_key: Annotated[
        str,
        Key(
            TEXT,
            "The secret in the link to a private app.",
            holds=Holds.CREDENTIALS,
            set_by="ood private",
            needs=Needs.NOTHING,
            for_proxy=True,
            restriction=Restriction.MINOR,
        ),
    ] = ""
    setup_path: Annotated[
        str,
        _option(
            _PATH,
            "Page that the private link leads to. Clones of an app that has one are private.",
            Holds.HTTP,
            for_proxy=True,
        ),
    ] = ""
    own_login: Annotated[
        bool,
        _option(
            BOOLEAN,
            "Whether the app has a login of its own. If not, ood publish requires an access rule.",
        ),
    ] = True
    admin_probe: Annotated[
        str,
        _option(
            _REQUEST,
            "Harmless request that shows whether anyone can administer the app, such as GET "
            "/flows.",
            Holds.HTTP,
        ),
    ] = ""
    admin_probe_answer: Annotated[
        str,
        _option(
            _ANSWER,
            "Response to adminProbe which means that anyone can: a status, and optionally text "
            "from the body.",
            Holds.HTTP,
        ),
    ] = "200"
