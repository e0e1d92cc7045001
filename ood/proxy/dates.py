"""The current time, for HTTP headers."""

from __future__ import annotations

from ood.common.clock import wall_time
from ood.proxy.core.static.conditional import http_date


def epoch_seconds() -> float:
    return wall_time().timestamp()


def present() -> bytes:
    return http_date(int(epoch_seconds()))
