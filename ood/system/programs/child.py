"""Runs work on many files in a child process, so that the service stays small and responsive.

The child has the service's own permissions, so the two trust each other's pickles. It kills itself
and its programs when its standard input closes. Unlike a parent-death signal, that survives a
change of the file-system user, and also works when the service is replaced by ``execve``.
"""

from __future__ import annotations

import gc
import os
import pickle
import select
import signal
import subprocess
import sys
from collections.abc import Callable, Collection
from contextlib import closing, suppress
from threading import Event, Lock, Thread
from types import MethodType
from typing import Any, NoReturn, TypeVar, cast

from ood.common.progress import ProgressMeter
from ood.common.system import SYSTEM_ENVIRONMENT
from ood.errors import OodError, UnavailableError
from ood.system.programs.calling import module_argv

REPORT_SECONDS = 0.1
"""Interval between the child's progress reports, at which an interruption is noticed, too."""

T = TypeVar("T")

Work = Callable[[Event, ProgressMeter], T]
"""Blocks on the disk until it is done or the event is set, and keeps the meter up to date."""


def check_interrupted(interrupt: Event) -> None:
    """Raise :class:`UnavailableError` if the event that interrupts copying is set."""
    if interrupt.is_set():
        raise interruption_error()


def interruption_error() -> UnavailableError:
    """Return the error for an interrupted file copy."""
    return UnavailableError("copying was interrupted", "try again")


def run_in_child(
    work: Work[T], interrupt: Event, meter: ProgressMeter, fds: Collection[int] = ()
) -> T:
    """Run ``work`` in a child process, wait, and return its result or raise its error.

    :param work: a picklable function, called with an event and a progress meter.
    :param interrupt: setting it ends the child, and raises :class:`UnavailableError` here.
    :param meter: updated with the child's progress.
    :param fds: the descriptors that ``work`` uses.
    """
    with closing(Child(fds)) as child:
        return child.run(work, interrupt, meter)


class _Pickler(pickle.Pickler):
    """Pickles methods as Python does. Twisted's way would make the child import Twisted."""

    def reducer_override(self, obj: object) -> Any:
        return obj.__reduce__() if isinstance(obj, MethodType) else NotImplemented


class Child:
    """A child process that runs one piece of work after another, until it is closed.

    :param fds: the descriptors that the work uses.
    """

    def __init__(self, fds: Collection[int] = ()) -> None:
        self._process = subprocess.Popen(  # noqa: S603 - our own program
            module_argv(__name__),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            cwd="/",
            env=SYSTEM_ENVIRONMENT,
            pass_fds=tuple(fds),
            start_new_session=True,
        )

    @property
    def is_alive(self) -> bool:
        return self._process.poll() is None

    def run(self, work: Work[T], interrupt: Event, meter: ProgressMeter) -> T:
        """Like :func:`run_in_child`. After an :class:`UnavailableError`, close the child."""
        requests, replies = self._process.stdin, self._process.stdout
        assert requests is not None and replies is not None
        with suppress(EOFError, BrokenPipeError, pickle.UnpicklingError):
            _Pickler(requests).dump((work, meter))
            requests.flush()
            while isinstance(message := pickle.load(replies), ProgressMeter):  # noqa: S301
                vars(meter).update(vars(message))
                check_interrupted(interrupt)
            if isinstance(message, Exception):
                raise message
            return cast("T", message)
        raise UnavailableError("the process that copies files exited unexpectedly", "try again")

    def close(self) -> None:
        """End the process, even in the middle of its work, and wait for that."""
        with suppress(BrokenPipeError), self._process:
            pass


def main() -> NoReturn:
    """Run each pickled piece of work from stdin, and write its progress and result to stdout."""
    gc.disable()  # indexes have many objects, and no cycles
    while True:
        try:
            work, meter = pickle.load(sys.stdin.buffer)  # noqa: S301
        except EOFError:
            os._exit(0)
        _serve(work, meter)


def _serve(work: Work[object], meter: ProgressMeter) -> None:
    sending, done = Lock(), Event()

    def report() -> None:
        while True:
            is_closed = select.select([sys.stdin], [], [], REPORT_SECONDS)[0]
            with sending:
                if done.is_set():  # any input is the next piece of work
                    return
                if is_closed:
                    os.killpg(os.getpid(), signal.SIGKILL)
                _send(meter)

    Thread(target=report, daemon=True).start()
    try:
        result = work(Event(), meter)
    except (OodError, OSError) as error:
        result = error
    with sending:
        done.set()
        _send(meter)
        _send(result)


def _send(message: object) -> None:
    with suppress(BrokenPipeError):
        sys.stdout.buffer.write(pickle.dumps(message))
        sys.stdout.buffer.flush()
