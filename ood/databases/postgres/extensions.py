"""Installs PostgreSQL's extensions on this server, and creates them in apps' databases."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from shlex import quote

from ood.common.apt import PackageError
from ood.databases.clients import DatabaseError
from ood.databases.postgres.core.extensions import PRESENT, create_extension, extension_package
from ood.databases.postgres.server import SuperuserSession
from ood.errors import Remedy
from ood.model.logins import Login
from ood.system.packages import UnknownPackageError, install_packages

SHARED_FILES = Path("/usr/share/postgresql")
LOCK_SECONDS = 10
"""Timeout for each lock while an extension is created; the app's queries may queue behind it."""
PGVECTOR = (
    "pgvector is in Debian 13, but not in Debian 12: upgrade Debian, or add PostgreSQL's own apt "
    "repository (apt.postgresql.org), then try again"
)


async def install_extensions(names: Iterable[str], version: int) -> None:
    """Install the packages of the extensions that a major version of PostgreSQL lacks here.

    :raises PackageError: one can't be installed.
    """
    for name in names:
        control = SHARED_FILES / str(version) / "extension" / f"{name}.control"
        if control.exists():
            continue
        package = extension_package(name, version)
        try:
            await install_packages([package])
        except UnknownPackageError as error:
            raise _unavailable(name, version, error.message) from None
        if not control.exists():
            raise _unavailable(name, version, f"the package {package} doesn't have it")


def _unavailable(name: str, version: int, reason: str) -> PackageError:
    search = Remedy(
        "check its name, or find its package and add that to systemPackages",
        f"apt search {quote(f'^postgresql-{version}-')}",
    )
    return UnknownPackageError(
        f"the extension {name} isn't available for PostgreSQL {version}: {reason}",
        PGVECTOR if name == "vector" else search,
    )


async def create_as_superuser(
    superuser: SuperuserSession, login: Login, names: Sequence[str], schemas: Mapping[str, str]
) -> None:
    """Install extensions, and create those that a database lacks."""
    await install_extensions(names, await superuser.version())
    present = await superuser.run(PRESENT, login.database)
    for name in (name for name in names if name not in present):
        text = create_extension(name, schemas.get(name, "public"), login.user, LOCK_SECONDS)
        try:
            await superuser.run_with_extensions(text, login.database)
        except DatabaseError as error:
            raise DatabaseError(f"can't create the extension {name}: {error.message}") from None
