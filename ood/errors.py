"""Errors that a user can act on.

Each says what is wrong, where, and what to do. The API returns ``{"error": {"code", "message",
"hint"}}``, the CLI writes one line to stderr, and ``twistd ood`` one line before it exits with
status 1.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from shlex import quote

_LOGIN = re.compile(r"""([a-zA-Z][\w+.-]{,30}://)([^\s/:"<>?#]*)(:[^\s/"<>?#]*)?@""")
"""Takes linear time, because it also reads what sites write."""
_APP = re.compile(r"(\bood (?:[a-z-]+ ){1,2})APP\b")
_WEB_URL = re.compile(r"""https?://[^\s"<>]*""", re.IGNORECASE)


def without_logins(text: str) -> str:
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


class OodError(Exception):
    """:ivar message: one sentence on what is wrong, and where. Credentials are masked, here and in
        ``hint``.
    :ivar hint: what to do about it; may be empty.
    :ivar packages: Debian packages that would help; the first available one is enough.
    :cvar code: a stable, machine-readable identifier.
    :cvar http_status: the status of the API's response.
    """

    code = "failed"
    http_status = 500
    packages: tuple[str, ...] = ()

    def __init__(self, message: str, hint: str = "") -> None:
        self.message = without_logins(message)
        self.hint = without_logins(hint)
        super().__init__(self.message)

    def name_app(self, name: str) -> None:
        """Replace the placeholder APP in suggested commands with the app's name."""
        self.message, self.hint = (
            _APP.sub(lambda found: found[1] + quote(name), text)
            for text in (self.message, self.hint)
        )

    def __str__(self) -> str:
        """Return message and hint in one line."""
        return f"{self.message} ({self.hint})" if self.hint else self.message


class StartupError(OodError):
    """The service can't start here; nothing was changed."""

    code = "cannot_start"


class NotFoundError(OodError):
    code = "not_found"
    http_status = 404


class ConflictError(OodError):
    """The request conflicts with the current state, such as a name already in use."""

    code = "conflict"
    http_status = 409


class ChangedError(ConflictError):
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

    def __init__(self, message: str, hint: str = "", log: tuple[str, ...] = ()) -> None:
        super().__init__(message, hint)
        self.log = tuple(map(without_logins, log))


class ReleaseError(WorkerError):
    """A release couldn't be created or found.

    :ivar log: the last lines of the command that failed.
    """

    code = "release"


class MissingProgramError(ReleaseError):
    """A release needs a program from one of Debian's packages."""

    def __init__(self, message: str, package: str, log: tuple[str, ...] = ()) -> None:
        hint = f"install it, then repeat the command: apt install {quote(package)}"
        super().__init__(message, hint, log)
        self.packages = (package,)


class OtherSourcesError(ReleaseError):
    """The sources of the current release have changed or are gone, so it can't be built again."""

    code = "other_sources"


class NoReleaseError(ReleaseError):
    """There is no earlier release."""

    http_status = 409


class UnsafeError(ConflictError):
    """The operation needs a confirmation of its own, because it may lose data; nothing was done."""

    code = "unsafe"

    def __init__(self, message: str) -> None:
        super().__init__(message, "to do it anyway, add --overwrite")


class SnapshotFailedError(ConflictError):
    """An update stopped before its migration, because the snapshot failed."""

    code = "snapshot_failed"


class PartlySavedError(OodError):
    """A site's own directory can't be read; its other data is saved."""


class MissingPackagesError(OodError):
    """Something has to be installed first; nothing was done."""

    code = "missing_packages"
    http_status = 409

    def __init__(self, what: str, packages: tuple[str, ...], hint: str = "") -> None:
        """:param hint: how to install it, if the system has no package."""
        super().__init__(
            f"this server doesn't have {what}",
            hint or f"install it: sudo apt install {quote(packages[0])}",
        )
        self.packages = packages


@dataclass(frozen=True)
class Choice:
    """A suggested answer.

    :ivar value: the answer as the option accepts it.
    :ivar text: its meaning, for somebody unfamiliar with Node.
    """

    value: str
    text: str


@dataclass(frozen=True)
class SiteWithApi:
    """Two programs in one repository that form one site.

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
    :ivar site: a site that can be created without an answer.
    """

    code = "question"
    http_status = 409

    def __init__(
        self,
        question: str,
        option: str,
        choices: tuple[Choice, ...] = (),
        site: SiteWithApi | None = None,
    ) -> None:
        values = " or ".join(quote(choice.value) for choice in choices)
        super().__init__(question, f"answer with --{option} {values or 'VALUE'}")
        self.option = option
        self.choices = choices
        self.site = site


RETRY_SECONDS = 5
"""Default time after which to try again: most apps start within it."""


class UnavailableError(OodError):
    """The operation can't be done now, but may succeed later.

    :ivar retry_seconds: time after which to try again; 0 if ood won't solve the problem by itself.
    """

    code = "unavailable"
    http_status = 503

    def __init__(self, message: str, hint: str = "", retry_seconds: int = RETRY_SECONDS) -> None:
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

    def __init__(self, faults: list[Fault], hint: str = "") -> None:
        super().__init__("; ".join(str(fault) for fault in faults), hint)
        self.faults = tuple(faults)
