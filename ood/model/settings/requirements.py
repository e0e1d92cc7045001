"""The settings for what an app needs from its server.

They act as root and as PostgreSQL's superuser, so neither developers nor projects can set them.
"""

from typing import Annotated, Any

from ood.model.apps.requirements import DEBIAN_PACKAGE, EXTENSION
from ood.model.apps.types import BUILT
from ood.model.settings.key import Group, Holds, Key, Needs
from ood.model.settings.updates import UpdateSettings
from ood.model.values import kinds


def _package(value: Any) -> str:
    if not isinstance(value, str) or not DEBIAN_PACKAGE.fullmatch(value):
        raise ValueError(f"{kinds.show_value(value)} is not the name of a Debian package")
    return value


def _extension(value: Any) -> str:
    if not isinstance(value, str) or not EXTENSION.fullmatch(value):
        raise ValueError(f"{kinds.show_value(value)} is not the name of an extension")
    if value == "pgvector":
        raise ValueError("pgvector's extension is called vector")
    return value


class RequirementSettings(UpdateSettings, frozen=True, kw_only=True):
    """An app's settings for system packages and database extensions."""

    system_packages: Annotated[
        tuple[str, ...],
        Key(
            kinds.list_of(_package, "exact names without versions, such as ffmpeg,chromium"),
            "Debian packages that ood installs on each server of the app.",
            holds=Holds.NAMES,
            types=BUILT,
            needs=Needs.NOTHING,
            group=Group.SOURCE,
        ),
    ] = ()
    postgres_extensions: Annotated[
        tuple[str, ...],
        Key(
            kinds.list_of(_extension, "names as in CREATE EXTENSION, such as postgis,vector"),
            "Extensions that ood installs, and creates in the app's PostgreSQL database.",
            holds=Holds.NAMES,
            types=BUILT,
            needs=Needs.NOTHING,
            group=Group.SOURCE,
        ),
    ] = ()
