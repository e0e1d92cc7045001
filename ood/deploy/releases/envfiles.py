"""Deals with the developer's own logins in the env files that come with a site's sources."""

from __future__ import annotations

import re
from collections.abc import Collection
from shlex import quote

from msgspec import UNSET, structs

from ood.deploy.releases.steps import Steps
from ood.detect.building.serving import STARTS
from ood.detect.databases.needs import SQL, SiteDatabases
from ood.detect.schema.erasing import loads_env_file
from ood.detect.variables.names import ENV_FILES
from ood.detect.variables.passwords import prefers_env_file
from ood.errors import MissingPackagesError, OodError
from ood.interfaces.data import IDatabases
from ood.model.logins import Login
from ood.net.listen import port_is_free


async def absent_databases(
    site: SiteDatabases, databases: IDatabases, user: str | None, engines: Collection[str]
) -> set[str]:
    """Return those of ``engines`` for which the sources have a local login that leads nowhere.

    :param user: the site's system user.
    """
    absent = set()
    for engine, login in site.local_logins().items() if engines else ():
        own = structs.replace(login, system_user=user or UNSET)
        if engine in engines and not await _is_there(own, databases):
            absent.add(engine)
    return absent


async def _is_there(login: Login, databases: IDatabases) -> bool:
    """Try a login for SQL, because the server at that port may be the one of ood's other sites."""
    if port_is_free(login.port):
        return False
    try:
        if login.engine in SQL and login.user:
            await databases.engine(login.engine).check(login)
    except OodError as error:
        return isinstance(error, MissingPackagesError)  # no client, so no server of ood's
    return True


def overrides_variables(site: SiteDatabases) -> bool:
    """Whether the site's env files replace the variables that it is started with."""
    starts = (f"npm run {quote(name)}" for name in STARTS)
    return prefers_env_file(site.code.files.values()) or any(
        loads_env_file(site.project, command) for command in starts
    )


async def disable_variables(site: SiteDatabases, names: Collection[str], steps: Steps) -> None:
    """Turn the lines for variables into comments, in the release's env files."""
    line = re.compile(rf"^(?=[ \t]*(?:export +)?(?:{'|'.join(names)})[ \t]*=)", re.MULTILINE)
    for file in ENV_FILES if names else ():
        text, count = line.subn("# set by ood: ", site.project.text(file))
        if count:
            await steps.replace(site.project.path(file), text)
