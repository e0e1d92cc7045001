"""Formats notifications."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from ood.model.notify import ALL, DEFAULT_EVENTS, Event, NotifyTarget
from ood.notify.core.coalesce import Notification

CHAT_CHARACTERS_MAX = 1900
"""Longest text; Discord refuses more than 2000 characters."""

PROBLEM_OUTCOMES = ("failed", "refused", "ending", "expired")
"""Certificate outcomes that need attention; the others resolve themselves."""


def wants(target: NotifyTarget, event: Event) -> bool:
    if target.apps and event.app not in target.apps:
        return False
    if ALL in target.events or event.kind in target.events:
        return True
    routine = event.kind == "certificate" and event.data.get("outcome") not in PROBLEM_OUTCOMES
    return not target.events and event.kind in DEFAULT_EVENTS and not routine


def sentence(batch: Notification, host: str) -> str:
    """Format a notification as a human-readable sentence."""
    text = f"[{host}] {batch.event.text}"
    if batch.count > 1:
        text += f" ({batch.count} such events since {batch.since})"
    return text if len(text) <= CHAT_CHARACTERS_MAX else text[: CHAT_CHARACTERS_MAX - 1] + "…"


def fields(batch: Notification, host: str) -> dict[str, Any]:
    """Format a notification as machine-readable fields."""
    plain: dict[str, Any] = msgspec.to_builtins(batch.event)
    return {**plain, "count": batch.count, "since": batch.since or batch.event.time, "host": host}


def chat(batch: Notification, host: str) -> dict[str, Any]:
    """Return the body for chats, including the fields for programs.

    Slack and Mattermost read ``text`` (with & < > as control characters), Discord reads
    ``content``. An app's name or error can't trigger a mention of the whole channel.
    """
    content = sentence(batch, host)
    text = content.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
    return {
        "text": text,
        "content": content,
        "allowed_mentions": {"parse": []},
        "event": fields(batch, host),
    }


def environment(batch: Notification, host: str) -> Mapping[str, str]:
    """Return the environment variables for a command."""
    plain = fields(batch, host)
    names = ("id", "time", "kind", "app", "text", "count", "host")
    return {f"OOD_EVENT_{name.upper()}": str(plain[name]).replace("\0", "") for name in names}
