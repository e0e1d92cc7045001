"""Follows one proxied request, for the statistics and the access log."""

from __future__ import annotations

import re

from msgspec.structs import replace

from ood.common.clock import wall_time
from ood.interfaces import Backend
from ood.net.stream import FilePart
from ood.traffic.records import CLIENT_LEFT, OFF, RequestRecord
from ood.traffic.routes.sampler import SLOW_SAMPLE_SECONDS
from ood.traffic.routes.samples import (
    BROWSER_HEADERS,
    LOCAL_REPLY,
    STORED,
    TEXT_LENGTH_MAX,
    BrowserDetails,
    RequestSample,
)
from ood.traffic.traffic import (
    MACHINE,
    PAGE,
    QUEUE,
    SLOW_SECONDS,
    TCP,
    RequestHead,
    Traffic,
    sample_path,
    sample_text,
)

_LOGGED_FIELDS = re.compile(rb"\n(?i:(referer|user-agent)):[ \t]*([^\r]*)")
EVENT_STREAM = re.compile(rb"(?im)^content-type:[ \t]*text/event-stream")
_REQUEST_ID = re.compile(rb"\n(?i:x-request-id):[ \t]*([^\r]*)")
_FROM_PAGE = re.compile(rb"\n(?i:origin:|sec-fetch-dest:[ \t]*empty)")
_BROWSER_FIELDS = re.compile(rb"\n(?i:(%b)):[ \t]*([^\r]*)" % "|".join(BROWSER_HEADERS).encode())
_HTML = re.compile(rb"(?im)^content-type:[ \t]*text/html")
_ENCODED = re.compile(rb"(?im)^content-encoding:")


class RequestTracker:
    """Times one proxied request, then adds it to the statistics and the access log.

    :param client: the client's address.
    :param logged: False if another machine logs it, or it is ood's own request.
    :ivar payer: the app whose usage it adds to; empty unless it is logged.
    :ivar app: the app's name; empty without one.
    :ivar fields: the fields sent to the app, including any ``X-Request-Id`` added here.
    :ivar user: name given for the app's password.
    :ivar via: the value of ``via``; empty until it is known.
    :ivar queued: it is waiting for its turn, so a failure now isn't the app's.
    :ivar worker: the number of the worker that got the request.
    :ivar status: the response's status; 0 until it is known.
    :ivar size: bytes of the response's body.
    :ivar part: the file range that ends the body; the client may disconnect partway through.
    :ivar lacks_server: it went to a static site that has no such file.
    """

    __slots__ = (
        "_backend",
        "_began",
        "_client",
        "_entry",
        "_head",
        "_logged",
        "_open",
        "_refusal",
        "_refusal_fields",
        "_sent",
        "_traffic",
        "_version",
        "_waited",
        "_waiting_since",
        "fields",
        "lacks_server",
        "part",
        "payer",
        "queued",
        "size",
        "status",
        "user",
        "via",
        "worker",
    )

    def __init__(
        self,
        traffic: Traffic,
        app: str,
        head: RequestHead,
        client: str,
        version: str,
        *,
        logged: bool = True,
    ) -> None:
        self._traffic = traffic
        self._entry = traffic.of(app)
        self._entry.in_flight += 1
        self._head = head
        self._client = client
        self._version = version
        self._logged = logged
        self.payer = app if logged else ""
        self._open = True
        self._began: float = traffic.now()
        self._waiting_since = self._began
        self._waited = 0.0
        self._backend: Backend | None = None
        self._sent = head
        self._refusal = b""
        self._refusal_fields = b""
        self.lacks_server = False
        self.fields = head.fields
        self.user = ""
        self.via = ""
        self.queued = False
        self.worker: int | None = None
        self.status = 0
        self.size = 0
        self.part: FilePart | None = None

    @property
    def app(self) -> str:
        return self._entry.app

    def forwarded(self, backend: Backend, head: RequestHead) -> None:
        """Record who gets the request, and in what form: rules may change its app and path."""
        self._backend, self._sent = backend, head

    def restart_wait(self) -> None:
        """Don't charge the route with the time so far, which an upload or a cold start took."""
        self._waiting_since = self._traffic.now()

    def responded(self, status: int, size: int, fields: bytes = b"") -> None:
        """Record the response's head. That of an event stream may come with the first event."""
        self.status, self.size = status, size
        now: float = self._traffic.now()
        waited = now - self._waiting_since
        if waited < SLOW_SAMPLE_SECONDS or EVENT_STREAM.search(fields) is None:
            self._waited = waited

    def refused(self, fields: bytes, payload: bytes) -> None:
        """Keep the beginning of the app's response with a status from 400, which may say why."""
        self._refusal_fields = fields
        self._refusal += payload[: TEXT_LENGTH_MAX - len(self._refusal)]

    def switched(self, size: int) -> None:
        """Count a tunnel when it opens, without a duration, which says nothing about the app."""
        self.status, self.size = 101, size
        self._leave()
        if self.via != MACHINE:
            self._entry.tally(self.via or PAGE).classes[1] += 1
            self._sample(self._traffic.now(), self.via or PAGE, 101)

    def end(self) -> None:
        """Count the request and write it to the access log, once."""
        if not self._open:
            return
        self._open = False
        entry, now = self._entry, self._traffic.now()
        seconds = now - self._began
        if self.part is not None:
            self.size -= self.part.left
        via = QUEUE if self.queued else self.via or PAGE
        status = self.status or CLIENT_LEFT
        if status != 101:
            self._leave()
            if via != MACHINE:
                entry.tally(via).count(now, status, seconds, self.size)
                if (status >= 500 or seconds >= SLOW_SECONDS) and not self.queued:
                    entry.notable.count(self._head.target, status)
                self._sample(now, via, status)
            if via == TCP and self.worker is not None:
                entry.worker(self.worker).count(now, status, seconds, self.size)
        if entry.form != OFF and self._logged:
            entry.write(self._record(via, status, seconds))

    def _leave(self) -> None:
        self._entry.in_flight -= 1
        if self._logged:
            self._entry.requests += 1

    def _sample(self, now: float, via: str, status: int) -> None:
        entry, backend = self._entry, self._backend
        if backend is None or backend.elsewhere:
            number = LOCAL_REPLY if via in (PAGE, QUEUE) else STORED
        else:
            number = backend.number
            if backend.app != entry.app:
                entry = self._traffic.of(backend.app)
        waited = self._waited if self.status else now - self._waiting_since
        sample = entry.sample(
            now, self._sent, self._client, status=status, seconds=waited, backend=number
        )
        if sample is None:
            return
        if status == 101:
            sample.weight = 0
        if _FROM_PAGE.search(b"\n" + self._head.fields):
            self._add_details(sample, entry.app)

    def _add_details(self, sample: RequestSample, answering_app: str) -> None:
        """Report a page's request to the app that has the page, with the path that it used."""
        head, fields = self._head, self._refusal_fields
        headers = {
            sample_text(name.lower()): sample_text(value.rstrip())
            for name, value in _BROWSER_FIELDS.findall(b"\n" + head.fields)
        }
        headers["host"] = sample_text(head.host or b"")
        if head.upgrade:
            headers["upgrade"] = sample_text(head.upgrade)
        answer = "" if _ENCODED.search(fields) else sample_text(self._refusal)
        details = BrowserDetails(headers, answer, bool(_HTML.search(fields)), self.lacks_server)
        path = sample_path(head)
        if answering_app == self.app and path == sample.target:
            sample.browser = details
        else:
            details.app = answering_app
            self._traffic.of(self.app).samples.append(
                replace(sample, target=path, weight=0, browser=details)
            )

    def _record(self, via: str, status: int, seconds: float) -> RequestRecord:
        head = self._head
        logged_fields = {
            name.lower(): value for name, value in _LOGGED_FIELDS.findall(b"\n" + head.fields)
        }
        request_ids = _REQUEST_ID.findall(b"\n" + self.fields)
        return RequestRecord(
            time=wall_time().timestamp(),
            client=self._client,
            user=self.user,
            method=head.method.decode("ascii"),
            target=head.target.decode("latin-1"),
            version=self._version,
            status=status,
            size=self.size,
            seconds=seconds,
            referer=logged_fields.get(b"referer", b"").rstrip().decode("latin-1"),
            agent=logged_fields.get(b"user-agent", b"").rstrip().decode("latin-1"),
            host=(head.host or b"").decode("latin-1"),
            app=self.app,
            via=via,
            worker=None if via == MACHINE else self.worker,
            request_id=request_ids[-1].rstrip().decode("latin-1") if request_ids else "",
        )
