"""Facts about a site at the time of a worker's death, on which advice depends."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class SiteFacts:
    """A site on this machine.

    :ivar user: the app's user.
    :ivar script: the app's program.
    :ivar node_args: the app's setting ``nodeArgs``.
    :ivar packages: dependencies in its package.json.
    :ivar scripts: the scripts of its package.json.
    :ivar commands: programs in its own node_modules that can run TypeScript.
    :ivar windows_file: a start script with Windows line endings; empty if there is none.
    :ivar barred: nearest existing parent of a path that the app can't access.
    :ivar absent: missing directory that the app wanted to write to, relative to its own.
    :ivar silent: whether the program certainly opens no port; only checked while it runs.
    :ivar serves: whether it depends on a framework for servers.
    :ivar handed: whether ood listens for it and hands over connections.
    :ivar unset: environment variables that its code reads, but that aren't set.
    :ivar port_variable: the unset variable that holds its port; only determined while it runs.
    :ivar memory_mb: the machine's memory.
    :ivar lacking: the Node that its files require but that isn't available; otherwise empty.
    :ivar other_node: another release line of Node that it could run on; empty if there is none.
    :ivar newer_node: value of the setting ``node`` for a newer version than the current one.
    :ivar released: whether it runs from a release.
    """

    user: str = ""
    script: str = ""
    node_args: tuple[str, ...] = ()
    packages: frozenset[str] = frozenset()
    scripts: frozenset[str] = frozenset()
    commands: tuple[str, ...] = ()
    windows_file: str = ""
    barred: str = ""
    absent: str = ""
    silent: bool = False
    handed: bool = True
    unset: tuple[str, ...] = ()
    port_variable: str = ""
    memory_mb: int = 0
    lacking: str = ""
    other_node: str = ""
    newer_node: str = "lts"
    released: bool = False
    serves: bool = False


UNKNOWN_SITE = SiteFacts()
