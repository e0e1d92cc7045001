"""The settings of the watch after each deployment.

A project's ``ood.json`` can't set them: a release must not turn off the protection against itself.
"""

from dataclasses import replace
from typing import Annotated, Any

from ood.model.settings.key import Group, Key, Needs
from ood.model.settings.requirements import RequirementSettings
from ood.model.values import kinds

WATCH_MS_MAX = 15 * 60_000
"""Longest comparison of all routes: a busy one's statistics reach back only 15 minutes."""


def _watch_ms(value: Any) -> int:
    milliseconds: int = kinds.DURATION.parse(value)
    if milliseconds > WATCH_MS_MAX:
        raise ValueError(f"{kinds.show_value(value)} is too long")
    return milliseconds


_WATCH_DURATION = replace(
    kinds.DURATION,
    parse=_watch_ms,
    allowed=f"milliseconds, or a number with ms, s or m; at most {WATCH_MS_MAX // 60_000}m",
    json_schema={**kinds.DURATION.json_schema, "maximum": WATCH_MS_MAX},
)


class ReleaseWatchSettings(RequirementSettings, frozen=True, kw_only=True):
    """An app's settings for judging new releases, and rolling them back."""

    release_watch: Annotated[
        int,
        Key(
            _WATCH_DURATION,
            "How long ood compares a new release's routes with the previous release, and --wait "
            "waits; routes without requests are watched for up to a day. 0 turns this off.",
            needs=Needs.NOTHING,
            group=Group.SOURCE,
        ),
    ] = 5 * 60_000
    auto_rollback: Annotated[
        bool | None,
        Key(
            kinds.BOOLEAN,
            "Whether ood returns to the previous release if a new one makes a route fail, and that "
            "is safe.",
            needs=Needs.NOTHING,
            group=Group.SOURCE,
            stays=True,
        ),
    ] = None

    @property
    def rolls_back_automatically(self) -> bool:
        return self.auto_rollback is not False
