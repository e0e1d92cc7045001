"""Events, and the notification channels (targets) in the setting ``notify``.

A target's URL is a secret, because anybody who knows it can write into the chat. URLs and passwords
are stored as they are and shown as by :func:`mask_targets`; written back, a mask stands for what is
stored.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Callable, Mapping
from typing import Any
from urllib.parse import SplitResult, urlsplit

import msgspec

from ood.errors import Fault, InvalidError
from ood.model.monitoring.mail import ADDRESS, SMTP, SmtpServer
from ood.model.values import kinds as valuetypes
from ood.model.values.arguments import ARGUMENTS
from ood.model.values.kinds import ValueType
from ood.model.values.names import APPS

KINDS: Mapping[str, str] = {
    "worker": "a worker changed state",
    "death": "a worker exited unexpectedly",
    "errored": "an app's workers or a cluster daemon kept exiting soon after starting",
    "recovered": "an errored app responds again, or all cluster daemons are running again",
    "restart": "a rolling restart started, progressed or finished",
    "deploy": "a deployment or a rollback finished",
    "configured": "an app or the settings were changed, added or removed",
    "certificate": "a certificate was issued, or a request for one failed",
    "backup": "backups or their tests failed or are working again",
    "health": "an upstream or load balancer server went up or down",
    "security": "a critical vulnerability, an automatic security update, or an intrusion alert",
    "version": "a newer version of an app is available",
    "freed": "ood removed some of its own files to free disk space",
    "problem": "a problem began, is still unresolved after a day, or was resolved",
    "outage": "ood is running again after a crash or a power failure",
}


class Event(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An event in the service, such as a deployment or a worker's crash.

    :ivar id: increases with each event of this run of the service.
    :ivar time: RFC 3339 in UTC with milliseconds.
    :ivar kind: one of :data:`KINDS`.
    :ivar app: the app's name; empty if it concerns none.
    :ivar text: one sentence for people.
    :ivar data: related plain JSON values; never a secret.
    """

    id: int
    time: str
    kind: str
    app: str
    text: str
    data: Mapping[str, Any] = {}


RESTART_AFTER_OUTAGE = "restartAfterOutage"
"""The ``cause`` of the one kind of restart that every channel hears of by default."""
TARGETS_MAX = 16
"""Maximum number of targets; each may have its own queue."""
ALL = "all"
ATTENTION = "attention"
"""Selects what a person wants to hear: deployments, and one message for each cause of trouble."""
DEFAULT_EVENTS = (
    *("problem", "outage", "death", "errored", "recovered"),
    *("deploy", "certificate", "backup", "security"),
)
"""Default events of programs and webhooks: those that may need attention."""
SELECTORS = (*KINDS, ATTENTION, ALL)
URL_KINDS = ("webhook", "apprise", "heartbeat")
TARGET_KINDS = ("email", *URL_KINDS, "command")
MASK = "/***"
FINGERPRINT_DIGITS = 6
"""Enough to distinguish a service's targets, too few to guess the URL."""
_APPRISE_URL = re.compile(r"[a-z][a-z0-9]{1,31}://[!-~]*")


class NotifyTarget(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A notification channel: an email address, chat, webhook, heartbeat URL or program.

    Exactly one of :data:`TARGET_KINDS` is set.

    :ivar command: the program and its arguments; it gets the event as JSON on stdin.
    :ivar webhook: the URL to which the event is posted as JSON.
    :ivar email: the recipient's address.
    :ivar smtp: the server that takes the e-mail; None: the machine's sendmail.
    :ivar sender: the e-mail's sender; empty: one that the mail server is likely to accept.
    :ivar apprise: a URL for the program apprise.
    :ivar heartbeat: a URL that gets no messages, but is called regularly while ood is well.
    :ivar events: some of :data:`SELECTORS`; empty: see :attr:`selected`.
    :ivar apps: names of apps; empty: all apps, and ood itself.
    """

    command: tuple[str, ...] = ()
    webhook: str = ""
    email: str = ""
    smtp: SmtpServer | None = None
    sender: str = ""
    apprise: str = ""
    heartbeat: str = ""
    events: tuple[str, ...] = ()
    apps: tuple[str, ...] = ()

    @property
    def kind(self) -> str:
        return next(kind for kind in TARGET_KINDS if getattr(self, kind))

    @property
    def url(self) -> str:
        return self.webhook or self.apprise or self.heartbeat

    @property
    def shown(self) -> str:
        """The target without secrets."""
        return mask_url(self.url) if self.url else self.email or self.command[0]

    @property
    def selected(self) -> tuple[str, ...]:
        """The selectors in effect; empty stands for :data:`DEFAULT_EVENTS`."""
        return self.events or ((ATTENTION,) if self.email or self.apprise else ())

    @property
    def hears_problems(self) -> bool:
        wants = not self.events or not {"problem", ATTENTION, ALL}.isdisjoint(self.events)
        return wants and not self.heartbeat

    @property
    def id(self) -> str:
        """Identifies who gets which messages; it stays when the mail server changes."""
        parts = (self.kind, getattr(self, self.kind), sorted(self.events), sorted(self.apps))
        return _fingerprint(json.dumps(parts))


class TargetStatus(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A notification channel and its delivery state, without secrets.

    :ivar id: identifies the target.
    :ivar kind: email, webhook, apprise, heartbeat or command.
    :ivar target: its address, without secrets.
    :ivar via: for e-mail, the SMTP server or ``sendmail``.
    :ivar events: the events that it gets; empty: the default ones.
    :ivar apps: the apps that it hears about; empty: all, and the machine.
    :ivar waiting: the number of messages that this machine has yet to deliver.
    :ivar error: why the last attempt failed; empty if it didn't.
    """

    id: str
    kind: str
    target: str
    via: str = ""
    events: tuple[str, ...] = ()
    apps: tuple[str, ...] = ()
    waiting: int = 0
    error: str = ""


def target_status(target: NotifyTarget, waiting: int = 0, error: str = "") -> TargetStatus:
    """Return the status of a notification channel, with its URL masked."""
    return TargetStatus(
        id=target.id,
        kind=target.kind,
        target=" ".join(target.command) or target.shown,
        via=target.smtp.shown if target.smtp else "sendmail" if target.email else "",
        events=target.selected,
        apps=target.apps,
        waiting=waiting,
        error=error,
    )


def _fingerprint(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:FINGERPRINT_DIGITS]


def _split(url: str) -> SplitResult:
    """Split a URL without its login, in which only some versions of Python accept brackets."""
    return urlsplit(re.sub(r"^(\w+://)[^/?#]*@", r"\1", url))


def mask_url(url: str) -> str:
    """Hide everything in ``url`` except the scheme and, for the web, the host."""
    scheme = url.partition(":")[0].lower()
    if scheme not in {"http", "https"}:  # Apprise has tokens in place of the host
        return f"{scheme}:/{MASK}#{_fingerprint(url)}"
    parts = _split(url)
    host = f"[{parts.hostname}]" if ":" in (parts.hostname or "") else parts.hostname
    port = f":{parts.port}" if parts.port else ""
    return f"{scheme}://{host}{port}{MASK}#{_fingerprint(url)}"


def _with_url(target: NotifyTarget, url: str) -> NotifyTarget:
    return msgspec.structs.replace(target, **{target.kind: url})


def mask_targets(targets: tuple[NotifyTarget, ...]) -> tuple[NotifyTarget, ...]:
    """Return notification channels with their URLs and passwords masked."""

    def hide(target: NotifyTarget) -> NotifyTarget:
        if target.smtp is not None:
            return msgspec.structs.replace(target, smtp=target.smtp.masked)
        return _with_url(target, mask_url(target.url)) if target.url else target

    return tuple(map(hide, targets))


def unmask_targets(
    targets: tuple[NotifyTarget, ...], stored: tuple[NotifyTarget, ...]
) -> tuple[NotifyTarget, ...]:
    """Return notification channels with the stored secret in place of each mask.

    :raises InvalidError: a mask matches nothing that is stored.
    """
    urls = {mask_url(target.url): target.url for target in stored if target.url}
    servers = [target.smtp for target in reversed(stored)]

    def restore(target: NotifyTarget) -> NotifyTarget:
        if target.smtp is not None:
            return msgspec.structs.replace(target, smtp=target.smtp.unmasked(servers, "notify"))
        if MASK + "#" not in target.url:
            return target
        if target.url not in urls:
            problem = f"{target.url} is a masked URL that matches no stored URL"
            raise InvalidError([Fault("notify", problem, "the full URL")])
        return _with_url(target, urls[target.url])

    return tuple(map(restore, targets))


def _web_url(key: str) -> Callable[[Any], str]:
    def parse(value: Any) -> str:
        url = valuetypes.TEXT.parse(value)
        try:
            parts = _split(url)
            is_valid = parts.scheme in {"http", "https"} and parts.hostname and parts.port != 0
        except ValueError:
            is_valid = False
        if not is_valid or not url.isascii() or " " in url:
            raise ValueError(f"{key} is not a URL that begins with http:// or https://")
        return str(url)

    return parse


def _apprise(value: Any) -> str:
    url = str(valuetypes.TEXT.parse(value))
    if not _APPRISE_URL.fullmatch(url):
        raise ValueError("apprise is not a URL such as tgram://TOKEN/CHAT")
    return _web_url("apprise")(url) if url.startswith(("http:", "https:")) else url


def _event(value: Any) -> str:
    if not isinstance(value, str) or value not in SELECTORS:
        raise ValueError(f"unknown event {json.dumps(value)}; choose from {', '.join(SELECTORS)}")
    return value


_PARSERS: Mapping[str, Callable[[Any], Any]] = {
    "command": ARGUMENTS.parse,
    "webhook": _web_url("webhook"),
    "email": ADDRESS.parse,
    "smtp": SMTP.parse,
    "sender": ADDRESS.parse,
    "apprise": _apprise,
    "heartbeat": _web_url("heartbeat"),
    "events": valuetypes.list_of(_event, "").parse,
    "apps": APPS.parse,
}


def _target(value: Any) -> NotifyTarget:
    kinds = ", ".join(TARGET_KINDS)
    if not isinstance(value, dict):
        raise ValueError(f"a notification channel must be an object with one of {kinds}")
    unknown = [key for key in value if key not in _PARSERS]
    if unknown:
        raise ValueError(
            f"unknown key {json.dumps(unknown[0])}; a notification channel accepts "
            f"{', '.join(_PARSERS)}"
        )
    target = NotifyTarget(**{key: _PARSERS[key](item) for key, item in value.items()})
    if sum(bool(getattr(target, kind)) for kind in TARGET_KINDS) != 1:
        raise ValueError(f"a notification channel needs exactly one of {kinds}")
    if (target.smtp or target.sender) and not target.email:
        raise ValueError("only email channels have a mail server and a sender")
    if target.heartbeat and (target.events or target.apps):
        raise ValueError("a heartbeat gets no messages, so it has no events or apps")
    return target


def _targets(value: Any) -> tuple[NotifyTarget, ...]:
    if isinstance(value, str):
        value = valuetypes.from_json(value)
    value = [value] if isinstance(value, dict) else value
    if not isinstance(value, list | tuple):
        raise ValueError("is not a list of notification channels")
    if len(value) > TARGETS_MAX:
        raise ValueError(f"has {len(value)} channels, more than {TARGETS_MAX}")
    return tuple(map(_target, value))


_TEXT = {"type": "string"}
_TEXTS = {"type": "array", "items": _TEXT}

TARGET_SCHEMA: dict[str, Any] = {
    "type": "object",
    "properties": {
        "command": _TEXTS,
        **dict.fromkeys((*URL_KINDS, "email", "sender"), _TEXT),
        "smtp": SMTP.json_schema,
        "events": {"type": "array", "items": {"enum": list(SELECTORS)}},
        "apps": _TEXTS,
    },
    "additionalProperties": False,
}
NOTIFY = ValueType(
    _targets,
    'a list of {"email": ADDRESS}, {"webhook": URL}, {"apprise": URL}, {"heartbeat": URL} or '
    '{"command": [PROGRAM, ...]}, optionally with "events" and "apps"',
    {"type": "array", "maxItems": TARGETS_MAX, "items": TARGET_SCHEMA},
)
