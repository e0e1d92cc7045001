"""Infers from an app's packages whether it can run several workers."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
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
    "@electric-sql/pglite": "PGlite doesn't lock its files, so a second process damages them",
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
TIMERS = (
    "node-cron",
    "cron",
    "node-schedule",
    "croner",
    "@nestjs/schedule",
    "@fastify/schedule",
    "fastify-cron",
    "toad-scheduler",
    "bree",
)
"""Packages that run scheduled tasks in each process that loads them."""
_ADAPTER = re.compile(
    r"@socket\.io/(?!cluster-)[\w-]+-adapter|socket\.io-(?:redis|[\w-]*adapter.*)"
)
"""Packages that connect socket.io's servers; the one for Node's cluster needs a common primary."""
NEXT_SHARES_SINCE = 14
"""First version of Next.js whose workers share invalidations through the preloaded ``nextjs.cjs``.
"""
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
class ScalingLimits:
    """The known obstacles to running an app with several workers or on several servers.

    :ivar single_worker: why it can only have one worker; empty if it can have more.
    :ivar sticky: why it needs sticky sessions; empty if it doesn't.
    :ivar remark: any other note; usually empty.
    :ivar local: why it can run on one machine only; empty if no reason is known.
    :ivar faults: what goes wrong with several workers, although they can run.
    """

    single_worker: str = ""
    sticky: str = ""
    remark: str = ""
    local: str = ""
    faults: tuple[str, ...] = ()


def scaling_limits(packages: Collection[str]) -> ScalingLimits:
    """Return the known obstacles to scaling an app that uses ``packages``."""
    sticky = _first(packages, NEEDS_STICKY)
    session = next((name for name in SESSIONS if name in packages), "")
    if not sticky and session and not any(map(_KEEPS_SESSIONS.search, packages)):
        sticky = f"{session} keeps its sessions in each worker's memory"
    sqlite = next(filter(_SQLITE.search, sorted(packages)), "")
    remark = f"{sqlite}: workers that write at the same time wait for each other" if sqlite else ""
    single_worker = _first(packages, SINGLE_WORKER)
    local = single_worker or (f"{sqlite} keeps its data in a file" if sqlite else "")
    return ScalingLimits(single_worker, sticky, remark, local, tuple(_faults(packages)))


def _faults(packages: Collection[str]) -> Iterator[str]:
    if timer := next((name for name in TIMERS if name in packages), ""):
        yield (
            f"each worker runs the scheduled tasks of {timer}, so they run several times, unless "
            "the app starts them only where NODE_APP_INSTANCE is 0"
        )
    if "socket.io" in packages and not any(map(_ADAPTER.fullmatch, packages)):
        yield (
            "socket.io has no adapter, such as @socket.io/redis-adapter, so its rooms and "
            "broadcasts reach only the visitors of one worker"
        )


def nextjs_fault(major: int, *, several_machines: bool) -> str:
    """Return why a Next.js app's cache invalidations miss some workers; empty if they reach all."""
    if not major:
        return ""
    if major < NEXT_SHARES_SINCE:
        return (
            f"Next.js {major} revalidates pages in one worker, and the others keep serving stale "
            f"pages; ood fixes this from version {NEXT_SHARES_SINCE} on"
        )
    if several_machines:
        return (
            "Next.js revalidates pages on one server, and the others keep serving stale pages, "
            "unless the app has a shared cacheHandler"
        )
    return ""


def _first(packages: Collection[str], table: Mapping[str, str]) -> str:
    return next((why for name, why in table.items() if name in packages), "")
