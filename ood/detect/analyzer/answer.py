"""The declaration of the analysis program, its limits and its errors."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from ood.detect.facts import Facts
from ood.detect.request import AnalysisRequest
from ood.errors import ReleaseError
from ood.system.programs.calling import ProgramCrashError
from ood.system.programs.protocol import HelperProgram, HelperProgramError

CPU_SECONDS_MAX = 60
"""CPU time of one analysis: over ten times that of a large project."""
SECONDS_MAX = 300
"""Its timeout; on a busy machine, it gives way to the running apps."""
MEMORY_BYTES_MAX = 1 << 30
"""Its address space: syntax trees take some thirty times the size of their source."""
FACTS_BYTES_MAX = 4 << 20
"""Size of the facts, which the service decodes; a large project has a hundredth of that."""

PROGRAM = HelperProgram(
    "the source analysis",
    "ood.detect.analyzer.program",
    AnalysisRequest,
    Facts,
    reply_bytes_max=FACTS_BYTES_MAX,
)


class AnalysisError(ReleaseError):
    """The source analysis has crashed, or exceeded a resource limit."""


@contextmanager
def as_release_errors() -> Iterator[None]:
    """Convert failures of the analysis program in the block to :class:`ReleaseError`.

    The only error that the program itself reports is a broken package.json.
    """
    try:
        yield
    except ProgramCrashError as error:
        raise AnalysisError(error.message, "", error.lines) from None
    except HelperProgramError as error:
        hint = "fix the source code, or deploy another version (--ref TAG)"
        raise ReleaseError(error.message, hint) from None
