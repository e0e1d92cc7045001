"""The permissions of a sandboxed process. All other access to files is refused."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from ood.system.environment import with_arguments


@dataclass(frozen=True, kw_only=True)
class Sandbox:
    """The file permissions and limits of a sandboxed process and its descendants.

    A permission on a directory covers its contents. File modes still apply: nothing here gives a
    user access that it wouldn't have otherwise.

    :ivar system: system directories that may be read and executed, except for the ``hidden`` and
        ``write`` paths below them.
    :ivar hidden: the directories of ood and of other apps.
    :ivar read: paths that may be read.
    :ivar write: paths that may be read and changed.
    :ivar run: paths that may be read and executed.
    :ivar programs: files that may be executed if they are root's.
    :ivar create: directories that are created first, because a permission needs an existing path.
    :ivar private: maps shared directories, such as /tmp, to the app's own that replace them.
    :ivar sockets: the host's sockets to link into ``private``; they may appear later.
    :ivar own_sockets: if set, Unix sockets are refused outside these directories and ``write``.
    :ivar tasks: limit on the user's processes and threads; None for no limit.
    :ivar umask: None keeps the service's.
    :ivar env: variables, such as ``TMPDIR``, that point programs to directories they may use.
    :ivar preloads: modules that each Node process loads first.
    """

    system: tuple[str, ...] = ()
    hidden: tuple[str, ...] = ()
    read: tuple[str, ...] = ()
    write: tuple[str, ...] = ()
    run: tuple[str, ...] = ()
    programs: tuple[str, ...] = ()
    create: tuple[str, ...] = ()
    private: Mapping[str, str] = field(default_factory=dict)
    sockets: tuple[str, ...] = ()
    own_sockets: tuple[str, ...] = ()
    tasks: int | None = None
    umask: int | None = None
    env: Mapping[str, str] = field(default_factory=dict)
    preloads: tuple[str, ...] = ()

    def environment(self, env: Mapping[str, str]) -> dict[str, str]:
        """Return ``env`` with the variables of a sandboxed process."""
        env = {**env, **self.env}
        if self.preloads:
            options = (word for module in self.preloads for word in ("--require", module))
            env["NODE_OPTIONS"] = with_arguments(env.get("NODE_OPTIONS", ""), options)
        return env

    def may_write(self, path: str) -> bool:
        return is_within(path, self.write)

    def may_read(self, path: str) -> bool:
        return is_within(path, (*self.read, *self.write, *self.run)) or self._is_system(path)

    def may_run(self, path: str) -> bool:
        listed = is_within(path, (*self.run, *self.programs))
        return listed or (self._is_system(path) and not self.may_write(path))

    def _is_system(self, path: str) -> bool:
        return is_within(path, self.system) and not is_within(path, self.hidden)


def is_within(path: str, directories: Iterable[str]) -> bool:
    """Whether a normalized absolute path is one of ``directories``, or below one."""
    return any(f"{path}/".startswith(f"{directory.rstrip('/')}/") for directory in directories)


def overlaps(directory: str, paths: Iterable[str]) -> bool:
    """Whether one of ``paths`` is ``directory``, or above or below it."""
    return any(is_within(path, (directory,)) or is_within(directory, (path,)) for path in paths)


def host_path(path: str, private: Mapping[str, str]) -> str:
    """Translate a path in a sandbox's private directories, such as /tmp, to the host's.

    :param private: maps each directory as the app sees it to its location on the host.
    """
    for shared, own in private.items():
        if is_within(path, (shared,)):
            return own + path.removeprefix(shared)
    return path
