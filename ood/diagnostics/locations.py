"""Translates V8's stack frames to positions in an app's source code."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import NamedTuple
from urllib.parse import unquote

import msgspec
from msgspec import structs
from twisted.internet.defer import DeferredLock
from twisted.logger import Logger

from ood.errors import OodError, WorkerError
from ood.interfaces import IStore
from ood.model.document import App
from ood.model.monitoring.diagnostics import CodeLocation
from ood.procmon.context import MonitorContext
from ood.procmon.core.causes import PRELOADED
from ood.system.accounts import find_account
from ood.system.command import ResolvedCommand
from ood.system.programs.calling import memory_file
from ood.system.runner import Runner

PROGRAM = "sourcemaps.cjs"
TIMEOUT_SECONDS = 20.0
"""Time to read the source maps at a low priority on a busy server; 0.1 s is typical."""
HEAP_MB_MAX = 256
"""Heap of the process that reads them: enough for a map of about 20 MB."""
FRAMES_MAX = 5000
"""Frames to look up at once, and to cache: more than a profile has of an app's own code."""
REPLY_BYTES_MAX = 4 << 20
"""Ample for that many frames."""
NAME_LENGTH_MAX = 300
"""Longer names of files and functions are cut."""
UNRELEASED_CACHE_SECONDS = 60.0
"""Lifetime of cached positions for an app without releases, whose files may change."""

_PACKAGE = re.compile(r"(?:.*/)?node_modules/((?:@[^/]+/)?[^/]+)")
_RELATIVE = re.compile(r"[^/:][^:]*\.[cm]?[jt]sx?")
_decode = msgspec.json.Decoder(list[CodeLocation | None]).decode  # noqa: TID251 - bounded


class ResolvedFrame(NamedTuple):
    """A stack frame in terms of the source code.

    :ivar is_own: whether it is the app's own code, rather than a package's, Node's or ood's.
    """

    location: CodeLocation
    is_own: bool

    @property
    def package(self) -> str:
        """The npm package that it is in; empty if none."""
        found = _PACKAGE.match(self.location.file)
        return found[1] if found else ""


def own_location(stack: Iterable[ResolvedFrame]) -> CodeLocation | None:
    """Return the first frame that is in the app's own code."""
    return next((frame.location for frame in stack if frame.is_own), None)


class LocationResolver:
    """Resolves frames through source maps, which a child reads as the app's user in its sandbox.

    :param placed: returns an app with its real working directory.
    """

    log = Logger()

    def __init__(
        self, context: MonitorContext, store: IStore, placed: Callable[[str, App], App]
    ) -> None:
        self._context, self._store, self._placed = context, store, placed
        self._lock = DeferredLock()
        self._cache: dict[tuple[object, CodeLocation], CodeLocation] = {}

    async def resolve(
        self, app: str, release: str, stacks: Sequence[Sequence[CodeLocation]]
    ) -> list[list[ResolvedFrame]]:
        """Resolve each frame; one without a usable source map keeps its position.

        :param release: the release that the process runs; empty for the app's current code.
        :param stacks: frames with V8's path or URL as ``file``. Lines and columns count from 1, as
            in stack traces; those of the inspector count from 0.
        """
        settings = self._store.document.apps.get(app)
        if settings is None:
            return [[_describe(frame, ()) for frame in stack] for stack in stacks]
        settings = self._placed(app, structs.replace(settings, release=release or settings.release))
        code = self._context.sandboxer.code_directory(app, settings)
        roots = [os.path.realpath(path) for path in (settings.cwd, code)]
        frames = {frame: _with_path(frame, roots[0]) for stack in stacks for frame in stack}
        own = [frame for frame in frames.values() if frame.line > 0 and _is_own(frame.file)]
        async with self._lock:
            found = await self._originals(app, settings, roots, own[:FRAMES_MAX])
        resolved = {raw: _describe(found.get(frame, frame), roots) for raw, frame in frames.items()}
        return [[resolved[frame] for frame in stack] for stack in stacks]

    async def _originals(
        self, name: str, app: App, roots: Sequence[str], frames: Sequence[CodeLocation]
    ) -> dict[CodeLocation, CodeLocation]:
        version = (name, app.release or self._context.clock.seconds() // UNRELEASED_CACHE_SECONDS)
        if len(self._cache) > FRAMES_MAX:
            self._cache.clear()
        missing = [frame for frame in frames if (version, frame) not in self._cache]
        if missing:
            missing.sort(key=lambda frame: frame.file)
            try:
                found = dict(zip(missing, await self._read(name, app, roots, missing), strict=True))
            except (OodError, OSError, ValueError, RecursionError, msgspec.DecodeError) as error:
                self.log.info("can't read the source maps of {app}: {error}", app=name, error=error)
                found = {}
            self._cache.update({(version, frame): found.get(frame) or frame for frame in missing})
        return {frame: self._cache[version, frame] for frame in frames}

    async def _read(
        self, name: str, app: App, roots: Sequence[str], frames: Sequence[CodeLocation]
    ) -> list[CodeLocation | None]:
        context, account = self._context, find_account(app.user, app.group)
        node = os.path.realpath(context.runtime.for_app(app).node())
        program = os.path.join(os.path.dirname(context.preload_path), PROGRAM)
        argv = (node, f"--max-old-space-size={HEAP_MB_MAX}", program)
        command = ResolvedCommand(argv, "/", account)
        if app.confine:
            sandbox = context.sandboxer.for_program(name, app, account, os.path.dirname(node))
            command = replace(command, sandbox=replace(sandbox, preloads=()))
        request = msgspec.json.encode({"roots": roots, "frames": frames})
        with memory_file() as reply:
            ended = await Runner(context.reactor, context.clock).run(
                command, {}, seconds=TIMEOUT_SECONDS, stdin=request, stdout=reply
            )
            if ended.fault:
                raise WorkerError(f"node {ended.fault}")
            return _decode(os.pread(reply, REPLY_BYTES_MAX, 0))


def _with_path(frame: CodeLocation, cwd: str) -> CodeLocation:
    if _RELATIVE.fullmatch(frame.file):  # as in the log of Next.js
        return structs.replace(frame, file=os.path.normpath(f"{cwd}/{frame.file}"))
    if not frame.file.startswith("file://"):
        return frame
    path = frame.file.removeprefix("file://").partition("?")[0]
    return structs.replace(frame, file=unquote(path))


def _is_own(file: str) -> bool:
    return file.startswith("/") and not ("/node_modules/" in file or PRELOADED.search(f"{file}:"))


def _describe(frame: CodeLocation, roots: Iterable[str]) -> ResolvedFrame:
    root = next((f"{root}/" for root in roots if frame.file.startswith(f"{root}/")), "")
    location = structs.replace(
        frame,
        file=frame.file.removeprefix(root)[:NAME_LENGTH_MAX],
        function=frame.function[:NAME_LENGTH_MAX],
    )
    return ResolvedFrame(location, _is_own(frame.file))
