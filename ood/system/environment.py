"""Builds the environment variables of workers and build commands."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from ood.common.system import SYSTEM_PATH

INHERITED = re.compile(
    r"PATH|LANG|LANGUAGE|LC_[A-Z_]+|TZ|TZDIR|NODE_EXTRA_CA_CERTS|SSL_CERT_(FILE|DIR)"
    r"|(https?|no|all)_proxy|(HTTPS?|NO|ALL)_PROXY|TMPDIR"
)
"""Variables that workers inherit from the service: PATH, locale, certificates, proxies."""
IPC_FD = 3
"""Descriptor of Node's IPC channel in the worker."""
QUIET_INSPECTOR = "--inspect-publish-uid=stderr"
"""Hides the inspector's address from other users, in case ood has to open the inspector of a
hanging process.
"""


def default_variables(
    inherited: Mapping[str, str], user: str, home: str, *, instance: int, port: int
) -> dict[str, str]:
    """Return a worker's default environment, which the app's ``env`` may override.

    :param inherited: the service's environment; only path, locale, certificate and proxy variables
        are passed on.
    :param instance: the worker's number within the app.
    :param port: the port to listen on; 0 means none.
    """
    return {
        "PATH": SYSTEM_PATH,
        **{name: value for name, value in inherited.items() if INHERITED.fullmatch(name)},
        "HOME": home,
        "USER": user,
        "LOGNAME": user,
        "NODE_ENV": "production",
        "npm_config_update_notifier": "false",  # it would send a request at each start
        "pnpm_config_verify_deps_before_run": "false",  # or "pnpm run" would reinstall
        "NODE_APP_INSTANCE": str(instance),
        **({"PORT": str(port)} if port else {}),
    }


def prepend_path(path: str, directory: str) -> str:
    """Put ``directory`` at the front of a search path, unless it is empty or already listed."""
    if not directory or directory in path.split(":"):
        return path
    return f"{directory}:{path}"


def with_arguments(options: str, arguments: Iterable[str]) -> str:
    """Append command-line arguments to the value of ``NODE_OPTIONS``."""
    words = (_quote(word) if re.search(r'[\s"\\]', word) else word for word in arguments)
    return " ".join(filter(None, (options, *words)))


def with_preload(options: str, preload: str, *, debugged: bool) -> str:
    """Extend a ``NODE_OPTIONS`` value so that Node.js loads ood's preload module.

    :param preload: path of the preload module's entry file.
    :param debugged: whether the app's ``nodeArgs`` open the inspector. Unless they or ``options``
        do, a further option hides the inspector's address from other users.
    """
    require = f"--require {_quote(preload)}"
    if not debugged and "--inspect" not in options:
        require = f"{QUIET_INSPECTOR} {require}"
    return f"{options} {require}".strip()


def _quote(text: str) -> str:
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'
