"""The metadata that declares a setting, and functions that select settings by it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass, field
from enum import Enum, Flag, auto
from functools import cache
from types import MappingProxyType
from typing import get_args, get_type_hints

import msgspec

from ood.model.apps.types import APP_TYPES
from ood.model.values.kinds import ValueType


class Needs(Flag):
    """The action required for a changed setting to take effect: none, a restart or a build."""

    NOTHING = 0
    RESTART = auto()
    """New workers; for a setting of the service, its restart."""
    BUILD = auto()
    """A new release."""


class Restriction(Enum):
    """How a setting restricts visitors. ``FILTER``, ``APP`` and ``PATHS`` are access rules."""

    NONE = auto()
    MINOR = auto()
    """An option of an access rule, or a limit that nothing relies on for protection."""
    FILTER = auto()
    """It hides no content, but no request may bypass it."""
    APP = auto()
    """It hides the app from some visitors."""
    PATHS = auto()
    """It hides content by URL path; its items or keys are those paths."""


class Holds(Enum):
    """What a setting's text is, and so which parts of it :mod:`ood.model.secrecy` hides."""

    NAMES = auto()
    """Names, paths or numbers, which are never secret."""
    LOCATION = auto()
    """A file, or a URL, whose login, query and random parts are secret."""
    HTTP = auto()
    """A request, a URL or its path, or a response header: like a URL, and a body is secret."""
    COMMAND = auto()
    """Secret but for programs, options, files and harmless values."""
    ARGUMENTS = auto()
    """A command without its program."""
    TEXT = auto()
    """Anything, so it is secret unless its name and form show that it is harmless."""
    CREDENTIALS = auto()
    """Always secret."""


class Group(Enum):
    """Subjects of settings, in the order of the manual and the web interface."""

    PORTS = "Ports and API"
    SOURCE = "Source and build"
    PROGRAM = "Program"
    ADDRESSES = "Domains and HTTPS"
    VISITORS = "Visitors"
    WORKERS = "Workers"
    JOBS = "Jobs"
    UPSTREAMS = "Upstream servers"
    HEALTH = "Health and restarts"
    RESOURCES = "Resource limits"
    FILES = "Files and caching"
    REQUESTS = "Request rules"
    ACCESS = "Access rules"
    SANDBOX = "User and sandbox"
    CERTIFICATES = "Certificates"
    NOTIFICATIONS = "Notifications"
    MAIL = "Mail"
    UPDATES = "Updates"
    PREVIEWS = "Previews"
    SNAPSHOTS = "Snapshots and backups"
    MORE = "More"


@dataclass(frozen=True)
class BasicRow:
    """A setting's row among the basic settings of the web page.

    :ivar doc: a description in plain words.
    :ivar types: offers it to fewer types of app than accept it.
    """

    group: Group
    label: str
    doc: str
    types: tuple[str, ...] = APP_TYPES


@dataclass(frozen=True, eq=False)
class Key:
    """The declaration of a setting. The defaults grant nothing, and assume a restart.

    :ivar kind: type of the value.
    :ivar doc: its description, one sentence.
    :ivar holds: decides what shared output, such as an export or a notification, shows of it.
    :ivar set_by: the commands that set it, if ``ood config`` doesn't.
    :ivar default_doc: describes a default that depends on the app or the machine.
    :ivar types: the types of app that accept it.
    :ivar for_proxy: whether proxy processes get it; otherwise they see its default. They read
        untrusted input, so they never get a secret of the app's program or source.
    :ivar in_project: whether a project's own ``ood.json`` may set it. That requires that it
        concerns no other app, user or port, and that :mod:`ood.model.access.tightening` keeps it
        from loosening the administrator's access rules.
    :ivar for_developers: whether the app's developers may change it. That requires that it only
        affects what runs in the app's sandbox.
    :ivar per_machine: whether each machine of a cluster has its own value.
    :ivar group: its section among all settings on the web page, where its key is its label.
    :ivar basic: its label and section among the basic settings, if it is one.

    Few settings need the rest:

    :ivar fields: what the fields of its entries hold, where that differs from ``holds``.
    :ivar proxied: a value makes ood proxy every request, so that no connection is handed off.
    :ivar cacheable: it is ``proxied``, but doesn't make responses depend on the client.
    :ivar restriction: how it restricts visitors. Components, caches, clones, deployments, restores
        and older cluster members all follow from this.
    :ivar may_loosen: a release could loosen another key with it; see ``tightening``.
    :ivar by_address: its effect may depend on a visitor's address.
    :ivar has_paths: its values are paths, which a project must keep within its release.
    :ivar chooses_node: it influences the choice of the app's Node.
    :ivar chooses_files: it determines which files have to exist.
    :ivar chooses_owner: it determines the owner of the app's files.
    :ivar shape: it says what an app is and where its files are, so it is restored with them.
    :ivar forwarded: it stays in effect while a moved app's requests are forwarded.
    :ivar stays: ``ood apply`` keeps it if the file omits it, because ood may have chosen it, or
        because a reset could lose data or publish the app.
    """

    kind: ValueType
    doc: str
    _: KW_ONLY
    holds: Holds = Holds.TEXT
    set_by: str = ""
    default_doc: str = ""
    types: tuple[str, ...] = APP_TYPES
    needs: Needs = Needs.RESTART
    for_proxy: bool = False
    in_project: bool = False
    for_developers: bool = False
    per_machine: bool = False
    group: Group = Group.MORE
    basic: BasicRow | None = None

    fields: Mapping[str, Holds] = field(default_factory=dict)
    proxied: bool = False
    cacheable: bool = False
    restriction: Restriction = Restriction.NONE
    may_loosen: bool = False
    by_address: bool = False
    has_paths: bool = False
    chooses_node: bool = False
    chooses_files: bool = False
    chooses_owner: bool = False
    shape: bool = False
    forwarded: bool = False
    stays: bool = False

    def __post_init__(self) -> None:
        if self.is_access_rule and not (self.for_proxy and self.proxied):
            raise TypeError(f"an access rule needs for_proxy and proxied: {self.doc}")

    @property
    def restricts_visitors(self) -> bool:
        return self.restriction is not Restriction.NONE

    @property
    def is_access_rule(self) -> bool:
        return self.restriction not in (Restriction.NONE, Restriction.MINOR)

    @property
    def hides_content(self) -> bool:
        return self.is_access_rule and self.restriction is not Restriction.FILTER

    @property
    def contents(self) -> Holds:
        """What it holds; numbers, switches and choices needn't declare that."""
        schema = self.kind.json_schema
        is_fixed = "enum" in schema or schema.get("type") in ("integer", "number", "boolean")
        return Holds.NAMES if is_fixed else self.holds

    @property
    def secret(self) -> bool:
        """Whether the web page masks all of it until it is asked for."""
        if self.contents is Holds.COMMAND:
            return self.basic is None
        return self.contents in {Holds.ARGUMENTS, Holds.TEXT, Holds.CREDENTIALS}

    @property
    def internal(self) -> bool:
        """Whether it is part of the document, but not set by ``ood config``."""
        return bool(self.set_by)

    @property
    def needs_restart(self) -> bool:
        return Needs.RESTART in self.needs

    @property
    def needs_build(self) -> bool:
        return Needs.BUILD in self.needs


@cache
def names_by_key(kind: type[msgspec.Struct]) -> Mapping[str, str]:
    """Map user-facing keys to Python field names."""
    names = zip(kind.__struct_encode_fields__, kind.__struct_fields__, strict=True)
    return MappingProxyType(dict(names))


@cache
def declarations(kind: type[msgspec.Struct]) -> Mapping[str, Key]:
    """Return the declarations of a struct's fields, by user-facing key.

    :raises TypeError: a field has none.
    """
    hints = get_type_hints(kind, include_extras=True)
    found = {}
    for key, name in names_by_key(kind).items():
        match get_args(hints[name]):
            case (_, Key() as declaration):
                found[key] = declaration
            case _:
                raise TypeError(f"{kind.__name__}.{name} must be Annotated[TYPE, Key(...)]")
    return MappingProxyType(found)


def keys_where(kind: type[msgspec.Struct], wanted: Callable[[Key], bool]) -> tuple[str, ...]:
    """Return the user-facing keys of the settings whose declaration is ``wanted``."""
    return tuple(key for key, declaration in declarations(kind).items() if wanted(declaration))


def fields_where(kind: type[msgspec.Struct], wanted: Callable[[Key], bool]) -> tuple[str, ...]:
    """Return the Python field names of the settings whose declaration is ``wanted``."""
    return tuple(names_by_key(kind)[key] for key in keys_where(kind, wanted))
