"""The result of the analysis program, and its limits."""

from __future__ import annotations

import msgspec

from ood.detect.facts import Facts
from ood.errors import ReleaseError

PROGRAM = "ood.analyzer.program"
CPU_SECONDS_MAX = 60
"""Processor time of one analysis: over ten times that of a large project."""
SECONDS_MAX = 300
"""Its timeout; on a busy machine, it gives way to the running apps."""
MEMORY_BYTES_MAX = 1 << 30
"""Its address space: syntax trees take some thirty times the size of their source."""
FACTS_BYTES_MAX = 4 << 20
"""Size of the facts, which the service decodes; a large project has a hundredth of that."""


class AnalysisError(ReleaseError):
    """The program has crashed, or exceeded a limit."""

    def __init__(self, fault: str, lines: tuple[str, ...] = ()) -> None:
        super().__init__(": ".join((f"the source analysis {fault}", *lines[-1:])), "", lines)


def facts_in(output: bytes) -> Facts:
    """:raises ReleaseError: the program has found a broken package.json, or has failed."""
    try:
        answer: Facts | str = msgspec.json.decode(output, type=Facts | str)  # noqa: TID251 - bounded
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise AnalysisError(f"returned an invalid result: {error}") from None
    if isinstance(answer, str):
        raise ReleaseError(answer, "fix the source code, or deploy another version with --ref TAG")
    return answer
