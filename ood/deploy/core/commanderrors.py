"""Explains from its output why a deployment command failed."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, auto
from itertools import dropwhile
from typing import NamedTuple

from ood import actions
from ood.errors import Hint, ReleaseError, Remedy, mask_credentials, remedies_of
from ood.model.apps.requirements import NO_EXTENSION, NO_PROGRAM
from ood.model.deployment.source_errors import CHECK_SOURCE
from ood.model.remedies import INIT, setting_remedy, with_retry
from ood.text.encoding import without_colours
from ood.text.phrases import UNSET_VARIABLE
from ood.text.truncation import truncate

LINES_KEPT = 20
"""Last lines to include in an error."""


class FailureKind(Enum):
    """The causes of a failed command that ood investigates further."""

    OTHER = auto()
    UNEXPLAINED = auto()
    UNSET_VARIABLE = auto()
    NO_COMPILER = auto()
    NO_CONNECTION = auto()
    """A connection has failed, to a host that the output doesn't name."""
    NO_ACCESS = auto()
    """A git repository is private, or doesn't exist: servers don't always say which."""
    NPM_GAVE_UP = auto()
    NO_PACKAGE = auto()
    TOO_YOUNG = auto()


@dataclass(frozen=True)
class Explanation:
    """Why a command failed, and what to do about it.

    :ivar cause: empty if it is unknown.
    """

    cause: str
    hint: Hint = ""
    kind: FailureKind = FailureKind.OTHER
    detail: str = ""


class CommandFailedError(ReleaseError):
    """A command of a deployment has failed."""

    def __init__(self, message: str, explanation: Explanation, log: tuple[str, ...]) -> None:
        super().__init__(message, explanation.hint, log)
        self.with_details(explanation.detail)
        self.kind = explanation.kind


def failure_kind(error: Exception) -> FailureKind:
    """Return the recognised cause of a failed command; ``OTHER`` for any other error."""
    return error.kind if isinstance(error, CommandFailedError) else FailureKind.OTHER


class _Rule(NamedTuple):
    """A pattern in a command's output, with the fields of its :class:`Explanation`.

    ``<key value>`` at the end of a hint stands for the way to give the app that setting.
    """

    pattern: str
    cause: str
    hint: Hint = ""
    kind: FailureKind = FailureKind.OTHER
    detail: str = ""


_AGAIN = actions.deploy("APP")
DISK_FULL = Explanation("the disk is full", "free some space, then deploy again")
_REASONS = (
    _Rule(r"ENOSPC|No space left on device", DISK_FULL.cause, DISK_FULL.hint),
    _Rule(r"EDQUOT|[Dd]isk quota exceeded", "the user's disk quota is exceeded", "raise it"),
    _Rule(
        r"JavaScript heap out of memory",
        "it ran out of memory at the Node.js heap limit",
        "if the server has enough memory or swap, raise it "
        "<env.NODE_OPTIONS --max-old-space-size=4096>",
    ),
    _Rule(
        r"[Ff]ailed to replace env in config|[Ee]nvironment variable not found"
        r"|[Mm]issing (?:required )?env"
        r"|[Ee]nvironment variables? (?:is|are) (?:not|missing|required)"
        r"|environment variables are not defined|[Ii]nvalid environment variables"
        rf"|Cannot resolve environment variable|{UNSET_VARIABLE}",
        "it requires an environment variable that is not set",
        "to set it <env.NAME VALUE>",
        FailureKind.UNSET_VARIABLE,
    ),
    _Rule(
        r"npm (error|ERR!) code E40[13]|ERR_PNPM_FETCH_40[13]|YN0041"
        r"|Request failed \\?\"40[13]|: authentication required",
        "a registry denied access to one of the app's packages",
        "put a line such as //registry.example/:_authToken=${NPM_TOKEN} into the app's .npmrc; "
        "for the token <env.NPM_TOKEN VALUE>",
    ),
    # Checked before network errors: packages are compiled if no binary could be downloaded.
    _Rule(
        r"gyp ERR! .*(?:not found: make|any Python installation)"
        r"|make: (?:g\+\+|c\+\+|gcc|cc): No such"
        r"|cannot execute .(?:cc1|cc1plus|as).:|fatal error: (?:stdio|stdlib|features)\.h: No such",
        "the app has native code to compile, and no compiler is installed",
        Remedy("install one", f"sudo apt install build-essential python3 && {_AGAIN}"),
        FailureKind.NO_COMPILER,
    ),
    _Rule(
        r"No module named '?distutils",
        "the app's native code is compiled with distutils, which Python no longer includes",
        Remedy("install a replacement", f"sudo apt install python3-setuptools && {_AGAIN}"),
    ),
    _Rule(NO_EXTENSION, "it needs a PostgreSQL extension that only an administrator can add"),
    _Rule(
        r'extension \\?"[\w-]+\\?" already exists',
        "it creates a PostgreSQL extension that the database already has",
        Remedy("in the source code, write CREATE EXTENSION IF NOT EXISTS, then", _AGAIN),
    ),
    _Rule(
        r"Required configuration option 'client' is missing",
        "knex finds no settings for production in its knexfile",
        Remedy("in the source code, make the settings that file's default export, then", _AGAIN),
    ),
    _Rule(
        r"ENOENT[^\n]* scandir '[^'\n]*migrations?'",
        "the source code lacks the migrations that create the app's tables",
        Remedy("ask the app's developer for them, then", _AGAIN),
    ),
    _Rule(
        r"because ensurepip is not",
        "it creates a Python virtual environment, and the venv module is not installed",
        Remedy("install it", f"sudo apt install python3-venv && {_AGAIN}"),
    ),
    _Rule(
        r"is not a member of .?v8::|error: [^\n]*\bv8::",
        "one of the app's native modules doesn't support this Node.js version",
        "to use an older version <node OLDER>",
    ),
    _Rule(
        r"invalid mode: 'rU'",
        "the app has old native code that the system's Python is too new to compile",
        (
            "check that the download host for its prebuilt binary, shown above, is reachable",
            "update the package: newer versions don't need these tools",
        ),
    ),
    _Rule(
        r'The engine "node" is incompatible|npm (error|ERR!) code EBADENGINE'
        r"|ERR_PNPM_UNSUPPORTED_ENGINE",
        "one of the app's packages requires another Node.js version",
        "to use a matching version <node VERSION>",
    ),
    _Rule(
        r"npm (error|ERR!) code ERESOLVE",
        "the app's packages require conflicting versions of another package",
        Remedy("have a developer resolve that in package.json, then", _AGAIN),
    ),
    _Rule(
        r"dubious ownership",
        "the repository belongs to another user",
        "deploy it by its own path, or as an archive",
    ),
    _Rule(
        r"short (object ID|SHA1) \w+ is ambiguous",
        "several commits begin with that ID",
        "use a longer commit ID",
    ),
    _Rule(
        r"couldn't find remote ref|not our ref|unadvertised object|Needed a single revision",
        "the repository has no such branch, tag or commit",
        "check its spelling, and that it was pushed",
    ),
    _Rule(
        r"Permission denied(?: \(publickey|, please try again)|could not read Username"
        r"|Authentication failed|terminal prompts disabled",
        "the app's user has no access to the repository",
        Remedy(
            "name that repository by its SSH address, for which ood creates a key, then", _AGAIN
        ),
        FailureKind.NO_ACCESS,
    ),
    _Rule(
        r"Host key verification failed",
        "the git server's SSH key is not the one that ood knows",
        Remedy("if this is expected, remove the old one as described above, then", _AGAIN),
    ),
    _Rule(
        r"Could not resolve host|EAI_AGAIN|ENOTFOUND|Connection refused|ECONNREFUSED"
        r"|Couldn't connect to server|Connection timed out|ETIMEDOUT|ESOCKETTIMEDOUT"
        r"|Network is unreachable",
        "the server can't be reached",
        "check the network connection, and the firewall's rules",
        FailureKind.NO_CONNECTION,
    ),
    _Rule(
        r"does not appear to be a git repository",
        "the git repository doesn't exist",
        CHECK_SOURCE,
        detail="a local repository must exist on every server that builds the app",
    ),
    _Rule(
        r"[Rr]epository (?:.* )?not found|is this a git repository|don't have permission to view",
        "the git repository doesn't exist",
        CHECK_SOURCE,
        FailureKind.NO_ACCESS,
    ),
    _Rule(
        r"with a date before|code ENOVERSIONS|NO_MATURE_MATCHING_VERSION|RELEASE_AGE_VIOLATION"
        r"|YN0016.*quarantined|blocked by minimum-release-age|minimumReleaseAge constraint",
        "a package has no suitable version that has reached the minimum release age",
        "wait until it has, or have the app's developer choose an older version",
        FailureKind.TOO_YOUNG,
        "its name is in the lines above",
    ),
    _Rule(
        r"npm (error|ERR!) code (E404|ETARGET)|ERR_PNPM_(FETCH_404|NO_MATCHING_VERSION)"
        r"|Couldn't find (any versions for|package) |YN0082|Response Code: 404"
        r"|\.tgz: Request failed \\?\"404|No version matching \"|GET \S+ - 404",
        "a package, or this version of it, is not in the registry",
        Remedy("correct its name or version, then", _AGAIN),
        FailureKind.NO_PACKAGE,
        detail="its name is in the lines above",
    ),
    _Rule(NO_PROGRAM, "it runs a program that can't be found"),
    # If the app's user can't enter a directory in PATH, the error is "permission denied".
    _Rule(
        r"(?m)(?<!\S)(?:/bin/)?(?:ba|da)?sh: (?:line )?(?:\d+: )?"
        r"(?:\S+: (?:command )?not found|[\w-]+: Permission denied)$",
        "it runs a program that is not in package.json",
        Remedy("add its package to devDependencies (for tsc, this is typescript), then", _AGAIN),
    ),
    _Rule(
        r"Could not resolve \"\.{1,2}/|Can't resolve '\.{1,2}/|Cannot find module '\.{1,2}/",
        "an imported file is missing, or its name differs in case",
        Remedy("add or rename that file in the source code, then", _AGAIN),
        detail="on Linux, Page.js and page.js are two files",
    ),
    _Rule(
        r"EACCES|Permission denied",
        "the app's user doesn't have permission",
        kind=FailureKind.UNEXPLAINED,
    ),
    _Rule(
        r"npm (error|ERR!) code EUSAGE|ERR_PNPM_OUTDATED_LOCKFILE|error Your lockfile needs to be",
        "package.json and the lock file don't match",
        Remedy("update or remove the lock file in the source code, then", _AGAIN),
    ),
    _Rule(
        r"Exit handler never called|cb\(\) never called",
        "npm exited without giving a reason, which happens when downloads keep failing",
        "check that this server can reach the registry and the hosts in the lock file",
        FailureKind.NPM_GAVE_UP,
    ),
)
_SETTING = re.compile(r"(.*) <(\S+) (.+)>")
_LOG_FILE = re.compile(
    r"A complete log of this run|For a full report see|/_logs/\S+(?:\.log|\.txt)$"
    r"|yarn-error\.log"
)

_HOST = re.compile(
    r"(?:ENOTFOUND|EAI_AGAIN|resolve host(?::|name)|onnect to"
    r"|(?:ECONNREFUSED|ETIMEDOUT) for https?://) *"
    r"([a-z0-9-]+(?:\.[a-z0-9-]+)+)"
)
"""The server that couldn't be reached, for example because of a firewall."""
_NODE = re.compile(r'(?:Expected version:?|Required: \{.*"node":) *"?([^"\n}]+)')
"""The versions of Node that a package requires."""
_IN_USE = re.compile(r"node -v v(\d+)|using node@(\d+)")
"""The major version of Node for which node-gyp compiles."""
OLDER_USUAL = 20
"""The version to suggest if that is unknown."""
_VARIABLE = re.compile(r"(?<![\w/])(?!E(?:RR)?_)[A-Z][A-Z0-9]*_[A-Z0-9_]+(?!\w)")
"""The name of an environment variable in a sentence, as opposed to an error's code."""
_ERROR = re.compile(r"ERR|(?i:error|fatal|failed|not found|no such|denied)")
"""Marks a line with an error, after whatever prefix a package manager has given it."""
_WARNING = re.compile(r"(?i)(?<![\w/-])warn(?:ing)?(?![\w/-])")
_SIDE_EFFECTS = (FailureKind.NO_CONNECTION, FailureKind.UNEXPLAINED)
"""Failures that a command often survives, such as the download of a module that it can compile."""
_THROWN = re.compile(r"\s*(?:Uncaught )?(\w*Error(?: \[\w+\])?: \S.{,200})")
"""An exception as Node writes it."""
_NAMES_ERROR = re.compile(r"(?i)error(?: \[\w+\])?: *(?! |undefined|null|false)")
_REPORTS_FAILURE = re.compile(
    r"""(?i)(?<![\w"'`./-])(?<!\bno )(?<!\b0 )(?<!without )(?:erro?r?|exception|failed|failure)"""
    r"""(?![\w"'`/-]|\.\w|: *(?:undefined|null|false|0\b))"""
)
"""One of these words by itself: not as a name, and not negated."""
PRINTED_LENGTH_MAX = 200
"""Characters of such a line to show; some include a whole query."""
_STACK = re.compile(r"\s+at \S")
STACK_LINES_KEPT = 3
"""Lines to keep of each stack trace; a full trace would hide the error above it."""
_USAGE_BEGINS = re.compile(r"npm (error|ERR!) Usage:")
_USAGE_ENDS = re.compile(r'npm (error|ERR!) (Run "npm help|A complete log)')


class CommandErrors:
    """Collects the parts of a command's output that explain a failure.

    The reason may be far above the last line: npm ends with a page of options, and pnpm with the
    output of other packages.
    """

    def __init__(self) -> None:
        self._last: deque[str] = deque(maxlen=LINES_KEPT)
        self._explanatory: dict[int, str] = {}
        self._usage = False
        self._stack = 0

    def take(self, line: str) -> None:
        self._usage = self._usage or _USAGE_BEGINS.match(line) is not None
        if self._usage:
            self._usage = _USAGE_ENDS.match(line) is None
            return
        if names_log_file(line):
            return
        self._stack = self._stack + 1 if _STACK.match(line) else 0
        if self._stack > STACK_LINES_KEPT:
            return
        self._last.append(line)
        if _ERROR.search(line) and not _WARNING.search(line):
            reason = _reason((line,))
            if reason is not None:
                self._explanatory.setdefault(reason, line)

    def _best_reason(self) -> int | None:
        """Return the reason in the last lines, unless an earlier error is a better one."""
        last = _reason(self._last)
        if last is not None and _REASONS[last].kind not in _SIDE_EFFECTS:
            return last
        return min((*self._explanatory, *(() if last is None else (last,))), default=None)

    @property
    def lines(self) -> tuple[str, ...]:
        """The line with the reason, followed by the last ones."""
        best = self._best_reason()
        if best is None or best == _reason(self._last):
            return tuple(self._last)
        return (self._explanatory[best], *self._last)

    def explain(self, app: str = "") -> Explanation:
        """Return why the command failed, and what to do about it.

        :param app: the app's name; empty if it exists only once this build has succeeded.
        """
        found = self._best_reason()
        if found is None:
            thrown = next(filter(None, map(_THROWN.match, reversed(self._last))), None)
            return Explanation(thrown[1] if thrown else "", "", FailureKind.UNEXPLAINED)
        pattern, cause, hint, kind, detail = _REASONS[found]
        lines = self.lines
        if kind is FailureKind.UNSET_VARIABLE:  # a name above the error has nothing to do with it
            lines = tuple(dropwhile(lambda line: not re.search(pattern, line), lines))
        text = "\n".join(lines)
        if kind is FailureKind.NO_CONNECTION and (host := _HOST.search(text)):
            cause, kind = f"{host[1]} can't be reached", FailureKind.OTHER
        if kind is FailureKind.UNSET_VARIABLE and (variable := _VARIABLE.search(text)):
            cause = f"{cause}: {variable[0]}"
        if isinstance(hint, str) and (setting := _SETTING.fullmatch(hint)):
            lead, key, value = setting.groups()
            known = _placeholders(text)
            key, value = known.get(key, key), known.get(value, value)
            hint = setting_remedy(lead, app, key, value, "deploy" if app else INIT)
        retry = actions.deploy(app) if app else actions.init()
        return Explanation(
            cause, with_retry(remedies_of(hint), "APP", retry, ("deploy",)), kind, detail
        )


class ErrorLineFinder:
    """Finds an error message in a command's output, since it may still exit with 0.

    :ivar text: the first line that names one, or else the first that reports a failure.
    :ivar last: the last line that isn't empty.
    """

    def __init__(self) -> None:
        self.text = self.last = ""
        self._is_named = False

    def take(self, line: str) -> None:
        text = truncate(mask_credentials(without_colours(line)).strip(), PRINTED_LENGTH_MAX)
        if text.startswith(("> ", "npm notice")) or "warn" in text.lower():  # npm shows the script
            return
        self.last = text or self.last
        if self._is_named:
            return
        self._is_named = _NAMES_ERROR.search(text) is not None
        if self._is_named or (not self.text and _REPORTS_FAILURE.search(text)):
            self.text = text


def names_log_file(line: str) -> bool:
    """Whether a line refers to a package manager's log, which is removed with a failed build."""
    return _LOG_FILE.search(line) is not None


def _placeholders(output: str) -> dict[str, str]:
    """Return values for the placeholders in the rules' hints, from a command's output."""
    variable, used, required = (each.search(output) for each in (_VARIABLE, _IN_USE, _NODE))
    return {
        "env.NAME": f"env.{variable[0] if variable else 'NAME'}",
        "OLDER": str((int(used[1] or used[2]) - 1) // 2 * 2 if used else OLDER_USUAL),
        "VERSION": required[1].strip() if required else "lts",
    }


def _reason(lines: Iterable[str]) -> int | None:
    """Return the index of the first reason in ``lines``."""
    text = "\n".join(lines)
    found = (number for number, rule in enumerate(_REASONS) if re.search(rule.pattern, text))
    return next(found, None)
