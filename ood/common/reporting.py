"""Reports failures that must neither abort a command nor replace its error."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from twisted.logger import Logger

from ood.errors import OodError

_log = Logger()


@contextmanager
def warn_on_error(failure: str, note: Callable[[str], None]) -> Iterator[None]:
    """Turn an error in the block into a warning that begins with ``failure``."""
    try:
        yield
    except OodError as error:
        note(f"warning: {failure}: {error.message}")


@contextmanager
def log_on_error(failure: str, *others: type[Exception]) -> Iterator[None]:
    """Turn an error in the block into a warning in the service's log.

    :param others: exceptions to catch besides :class:`OodError`.
    """
    caught: tuple[type[Exception], ...] = (OodError, *others)
    try:
        yield
    except caught as error:
        _log.warn("{what}: {why}", what=failure, why=str(error))


@contextmanager
def append_error_to(original: BaseException, failure: str) -> Iterator[None]:
    """Wrap a cleanup block; if it fails, append ``failure`` to the message of ``original``.

    The failure is also logged, because a cancelled command has no caller to read the message.
    """
    with log_on_error(failure):
        try:
            yield
        except OodError as error:
            if isinstance(original, OodError):
                reason = "" if error.message in original.message else f": {error.message}"
                original.message += f"; in addition, ood {failure}{reason}"
            raise
