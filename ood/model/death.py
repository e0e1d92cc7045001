"""Unexpected worker exits, for ``ood why``."""

from __future__ import annotations

import re

import msgspec

from ood.errors import Remedy
from ood.text.personal_data import error_signature

OOM_KILL = "oom-kill"
"""The cause of a death for lack of memory, by the kernel or by ood."""
KILL_TIMEOUT = "kill-timeout"
"""The cause of the death of a background worker that was told to stop, and took too long."""


class RequestInFlight(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A request that a worker had not answered when it died.

    :ivar path: its path without the query; likely secrets are replaced by ``*``.
    :ivar age_ms: time since its start, in milliseconds; ``None`` if unknown.
    """

    method: str
    path: str
    age_ms: int | None = None


class KillReason(msgspec.Struct, frozen=True):
    """An explanation of why a process was killed for its use of memory or disk, with advice."""

    text: str
    remedy: Remedy
    is_for_memory: bool = True


class DeathReport(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A report on a worker's unexpected exit, with its cause and last log lines.

    :ivar time: RFC 3339 in UTC with milliseconds.
    :ivar instance: the worker's number within the app.
    :ivar pid: process id; ``None`` if there was no process.
    :ivar reason: exit status or signal, or why ood ended the worker, in words.
    :ivar cause: the cause, for programs, such as ``heap`` or ``exception``.
    :ivar explanation: the same for people; may be empty.
    :ivar advice: what to do about it; may be empty.
    :ivar remedies: the same with its command apart; empty in reports of older versions.
    :ivar error: the uncaught exception, on one line; empty if there was none.
    :ivar exit_code: its exit status, if it exited by itself.
    :ivar signal: name of the signal that killed it; empty if none did.
    :ivar uptime_ms: how long it ran, in milliseconds.
    :ivar was_serving: whether it had begun to accept requests.
    :ivar release: the release that it ran; empty if it ran in the app's ``cwd``.
    :ivar memory_bytes: its last measured memory; 0 if unknown.
    :ivar memory_growth: growth of its memory during the last minutes, in bytes a minute; ``None``
        if it didn't run long enough to tell.
    :ivar requests: the requests in flight, as far as they are known.
    :ivar stack: the call stack of a worker that hung, innermost first.
    :ivar log: its last lines.
    :ivar task: ``cron.NAME`` or ``worker.NAME``; empty for one of the app's own workers.
    """

    time: str
    instance: int
    pid: int | None
    reason: str
    cause: str = ""
    explanation: str = ""
    advice: str = ""
    remedies: tuple[Remedy, ...] = ()
    error: str = ""
    exit_code: int | None = None
    signal: str = ""
    uptime_ms: int = 0
    was_serving: bool = False
    release: str = ""
    memory_bytes: int = 0
    memory_growth: float | None = None
    requests: tuple[RequestInFlight, ...] = ()
    stack: tuple[str, ...] = ()
    log: tuple[str, ...] = ()
    task: str = ""

    @property
    def summary(self) -> str:
        """The cause as far as it is known, for people."""
        known = "; ".join(filter(None, (self.explanation.rstrip("."), self.error)))
        return known or f"the process {self.reason}"

    @property
    def may_quote_request(self) -> bool:
        """Whether the worker's output may have visitors' data, even after their responses."""
        return self.was_serving or bool(self.requests)

    @property
    def alert_summary(self) -> str:
        """The summary, without the app's own text if that may quote a request."""
        if not self.may_quote_request:
            return self.summary
        place = "".join(re.findall(r" at /[^():]+:\d+:\d+$", self.error))
        error = self.error and error_signature(self.error) + place
        explanation = self.explanation.partition(": ")[0]  # a quotation follows
        return msgspec.structs.replace(self, explanation=explanation, error=error).summary


class ScalingEvent(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A change that ood made to an app's worker count.

    :ivar time: RFC 3339 in UTC with milliseconds.
    :ivar workers: the new worker count; 0 if the app went to sleep.
    :ivar before: the previous worker count.
    :ivar reason: why, in words.
    """

    time: str
    workers: int
    before: int
    reason: str


class SandboxDenial(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An operation that an app attempted and its sandbox denied.

    :ivar time: RFC 3339 in UTC with milliseconds.
    :ivar action: ``run``, ``write``, ``read``, ``change`` (its code), ``connect`` or ``fork``.
    :ivar target: the path, the port with its app, or the limit on processes.
    :ivar explanation: the same for people.
    :ivar advice: the setting that would allow it.
    :ivar remedies: the same with its command apart; empty in records of older versions.
    """

    time: str
    action: str
    target: str
    explanation: str
    advice: str
    remedies: tuple[Remedy, ...] = ()


class DeathList(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An app's recent worker deaths, and changes in its worker count.

    :ivar deaths: newest first.
    :ivar pattern: what they have in common, for people; may be empty.
    :ivar resizings: newest first.
    :ivar refusals: the operations that the sandbox has denied, newest first.
    :ivar needs: the databases, tables and logins that the app lacks, each with its remedy.
    :ivar symptoms: otherwise, the signs that it fails while it runs.
    :ivar last_errors: the symptoms that only quote the last error in the app's log.
    """

    deaths: tuple[DeathReport, ...] = ()
    pattern: str = ""
    resizings: tuple[ScalingEvent, ...] = ()
    refusals: tuple[SandboxDenial, ...] = ()
    needs: tuple[str, ...] = ()
    symptoms: tuple[str, ...] = ()
    last_errors: tuple[str, ...] = ()
