"""Refuses a clone that would have the login of a local database that ood doesn't manage.

The kernel can't keep it from one: its own database has the same port, and Unix sockets are open.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace as changed
from itertools import chain
from pathlib import Path
from shlex import quote
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from ood.control.clones.copying import Copier
from ood.control.clones.settings import Blueprint
from ood.control.deploying.progress import DeploymentProgress
from ood.data.inventory import site_trees
from ood.model.data.persistent_files import UNWATCHED
from ood.model.deployment.clones import ANYWAY, UnisolatedError
from ood.model.document import to_plain
from ood.model.logins import Catalog
from ood.system.accounts import find
from ood.system.redaction import SNIFFED_BYTES, TEXT_BYTES_MAX
from ood.system.usertree import Tree

CONTEXT_BYTES = 300
"""Text before a name that shows what it stands for; enough for a URL with a long password."""

_BEFORE_USER = re.compile(rb"(?i)(?:(?:user|role|login|uid)\w*\W+|://|-u ?|sequelize\([^,]+,\W+)\Z")
_BEFORE_DATABASE = re.compile(rb"(?i)(?:(?:database|db|schema|name|sequelize)\w*\W+|://\S*/|-d )\Z")
_NOT_CONFIGURATION = re.compile(r"\.(?:md|log|example|sample)$|compose[\w.-]*\.ya?ml$|^\.github/")


class Found(NamedTuple):
    engine: str
    user: str
    database: str
    place: str


async def check_logins(
    copier: Copier, blueprints: list[Blueprint], progress: DeploymentProgress
) -> list[Blueprint]:
    """Return the blueprints to follow: accepting such a login lifts none of the kernel's limits.

    :raises UnisolatedError: a clone would have one, and the order doesn't accept that.
    """
    order, is_accepted = blueprints[0].order, False
    catalogs = await copier.databases.unmanaged(blueprints[0].original)
    for failed in (catalog for catalog in catalogs if catalog.fault):
        title = copier.databases.engine(failed.engine).title
        progress.note(
            f"warning: can't check which {title} databases the clone could reach: {failed.fault}"
        )
    catalogs = [catalog for catalog in catalogs if catalog.users and catalog.databases]
    for blueprint in blueprints if catalogs else ():
        if found := await copier.parts.in_thread(_search, copier.apps, blueprint, catalogs):
            risk = (
                f"{blueprint.original} has credentials that ood doesn't manage in {found.place} "
                f"(user {found.user}); a clone could use them to change the live "
                f"{copier.databases.engine(found.engine).title} database {found.database}"
            )
            if not order.unisolated:
                raise UnisolatedError(risk, _remedy(blueprint, found.engine))
            progress.note(f"warning: {risk}")
            is_accepted = True
    if is_accepted and not copier.parts.isolation_fault():
        order = replace(order, unisolated=False)
    return [changed(blueprint, order=order) for blueprint in blueprints]


def _remedy(blueprint: Blueprint, engine: str) -> str:
    app = blueprint.original
    attach = f"if that database is in use, attach it: ood database add {quote(app)} --url-file FILE"
    if any(login.engine == engine for login in blueprint.logins):
        remove = f"ood database remove {quote(app)} {quote(engine)}"
        attach += f" (if the app's current database is unused, first run: {remove})"
    return f"{attach}; otherwise remove the credentials; {ANYWAY}"


def _search(apps: Path, blueprint: Blueprint, catalogs: Sequence[Catalog]) -> Found | None:
    """Search the clone's settings, and each of the original's files together with them; blocks."""
    settings = msgspec.json.encode(to_plain(blueprint.settings()))
    trees = site_trees(apps, blueprint.original, blueprint.app).values()
    for place, text in chain([("its environment variables or commands", b"")], *map(_texts, trees)):
        for catalog in catalogs:
            if login := login_in(settings + b"\n" + text, catalog):
                return Found(catalog.engine, *login, place)
    return None


def login_in(text: bytes, catalog: Catalog) -> tuple[str, str] | None:
    """Return a user and a database of a server, if the text sets both."""
    user = _named(text, catalog.users, _BEFORE_USER)
    database = user and _named(text, catalog.databases, _BEFORE_DATABASE)
    return (user, database) if database else None


def _named(text: bytes, names: Collection[str], before: re.Pattern[bytes]) -> str:
    for name in sorted(names):
        for found in re.finditer(re.escape(name.encode()) + rb"(?![\w.-])", text):
            if before.search(text, max(found.start() - CONTEXT_BYTES, 0), found.start()):
                return name
    return ""


def _texts(top: str) -> Iterator[tuple[str, bytes]]:
    """Yield the paths and contents of the text files of a running app, without its packages."""
    with suppress(FileNotFoundError), Tree(Path(top), find(None, None)) as tree:
        for path, _ in tree.scan(UNWATCHED):
            if not (_NOT_CONFIGURATION.search(path) or b"\0" in tree.head(path, SNIFFED_BYTES)):
                yield path, tree.head(path, TEXT_BYTES_MAX)
