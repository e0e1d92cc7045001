"""The requests that proxy processes and workers report for the statistics by route.

``preload/samples.cjs`` chooses them by the same rule, with the same limits.
"""

from __future__ import annotations

from typing import Annotated, Final

import msgspec
from msgspec import Meta

TEXT_LENGTH_MAX: Final = 256
"""Characters of each text in a sample; crawlers name themselves within the first 200."""
WEIGHT_MAX: Final = 1 << 16
"""A process would need millions of requests a second to reach it."""
STORED: Final = 0
"""Value of ``backend`` for a static file or a cached response."""
LOCAL_REPLY: Final = -1
"""Value of ``backend`` for one of ood's pages, if the app never got the request."""

_Text = Annotated[str, Meta(max_length=TEXT_LENGTH_MAX)]


class RequestSample(msgspec.Struct, array_like=True, gc=False):
    """A finished request.

    :ivar target: without its query.
    :ivar ms: how long the client waited for the response's head, apart from its own upload.
    :ivar client: its address; empty if unknown.
    :ivar weight: the number of requests that it represents.
    :ivar backend: the unique number of the worker or server that got it.
    """

    method: _Text
    target: _Text
    status: Annotated[int, Meta(ge=0, le=999)]
    ms: Annotated[float, Meta(ge=0, lt=1 << 40)]
    client: _Text
    agent: _Text
    weight: Annotated[int, Meta(ge=1, le=WEIGHT_MAX)] = 1
    backend: int = STORED
