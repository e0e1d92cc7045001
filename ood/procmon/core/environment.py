"""Builds a worker's environment from the app's variables and a few of the service's."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from ood.common.system import SYSTEM_PATH

INHERITED = re.compile(
    r"PATH|LANG|LANGUAGE|LC_[A-Z_]+|TZ|TZDIR|NODE_EXTRA_CA_CERTS|SSL_CERT_(FILE|DIR)"
    r"|(https?|no|all)_proxy|(HTTPS?|NO|ALL)_PROXY|TMPDIR"
)
"""Variables that workers inherit from the service: PATH, locale, certificates, proxies."""

IPC_FD = 3
"""Descriptor of Node's IPC channel in the worker."""


@dataclass(frozen=True)
class EnvironmentUser:
    """The user that a worker runs as."""

    name: str
    home: str


@dataclass(frozen=True)
class Join:
    """How a process joins ood.

    :ivar guard: path of the guard's entry file.
    :ivar debugged: whether the app's own options open the inspector, for debugging.
    """

    guard: str
    join: str
    back: str
    debugged: bool = False


@dataclass(frozen=True)
class Wish:
    """Input for a worker's environment.

    :ivar port: the port to listen on; 0 means none.
    :ivar inherited: the service's own environment.
    :ivar own: the app's settings ``env``.
    :ivar node_args: arguments for a Node process that is started by a launcher such as npm.
    :ivar channel: whether there is an IPC channel on descriptor 3.
    :ivar token: identifies processes of this worker.
    :ivar unique_id: number in Node's own cluster protocol, if it is used.
    :ivar program_directory: directory of the chosen Node, so that npm uses the same.
    :ivar own_programs: directory of the programs of the app's packages.
    :ivar package: the variables that ``npm start`` sets from package.json.
    :ivar run: ood's run directory, which lets a later ood find processes left running.
    """

    app: str
    instance: int
    port: int
    account: EnvironmentUser
    inherited: Mapping[str, str]
    own: Mapping[str, str]
    node_args: tuple[str, ...] = ()
    join: Join | None = None
    channel: bool = False
    token: str = ""
    unique_id: int | None = None
    wait_ready: bool = False
    program_directory: str = ""
    own_programs: str = ""
    package: Mapping[str, str] = field(default_factory=dict)
    run: str = ""


def quote_option(text: str) -> str:
    """Quote ``text`` for ``NODE_OPTIONS``."""
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


def option_text(text: str) -> str:
    """Return an argument for ``NODE_OPTIONS``, quoted if necessary."""
    return quote_option(text) if re.search(r'[\s"\\]', text) else text


def _path(present: str, directory: str) -> str:
    if not directory or directory in present.split(":"):
        return present
    return f"{directory}:{present}"


def build(wish: Wish) -> dict[str, str]:
    """Return the environment of a worker."""
    env = {name: value for name, value in wish.inherited.items() if INHERITED.fullmatch(name)}
    env.update(HOME=wish.account.home, USER=wish.account.name, LOGNAME=wish.account.name)
    env["NODE_ENV"] = "production"
    env["npm_config_update_notifier"] = "false"  # it would send a request at each start
    env["NODE_APP_INSTANCE"] = str(wish.instance)
    if wish.port:
        env["PORT"] = str(wish.port)
    env.update(wish.package)
    env.update(wish.own)
    path = _path(env.get("PATH", SYSTEM_PATH), wish.own_programs)
    env["PATH"] = _path(path, wish.program_directory)
    env["OOD_APP"] = wish.app
    if wish.run:
        env["OOD_RUN"] = wish.run
    if wish.token:
        env["OOD_TOKEN"] = wish.token
    if wish.wait_ready:
        env["OOD_WAIT_READY"] = "1"
    if wish.node_args:
        words = (env.get("NODE_OPTIONS", ""), *map(option_text, wish.node_args))
        env["NODE_OPTIONS"] = " ".join(filter(None, words))
    if wish.join is not None:
        env.update(_joining(wish.join, env.get("NODE_OPTIONS", "")))
    if wish.channel:
        env.update(NODE_CHANNEL_FD=str(IPC_FD), NODE_CHANNEL_SERIALIZATION_MODE="json")
    if wish.unique_id is not None:
        env["NODE_UNIQUE_ID"] = str(wish.unique_id)
    return env


QUIET_INSPECTOR = "--inspect-publish-uid=stderr"
"""Hides the inspector's address from other users, in case ood has to open the inspector of a
hanging process.
"""


def _joining(join: Join, options: str) -> dict[str, str]:
    require = f"--require {quote_option(join.guard)}"
    if not join.debugged and "--inspect" not in options:
        require = f"{QUIET_INSPECTOR} {require}"
    return {
        "OOD_JOIN": join.join,
        "OOD_BACK": join.back,
        "NODE_OPTIONS": f"{options} {require}".strip(),
    }
