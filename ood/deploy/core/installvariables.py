"""Selects the environment variables for package managers and their install scripts."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping

from ood.model.security.outgoing import is_port

_FOR_INSTALLING = re.compile(
    # The system's, and those that ood sets for every build.
    r"PATH|HOME|USER|LOGNAME|TMPDIR|TZ|TZDIR|LANG|LC_[A-Z_]+|XDG_CACHE_HOME|CI|OOD_(APP|RUN)"
    r"|DO_NOT_TRACK|NG_CLI_ANALYTICS|\w+_TELEMETRY_DISABLED"
    # The way to registries and repositories, and their tokens.
    r"|(?i:(https?|no|all)_proxy|(npm|pnpm)_config_\w+)|SSL_CERT_(FILE|DIR)"
    r"|(YARN|COREPACK|BUN_CONFIG|GIT_SSH|GIT_SSL|GIT_TERMINAL)\w*|NPM_TOKEN|NODE_AUTH_TOKEN"
    r"|NODE_(ENV|OPTIONS|EXTRA_CA_CERTS|TLS_REJECT_UNAUTHORIZED)"
    # Compilers, and packages that download programs.
    r"|CC|CXX|(C|CXX|CPP|LD|MAKE)FLAGS|JOBS|PYTHON|PKG_CONFIG_PATH|HUSKY"
    r"|\w+_(MIRROR|BINARY_HOST|BINARY_SITE|DOWNLOAD_HOST|DOWNLOAD_BASE_URL|INSTALL_BINARY)"
    r"|\w+_SKIP_\w*DOWNLOAD|PUPPETEER_(CACHE_DIR|EXECUTABLE_PATH)|PLAYWRIGHT_BROWSERS_PATH"
    r"|SHARP_\w+_LIBVIPS|PRISMA_(CLI_BINARY_TARGETS|SKIP_POSTINSTALL_GENERATE)"
)
_DATABASE_URL = re.compile(r"(postgres(?:ql)?|mysql|mariadb|mongodb|rediss?)(?:\+srv)?://")
_NOWHERE = "installing.invalid/none"
_REFERENCE = re.compile(r"\$\{(\w+)")
_URL_PORT = re.compile(r"\b(?:https?|socks\w{0,2}|ssh|git)://[^\s/]*:([0-9]+)(?![^\s/\"'])")
SETTINGS_FILES = (".npmrc", ".yarnrc", ".yarnrc.yml", "bunfig.toml")
"""Package managers' settings in a project, which may take a token from a variable."""
REGISTRY_PORTS_MAX = 16
"""Each takes a firewall rule, and a project could name thousands."""


def referenced_variables(settings: Iterable[str]) -> set[str]:
    """Return the variables referenced as ``${NAME}`` in the texts of files like .npmrc."""
    return {name for text in settings for name in _REFERENCE.findall(text)}


def registry_ports(env: Mapping[str, str], settings: Collection[str]) -> frozenset[int]:
    """Return the ports in the URLs of registries, proxies and mirrors.

    :param settings: the texts of package managers' settings, and the URL of the app's source.
    """
    variables = install_variables(env, referenced_variables(settings), ())
    ports = (port for text in (*settings, *variables.values()) for port in _URL_PORT.findall(text))
    return frozenset(sorted({int(port) for port in ports if is_port(port)})[:REGISTRY_PORTS_MAX])


def install_variables(
    env: Mapping[str, str], also: Collection[str], required: Collection[str]
) -> dict[str, str]:
    """Return the variables of ``env`` that package managers need, and those named in ``also``.

    A database's URL is replaced by one that leads nowhere: Prisma wants one to generate its client.

    :param required: further variables that an ORM only needs to be set; they get a stand-in, too.
    """
    urls = ((name, _DATABASE_URL.match(value)) for name, value in env.items())
    stand_ins = {name: f"file:/{_NOWHERE}" for name in required if name in env}
    stand_ins |= {name: f"{found[1]}://{_NOWHERE}" for name, found in urls if found}
    needed = (name for name in env if name in also or _FOR_INSTALLING.fullmatch(name))
    return stand_ins | {name: env[name] for name in needed}


def without_stand_ins(env: Mapping[str, str]) -> dict[str, str]:
    """Return the variables that an installation can learn something from."""
    return {name: value for name, value in env.items() if not value.endswith(_NOWHERE)}
