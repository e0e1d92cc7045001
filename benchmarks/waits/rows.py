"""What users wait for: each command, and the API requests that do the same."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

APP = "shop"
"""The app that the rows name. It is deployed from a directory, and has the uploads and the log."""


class Row(NamedTuple):
    """One wait. Its texts may contain ``SOURCE``, for the app's source directory.

    :ivar command: the arguments of ``ood``; empty if only the web interface does this.
    :ivar requests: each a method and a path below the API's prefix, then any JSON body.
    :ivar before: a command that prepares each measurement.
    :ivar after: a command that undoes it.
    :ivar is_slow: whether it takes seconds, so that one measurement must do.
    """

    command: str
    requests: Sequence[str] = ()
    before: str = ""
    after: str = ""
    is_slow: bool = False


def _get(*paths: str) -> list[str]:
    return [f"GET {path}" for path in paths]


def _slow(command: str, request: str, before: str = "", after: str = "") -> Row:
    return Row(command, [request], before, after, is_slow=True)


_SHOP = "/apps/shop"
_INIT, _DELETE = "init new SOURCE", "delete new --purge --yes"
PAGE = "web interface: its files"
"""The row whose requests are those that the page itself names."""

ROWS: Mapping[str, Row] = {
    "help": Row("help"),
    "status": Row("status", _get("/problems", "/apps", "/backups")),
    "status APP": Row("status shop", _get("/problems", _SHOP, f"{_SHOP}/storage")),
    "problems": Row("problems", _get("/problems")),
    "why": Row("why"),
    "why APP": Row("why shop", _get(f"{_SHOP}/deaths", _SHOP, f"{_SHOP}/diagnostics")),
    "doctor": Row("doctor"),
    "log": Row("log"),
    "log APP": Row("log shop", _get(f"{_SHOP}/log?lines=50")),
    "log --grep": Row("log shop --grep refused", _get(f"{_SHOP}/log/search?grep=refused")),
    "traffic": Row("traffic shop", _get(f"{_SHOP}/routes", f"{_SHOP}/diagnostics")),
    "releases": Row("releases shop", _get(f"{_SHOP}/releases")),
    "snapshots": Row("snapshots shop", _get(f"{_SHOP}/copies")),
    "env": Row("env shop", _get(f"{_SHOP}/config", f"{_SHOP}/variables")),
    "config --get": Row("config -a shop -g port", _get(f"{_SHOP}/config")),
    "config --set": Row(
        "config -a shop -s hsts 60",
        [f'PATCH {_SHOP} {{"hsts": 60}}'],
        after="config -a shop --unset hsts",
    ),
    "config --history": Row("config -a shop --history", _get(f"{_SHOP}/changes")),
    "export": Row("export", _get("/server-file")),
    "run": Row("run shop -- true"),
    PAGE: Row(""),
    "web interface: its data": Row(
        "", _get("/version", "/apps", "/problems", "/traffic", "/machine", "/backups", "/actions")
    ),
    "restart": _slow("restart shop", f"POST {_SHOP}/restart"),
    "stop": _slow("stop shop", f"POST {_SHOP}/stop", after="start shop"),
    "start": _slow("start shop", f"POST {_SHOP}/start", before="stop shop"),
    "scale": _slow("scale shop 2", f'POST {_SHOP}/scale {{"instances": 2}}', after="scale shop 1"),
    "init": _slow(_INIT, 'POST /apps/new/init {"source": "SOURCE"}', after=_DELETE),
    "delete": _slow(_DELETE, "DELETE /apps/new?purge=true", before=_INIT),
    "update": _slow("update shop", f"POST {_SHOP}/deploy {{}}"),
    "rollback": _slow("rollback shop", f"POST {_SHOP}/rollback {{}}", before="update shop"),
    "snapshots take": _slow("snapshots take shop", f"POST {_SHOP}/copies"),
    "rollback --data": Row("rollback shop --data --yes", before="update shop", is_slow=True),
    "clone": _slow("clone shop new", f'POST {_SHOP}/clones {{"name": "new"}}', after=_DELETE),
    "backup": _slow("backup", "POST /backups"),
    "backup list": Row("backup list", _get("/backups/saved"), is_slow=True),
    "restore": _slow("restore shop --yes", 'POST /backups/restore {"sites": ["shop"]}'),
}
NEED_BACKUP = frozenset({"backup", "backup list", "restore"})
