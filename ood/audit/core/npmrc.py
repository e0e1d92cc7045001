"""Converts package managers' settings to npm's, and finds registries and credentials."""

from __future__ import annotations

import re
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import unquote, urlsplit

import yaml

from ood.audit.core.scan import ScanError

DEFAULT_REGISTRY = "https://registry.npmjs.org/"

Entries = Iterator[tuple[str, str]]

_VARIABLE = re.compile(r"\$\{(\w+)(?:\?|:?-([^}]*))?\}")
_BARE_VARIABLE = re.compile(r"\$(\w+)")
_COMMENT = re.compile(r"(?<!\\)[;#].*")
_YARN_ENTRY = re.compile(r'^"?([^\s"]+)"?[ \t]+"?([^"\s]+)', re.M)
_TOML_STRING = re.compile(r"""(\w+)\s*=\s*["']([^"']*)""")
_PREFIX = "npm_config_"
_OTHER_VARIABLES = ("YARN_REGISTRY", "YARN_NPM_REGISTRY_SERVER", "BUN_CONFIG_REGISTRY")


@dataclass(frozen=True)
class Registry:
    """An npm registry's URL and credentials.

    :ivar url: without credentials, and with a final slash.
    :ivar authorization: the header for this registry alone; may be empty.
    """

    url: str
    authorization: str = field(default="", repr=False)

    @property
    def host(self) -> str:
        """The registry's name in messages; the path may hold a token."""
        return urlsplit(self.url).netloc


def registry_of(settings: Mapping[str, str], package: str) -> Registry:
    """Return the registry that a package comes from.

    :raises ScanError: its address or login is invalid.
    """
    scope = package.partition("/")[0] if package.startswith("@") else ""
    url = settings.get(f"{scope}:registry") or settings.get("registry") or DEFAULT_REGISTRY
    try:
        parts = urlsplit(url)
        if parts.scheme not in {"http", "https"} or not parts.hostname or parts.port == 0:
            raise ValueError(url)
        place = _place(url)
        authorization = _authorization(settings, place)
    except ValueError:
        raise ScanError("the app's npm settings have an invalid registry or credentials") from None
    if parts.username is not None and not authorization:
        authorization = _basic(f"{unquote(parts.username)}:{unquote(parts.password or '')}")
    return Registry(f"{parts.scheme}:{place}", authorization)


def _place(url: str) -> str:
    """Return the prefix of a registry's keys, such as ``//host/path/``."""
    parts = urlsplit(url)
    return f"//{parts.netloc.rpartition('@')[2]}{parts.path.rstrip('/')}/"


def _authorization(settings: Mapping[str, str], place: str) -> str:
    """Return the Authorization header for the longest matching prefix of a registry's URL.

    Credentials without a host are never used.
    """
    while place.strip("/"):
        if token := settings.get(f"{place}:_authToken"):
            return f"Bearer {token}"
        if login := settings.get(f"{place}:_auth"):
            return f"Basic {login}"
        user, password = (settings.get(f"{place}:{key}") for key in ("username", "_password"))
        if user and password:
            return _basic(f"{user}:{b64decode(password).decode()}")
        place = place[:-1] if place.endswith("/") else place[: place.rindex("/") + 1]
    return ""


def _basic(login: str) -> str:
    return f"Basic {b64encode(login.encode()).decode()}"


def settings_from_env(env: Mapping[str, str]) -> dict[str, str]:
    """Return the npm settings given by environment variables such as ``npm_config_*``."""
    other = next(filter(None, map(env.get, _OTHER_VARIABLES)), None)
    settings = {"registry": other} if other else {}
    for name, value in env.items():
        if name.lower().startswith(_PREFIX) and value:
            key = name[len(_PREFIX) :]
            settings[key if key.startswith("//") else key.lower().replace("_", "-")] = value
    return settings


def settings_from_file(name: str, text: str, env: Mapping[str, str]) -> dict[str, str]:
    """Parse a package manager's settings file, one of :data:`FILES`, into npm's keys.

    :raises ScanError: it can't be read, so that the registry is unknown.
    """

    def filled(value: str) -> str:
        return _VARIABLE.sub(lambda found: env.get(found[1]) or found[2] or "", value)

    try:
        return {filled(key): filled(value) for key, value in FILES[name](text)}
    except (yaml.YAMLError, ValueError, RecursionError):
        raise ScanError(f"the app's {name} can't be read") from None


def _npm(text: str) -> Entries:
    for line in text.splitlines():
        key, _, value = (part.strip() for part in line.partition("="))
        is_quoted = len(value) > 1 and value[0] == value[-1] and value[0] in "\"'"
        yield key.strip("\"'"), value[1:-1] if is_quoted else _COMMENT.sub("", value).strip()


def _classic_yarn(text: str) -> Entries:
    for key, value in _YARN_ENTRY.findall(text):
        yield key.removeprefix("--"), value


def _table(value: object) -> Mapping[str, Any]:
    return value if isinstance(value, dict) else {}


def _login(url: object, token: object) -> Entries:
    if isinstance(url, str) and isinstance(token, str):
        yield f"{_place(url)}:_authToken", token


def _modern_yarn(text: str) -> Entries:
    settings = _table(yaml.safe_load(text))
    scopes = _table(settings.get("npmScopes")).items()
    tables = {"": settings} | {f"@{scope}:": _table(table) for scope, table in scopes}
    for prefix, table in tables.items():
        url = table.get("npmRegistryServer")
        if isinstance(url, str):
            yield f"{prefix}registry", url
            yield from _login(url, table.get("npmAuthToken"))
    for url, table in _table(settings.get("npmRegistries")).items():
        yield from _login(url, _table(table).get("npmAuthToken"))


def _pnpm(text: str) -> Entries:
    settings = _table(yaml.safe_load(text))
    registries = {"default": settings.get("registry"), **_table(settings.get("registries"))}
    for scope, url in registries.items():
        if isinstance(url, str):
            yield "registry" if scope == "default" else f"{scope}:registry", url


def _bun(text: str) -> Entries:
    section = ""
    for line in _BARE_VARIABLE.sub(r"${\1}", text).splitlines():
        key, _, value = (part.strip().strip("\"'") for part in line.partition("="))
        if key.startswith("["):
            section = key.partition("]")[0][1:].strip()
        elif (section, key) == ("install", "registry") or section == "install.scopes":
            table = dict(_TOML_STRING.findall(value))
            url = str(table.get("url") or re.split("[\"']", value)[0])
            yield "registry" if section == "install" else f"@{key.lstrip('@')}:registry", url
            yield from _login(url, table.get("token"))


FILES: Mapping[str, Callable[[str], Entries]] = {
    ".npmrc": _npm,
    ".yarnrc": _classic_yarn,
    ".yarnrc.yml": _modern_yarn,
    "pnpm-workspace.yaml": _pnpm,
    "bunfig.toml": _bun,
}
"""Readers by file name; later ones take precedence."""
