"""Errors that a user can act on.

Each has a cause, details and remedies. The API returns them as fields of ``{"error": ...}``, and
the CLI writes each on a line of its own.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from shlex import quote
from typing import Any, TypeAlias, TypeVar

from ood.actions import RemedyAction, Steps, actions_of, command_of

_Error = TypeVar("_Error", bound="OodError")

_LOGIN = re.compile(r"""([a-zA-Z][\w+.-]{,30}://)([^\s/:"<>?#]*)(:[^\s/"<>?#]*)?@""")
"""Takes linear time, because it also reads what apps write."""
_APP = re.compile(r"^(ood (?:[a-z-]+ ){1,2})APP\b")
"""The placeholder as a command's first argument, so never within a value from a user or an app."""
_WEB_URL = re.compile(r"""https?://[^\s"<>]*""", re.IGNORECASE)


def mask_credentials(text: str) -> str:
    """Mask passwords in URLs, and with HTTP also the user and the query, which often are tokens."""
    if "@" in text:
        text = _LOGIN.sub(_masked, text)
    return _WEB_URL.sub(_without_query, text) if "?" in text else text


def _without_query(url: re.Match[str]) -> str:
    address, mark, query = url[0].partition("?")
    end = query[len(query.rstrip(":,.;)'")) :]  # of the sentence
    return f"{address}{mark}{'***' if query != end else ''}{end}"


def _masked(login: re.Match[str]) -> str:
    scheme, user, password = login.groups()
    if scheme.lower() in {"http://", "https://"}:
        return f"{scheme}***@"
    return f"{scheme}{user}:***@" if password else login[0]


def _with_app(steps: Steps, name: str) -> Steps:
    if isinstance(steps, str):
        return _APP.sub(lambda found: found[1] + quote(name), steps)
    return tuple(replace(one, app=name) if one.app == "APP" else one for one in actions_of(steps))


@dataclass(frozen=True, init=False)
class Remedy:
    """One way to resolve an error.

    :ivar text: what to do, or when the command helps.
    :ivar command: a shell command that does it, with capitals for values to fill in; may be empty.
    :ivar actions: the same for programs, step by step; empty unless ood can carry out all of them.
    """

    text: str
    command: str = ""
    actions: tuple[RemedyAction, ...] = field(default=(), compare=False)

    def __init__(
        self, text: str, command: Steps = "", actions: tuple[RemedyAction, ...] = ()
    ) -> None:
        """Derive the command from actions, if it is given as such.

        :param actions: for copies. They are dropped if the command has changed, as by masking, so
            that a button never does anything but what the command shows.
        """
        line, actions = command_of(command), actions_of(command) or actions
        object.__setattr__(self, "text", text)
        object.__setattr__(self, "command", line)
        object.__setattr__(self, "actions", actions if command_of(actions) == line else ())

    @classmethod
    def from_json(cls, fields: Mapping[str, Any]) -> Remedy:
        actions = tuple(map(RemedyAction.from_json, fields.get("actions", ())))
        return cls(fields["text"], fields["command"], actions)

    @property
    def steps(self) -> Steps:
        """What it does, to build another remedy from."""
        return self.actions or self.command

    def with_steps(self, steps: Steps) -> Remedy:
        return type(self)(self.text, steps)

    def __str__(self) -> str:
        """Return the remedy in one line, with the command last."""
        return ": ".join(filter(None, (self.text, self.command)))


class LossyRemedy(Remedy):
    """A remedy that loses data or protection, and so comes last. Its text says what it loses."""


Hint: TypeAlias = str | Remedy | Sequence[str | Remedy]
"""One remedy, or several with the likeliest first. A string is a remedy without a command."""


def remedies_of(hint: Hint) -> tuple[Remedy, ...]:
    """Return the distinct remedies in ``hint``, lossless ones first, with credentials masked."""
    given = (hint,) if isinstance(hint, str | Remedy) else hint
    remedies = (Remedy(entry) if isinstance(entry, str) else entry for entry in given)
    masked = (
        replace(each, text=mask_credentials(each.text), command=mask_credentials(each.command))
        for each in sorted(remedies, key=lambda remedy: isinstance(remedy, LossyRemedy))
    )
    return tuple(dict.fromkeys(filter(str, masked)))


def with_remedies(cause: str, remedies: Sequence[Remedy]) -> str:
    """Return a cause and its remedies in one line."""
    if not remedies:
        return cause
    separator = ";" if remedies[0].text else ":"
    return f"{cause.removesuffix('.')}{separator} {'; '.join(map(str, remedies))}"


class OodError(Exception):
    """An error with a cause, details and remedies, in all of which credentials are masked.

    :ivar message: the cause: one sentence on what is wrong, and where.
    :ivar details: further facts, such as the state that the failure has left.
    :ivar remedies: what to do about it, the likeliest first.
    :ivar packages: Debian packages that would help; the first available one is enough.
    :ivar is_transient: whether a download has failed in a way that may pass by itself.
    :cvar code: a stable, machine-readable identifier.
    :cvar http_status: the status of the API's response.
    """

    code = "failed"
    http_status = 500
    packages: tuple[str, ...] = ()
    details: tuple[str, ...] = ()
    is_transient = False

    def __init__(self, message: str, hint: Hint = "") -> None:
        self.message = mask_credentials(message)
        self.remedies = remedies_of(hint)
        super().__init__(self.message)

    @property
    def hint(self) -> str:
        """Details and remedies in one line, for logs and older clients; setting replaces both."""
        return "; ".join((*self.details, *map(str, self.remedies)))

    @hint.setter
    def hint(self, text: str) -> None:
        self.details = ()
        self.set_remedies(text)

    def set_remedies(self, *remedies: str | Remedy) -> None:
        self.remedies = remedies_of(remedies)

    def add_remedies(self, *remedies: str | Remedy) -> None:
        """Append remedies that are less likely to help than the present ones."""
        self.set_remedies(*self.remedies, *remedies)

    def with_details(self: _Error, *details: str) -> _Error:
        """Append details, and return this error."""
        added = map(mask_credentials, filter(None, details))
        self.details = tuple(dict.fromkeys((*self.details, *added)))
        return self

    def with_advice_of(self: _Error, cause: OodError) -> _Error:
        """Take over the details and remedies of ``cause`` ahead of its own; return this error."""
        self.details = (*cause.details, *self.details)
        self.set_remedies(*cause.remedies, *self.remedies)
        return self

    def name_app(self, name: str) -> None:
        """Replace the placeholder APP in suggested commands with the app's name."""
        self.remedies = tuple(
            remedy.with_steps(_with_app(remedy.steps, name)) for remedy in self.remedies
        )

    def json_fields(self) -> dict[str, object]:
        """Return the fields that every error has in JSON."""
        return {"code": self.code, "message": self.message, **self.advice_fields()}

    def advice_fields(self) -> dict[str, object]:
        """Return the JSON fields that accompany the cause, also in events."""
        return {
            "hint": self.hint,
            "details": list(self.details),
            "remedies": [asdict(remedy) for remedy in self.remedies],
        }

    def __str__(self) -> str:
        """Return the whole error in one line, for logs."""
        return f"{self.message} ({self.hint})" if self.hint else self.message


def advice_lines(details: Sequence[str], remedies: Sequence[str | Remedy]) -> list[str]:
    """Return the lines that are printed below an error's cause."""
    return [*(f"  {detail}" for detail in details), *(f"  - {remedy}" for remedy in remedies)]


class StartupError(OodError):
    """The service can't start here; nothing was changed."""

    code = "cannot_start"


class NotFoundError(OodError):
    """The requested app, release or other resource doesn't exist."""

    code = "not_found"
    http_status = 404


class ConflictError(OodError):
    """The request conflicts with the current state, such as a name already in use."""

    code = "conflict"
    http_status = 409


class DeletedAppError(ConflictError):
    """A name is taken by the data that a deleted app has left."""

    def __init__(self, name: str) -> None:
        free = "to free this one, add that app again, and delete it with its data (--purge)"
        message = f"the data of a deleted app named {name} still exists"
        super().__init__(message, ("choose another name", LossyRemedy(free)))


class ConcurrentChangeError(ConflictError):
    """A conditional update failed, because the value has changed since the client read it."""

    code = "changed"


class StoreError(OodError):
    """The document can't be read or written; it was left unchanged."""

    code = "store"


class WorkerError(OodError):
    """The app's workers failed.

    :ivar log: the app's last log lines.
    """

    code = "worker"
    http_status = 502

    def __init__(self, message: str, hint: Hint = "", log: tuple[str, ...] = ()) -> None:
        super().__init__(message, hint)
        self.log = tuple(map(mask_credentials, log))


class DataReplacedError(WorkerError):
    """A rollback has replaced the data of an app, which then didn't start."""

    def __init__(self, app: str, cause: OodError, undo: Steps) -> None:
        message = f"the data of {app} is replaced, but {cause.message}"
        super().__init__(message, Remedy("to undo that", undo))
        self.app = app

    def json_fields(self) -> dict[str, object]:
        return {**super().json_fields(), "dataReplaced": self.app}


class ReleaseError(WorkerError):
    """A release couldn't be created or found.

    :ivar log: the last lines of the command that failed.
    """

    code = "release"


class MissingProgramError(ReleaseError):
    """A release needs a program from one of Debian's packages."""

    def __init__(self, message: str, package: str, log: tuple[str, ...] = ()) -> None:
        hint = Remedy("install it, then repeat the command", f"apt install {quote(package)}")
        super().__init__(message, hint, log)
        self.packages = (package,)


class SourcesChangedError(ReleaseError):
    """The sources of the current release have changed or are gone, so it can't be built again."""

    code = "other_sources"


class NoReleaseError(ReleaseError):
    """There is no earlier release."""

    http_status = 409


class DataLossRiskError(ConflictError):
    """The operation needs a confirmation of its own, because it may lose data; nothing was done."""

    code = "unsafe"

    def __init__(self, message: str) -> None:
        super().__init__(
            message, LossyRemedy("to do it anyway, add --overwrite; that data may be lost")
        )


class SnapshotFailedError(ConflictError):
    """A command stopped before it could change any data, because its snapshot failed."""

    code = "snapshot_failed"


class PartlySavedError(OodError):
    """An app was saved without its own directory, which couldn't be read."""


class MissingPackagesError(OodError):
    """Required system packages aren't installed; nothing was done."""

    code = "missing_packages"
    http_status = 409

    def __init__(self, what: str, packages: tuple[str, ...], hint: Hint = "") -> None:
        """Report that the software ``what`` is missing.

        :param hint: how to install it, if the system has no package.
        """
        super().__init__(
            f"this server doesn't have {what}",
            hint or Remedy("install it", f"sudo apt install --no-remove {quote(packages[0])}"),
        )
        self.packages = packages


@dataclass(frozen=True)
class Choice:
    """A suggested answer to a question that ood asks the user.

    :ivar value: the answer as the option accepts it.
    :ivar text: its meaning, for somebody unfamiliar with Node.
    """

    value: str
    text: str


@dataclass(frozen=True)
class FrontendWithApi:
    """A front-end server and its API server, found in one repository.

    :ivar frontend: the directory of the server with the pages.
    :ivar api: the directory of its API.
    :ivar paths: path prefixes that the API handles.
    :ivar strip: whether to strip the prefix, because the API doesn't expect it.
    :ivar port: where it listens on the developer's machine; 0: unknown.
    """

    frontend: str
    api: str
    paths: tuple[str, ...]
    strip: bool
    port: int


class QuestionError(OodError):
    """A question to the user has to be answered first; nothing was done.

    :ivar option: the command line's option for the answer, without its dashes.
    :ivar choices: suggested answers, the best one first; empty for free text.
    :ivar site: a front end and its API, which can be created without an answer.
    """

    code = "question"
    http_status = 409

    def __init__(
        self,
        question: str,
        option: str,
        choices: tuple[Choice, ...] = (),
        site: FrontendWithApi | None = None,
    ) -> None:
        values = " or ".join(quote(choice.value) for choice in choices)
        super().__init__(question, f"answer with --{option} {values or 'VALUE'}")
        self.option = option
        self.choices = choices
        self.site = site


class LossError(QuestionError):
    """A command would lose something that its caller hasn't accepted to lose; nothing was done.

    :param choices: the losses, each preceded by the offer to avoid it, if there is one.
    :param accepted: the answers that the caller has given already.
    :param instead: the ways to avoid losses.
    :cvar KEEP: makes an offer's value out of the ID of its loss.
    """

    OPTION = "losses"
    KEEP = "keep"

    def __init__(
        self,
        message: str,
        choices: tuple[Choice, ...],
        accepted: Sequence[str],
        instead: Sequence[Remedy] = (),
    ) -> None:
        super().__init__(message, self.OPTION, choices)
        answer = ",".join((*accepted, *self.without_offers(each.value for each in choices)))
        accept = LossyRemedy(f"to accept the loss, repeat the command with --accept-loss {answer}")
        self.set_remedies(*instead, accept)

    @classmethod
    def without_offers(cls, values: Iterable[str]) -> list[str]:
        """Return the IDs of losses among the values of the choices."""
        return [value for value in values if not value.startswith(cls.KEEP)]


RETRY_SECONDS = 5
"""Default time after which to try again: most apps start within it."""


class UnavailableError(OodError):
    """The operation can't be done now, but may succeed later.

    :ivar retry_seconds: time after which to try again; 0 if ood won't solve the problem by itself.
    """

    code = "unavailable"
    http_status = 503

    def __init__(self, message: str, hint: Hint = "", retry_seconds: int = RETRY_SECONDS) -> None:
        super().__init__(message, hint)
        self.retry_seconds = retry_seconds


@dataclass(frozen=True)
class Fault:
    """An error in a user's input.

    :ivar key: the setting's key as the user writes it.
    :ivar problem: what is wrong with the value.
    :ivar allowed: valid values.
    """

    key: str
    problem: str
    allowed: str = ""

    def __str__(self) -> str:
        """Return the error as one clause, key first."""
        text = f"{self.key}: {self.problem}"
        return f"{text}; allowed: {self.allowed}" if self.allowed else text


class InvalidError(OodError):
    """The user's input is invalid; ``faults`` has all errors."""

    code = "invalid"
    http_status = 400

    def __init__(self, faults: list[Fault], hint: Hint = "") -> None:
        super().__init__("; ".join(str(fault) for fault in faults), hint)
        self.faults = tuple(faults)
