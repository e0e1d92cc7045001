"""The operation that reports the apps' usage in a month."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Sequence

from msgspec.structs import replace

from ood.api.access.view import RestrictedView, view_of
from ood.api.jsonschema import TEXT
from ood.api.operation import OperationGroup, Role, RunsOn, Scope, operation, require_subsystem
from ood.api.requests import ANY_TEXT, FLAG, QueryParameter, json_type, read_query
from ood.api.responses import WebRequest
from ood.model.monitoring.usage import MONTH_PATTERN
from ood.model.values.names import unknown_app
from ood.traffic.usage.ledger import Ledger, day_of
from ood.traffic.usage.recorder import UsageRecorder

_MONTH = json_type(
    {**TEXT, "pattern": MONTH_PATTERN},
    "a month such as 2027-01",
    valid=lambda text: re.fullmatch(MONTH_PATTERN, text) is not None,
)
QUERY = (
    QueryParameter("month", _MONTH, "In the server's time zone; the current one if absent."),
    QueryParameter("apps", ANY_TEXT, "Only these apps, separated by commas.", ""),
    QueryParameter("csv", FLAG, "Also return the rows as CSV.", False),
)

OtherLedgers = Callable[[str], Awaitable[tuple[Sequence[Ledger], Sequence[str]]]]
"""Returns a month's records of the other cluster members, and the members that don't answer."""


class UsageHandlers(OperationGroup):
    """The API handler that reports the apps' usage.

    :ivar others: set in a cluster.
    """

    def __init__(self, recorder: UsageRecorder | None) -> None:
        super().__init__()
        self._optional_recorder = recorder
        self.others: OtherLedgers | None = None

    @property
    def _recorder(self) -> UsageRecorder:
        return require_subsystem(self._optional_recorder, "doesn't record usage")

    def _month(self, request: WebRequest) -> str:
        month: str | None = read_query(request, QUERY)["month"]
        return month or day_of(self._recorder.now(), self._recorder.zone)[:7]

    async def own_ledger(self, request: WebRequest) -> Ledger:
        """Return this server's records, for the cluster member that was asked."""
        return await self._recorder.month(self._month(request))

    @operation(
        "GET /usage",
        "UsageReport",
        role=Role.VIEWER,
        query=QUERY,
        costly=True,
        errors=(404, 503),
        scope=Scope.CALLER,
        place=RunsOn.ALL,
    )
    async def get_usage(self, request: WebRequest) -> object:
        """What each app has used in a month: requests, bytes, CPU time, memory and disk."""
        from ood.traffic.usage import report, spreadsheet  # noqa: PLC0415 - seldom needed

        query, month, view = read_query(request, QUERY), self._month(request), view_of(request)
        recorder = self._recorder
        own = await recorder.month(month)
        others, silent = await self.others(month) if self.others else ((), ())
        asked = {*filter(None, query["apps"].split(","))}
        allowed = view.apps if isinstance(view, RestrictedView) else None

        def is_shown(name: str, is_deleted: bool) -> bool:
            is_allowed = allowed is None or (name in allowed and not is_deleted)
            return is_allowed and (name in asked or not asked)

        usage = report.MonthlyUsage(month, (own, *others), silent, recorder.now(), recorder.zone)
        found = usage.report(is_shown)
        known = {*(recorder.apps if allowed is None else allowed)}
        if unknown := asked - known - {one.app for one in found.apps}:
            # A limited caller's response hides only the names that exist, which would reveal them.
            raise unknown_app(min(unknown) if allowed is None else "of that name", known)
        return replace(found, csv=spreadsheet.to_csv(found.apps)) if query["csv"] else found
