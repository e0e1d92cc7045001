"""Infers from an app's packages whether it can run several workers."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass

SINGLE_WORKER: Mapping[str, str] = {
    "node-red": "Node-RED keeps its flows in memory, and would run each of them twice",
    "verdaccio": "Verdaccio keeps its list of packages in memory",
    "json-server": "json-server keeps its data in memory, and rewrites all of it on each change",
    "tiddlywiki": "TiddlyWiki keeps its pages in memory",
    "lowdb": "lowdb keeps its data in memory, and rewrites all of it on each change",
    "lokijs": "LokiJS keeps its data in memory, and rewrites all of it on each change",
    "nedb": "NeDB keeps its data in memory",
    "@seald-io/nedb": "NeDB keeps its data in memory",
    "ueberdb2": "ueberDB keeps its data in memory",
    "node-persist": "node-persist keeps its data in memory",
    "node-json-db": "node-json-db keeps its data in memory",
    "level": "only one process can open a LevelDB database",
    "classic-level": "only one process can open a LevelDB database",
    "leveldown": "only one process can open a LevelDB database",
}
"""Packages that lose data, or fail, with a second process, and the reason."""
NEEDS_STICKY: Mapping[str, str] = {
    "socket.io": "socket.io requires that all requests of a visitor reach the same worker",
    "engine.io": "engine.io requires that all requests of a visitor reach the same worker",
    "sockjs": "SockJS requires that all requests of a visitor reach the same worker",
    "cloudcmd": "Cloud Commander uses socket.io, which requires that all requests of a visitor "
    "reach the same worker",
}
"""Packages that need sticky sessions, and the reason."""
SESSIONS = ("express-session", "@fastify/session", "fastify-session", "koa-generic-session")
"""Packages that store sessions in memory unless configured otherwise."""
_SQLITE = re.compile("sqlite|libsql")
"""Packages with a database in a file, which several processes may write to, one at a time; and
Node's own module for it.
"""

_KEEPS_SESSIONS = re.compile(
    r"connect-(?!flash|timeout|livereload|history|busboy|multiparty|ensure|slashes|assets)"
    r"|session-(?:store|file|sequelize|knex|rethinkdb)|(?:redis|mysql|pg|mongo|sqlite)\w*-session"
    r"|firestore-store|koa-redis"
)


@dataclass(frozen=True)
class Sharing:
    """:ivar single_worker: why it can only have one worker; empty if it can have more.
    :ivar sticky: why it needs sticky sessions; empty if it doesn't.
    :ivar remark: any other note; usually empty.
    :ivar local: why it can run on one machine only; empty if no reason is known.
    """

    single_worker: str = ""
    sticky: str = ""
    remark: str = ""
    local: str = ""


def sharing(packages: Collection[str]) -> Sharing:
    """Return known restrictions of an app that uses ``packages``."""
    sticky = _first(packages, NEEDS_STICKY)
    session = next((name for name in SESSIONS if name in packages), "")
    if not sticky and session and not any(map(_KEEPS_SESSIONS.search, packages)):
        sticky = f"{session} keeps its sessions in each worker's memory"
    sqlite = next(filter(_SQLITE.search, sorted(packages)), "")
    remark = f"{sqlite}: workers that write at the same time wait for each other" if sqlite else ""
    single_worker = _first(packages, SINGLE_WORKER)
    local = single_worker or (f"{sqlite} keeps its data in a file" if sqlite else "")
    return Sharing(single_worker, sticky, remark, local)


def _first(packages: Collection[str], table: Mapping[str, str]) -> str:
    return next((why for name, why in table.items() if name in packages), "")
