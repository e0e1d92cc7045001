"""Options for dumping a database."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path

COMPRESSED = ".zst"
"""Suffix that is added to the name of a compressed dump."""

DumpSink = Callable[[Path, int], Awaitable[None]]
"""``sink(path, pipe)`` reads the content of ``path`` from a pipe, which it doesn't close.

If the dump fails, the sink is cancelled before the pipe ends. If the dump is repeated, the last
call counts. The pipe also ends if ood is killed, so only the dump's result proves it complete.
"""


@dataclass(frozen=True, kw_only=True)
class DumpOptions:
    """Options for dumping a database: compression, streaming and progress callbacks.

    An engine may ignore any of these, and write a plain file while its caller waits.

    :ivar sink: takes a dump that is too large for the disk. If its file exists afterwards, it
        wasn't streamed.
    :ivar fixed: called if the dump takes a while, once no change to the database can affect it.
        It then continues at low priority.
    :ivar blocking: called once if, after ``fixed``, a query is seen to wait for the dump's locks.
    """

    compressed: bool = False
    sink: DumpSink | None = None
    fixed: Callable[[], None] | None = None
    blocking: Callable[[], None] | None = None
