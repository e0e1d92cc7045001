"""``twistd ood``: its options, and the service.

Every startup problem (home, document, ports) is detected in :func:`makeService`, before twistd
daemonizes and before anything is changed. It is reported with one line on stderr and exit status 1.
"""

from __future__ import annotations

import gc
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from twisted.internet.protocol import Factory
from twisted.python import usage

from ood.common import cgroups
from ood.common.allocator import limit_retained_memory
from ood.common.bootstrap import use_utf8
from ood.common.descriptors import raise_descriptor_limit
from ood.common.home import StateDirectory
from ood.common.paths import DOCUMENT_FILE, MEMBER_FILE, default_home
from ood.errors import OodError
from ood.model.conflicts import check_listeners
from ood.model.schema.checks import read_document
from ood.net.socket_offer import receive_offered
from ood.net.systemd import SystemdNotifier
from ood.procmon.service_exec import read_inheritance, take_over_state
from ood.proxysupervisor.helper import start_helper

if TYPE_CHECKING:
    from ood.composition import OodService


def port_option(text: str) -> int:
    """Parse a port number from the command line; 0 means off.

    :raises ValueError: the option isn't a port.
    """
    if not text.isdigit() or int(text) > 65535:
        raise ValueError("a port is a number from 0 to 65535 (0: off)")
    return int(text)


class Options(usage.Options):
    """The options of ``twistd ood``."""

    synopsis = "[options]"
    longdesc = "Runs Node.js apps. The ood command controls it: see ood help."
    optParameters = [
        ["home", None, None, "State directory (OOD_HOME; /var/lib/ood or ~/.ood)."],
        ["http-port", None, None, "Port for HTTP instead of the setting httpPort.", port_option],
        ["https-port", None, None, "Port for HTTPS instead of httpsPort.", port_option],
        ["api-port", None, None, "Loopback port of the API instead of apiPort.", port_option],
    ]


def makeService(options: Options) -> OodService:
    """Return ood as a service for twistd.

    :raises SystemExit: it can't start here; the message is one line for stderr.
    """
    use_utf8()
    limit_retained_memory()
    open_files = raise_descriptor_limit()
    before = read_inheritance(os.environ)
    cgroups.enter_service_cgroup()
    launch, fdstore = start_helper()
    environment = {**os.environ}
    # The following imports aren't needed in the helper and the proxy processes forked from it.
    from twisted.internet import reactor  # noqa: PLC0415 - the one place that chooses it

    from ood.composition import Subsystems, make_service  # noqa: PLC0415

    os.environ.update(environment)  # importing Twisted's endpoints deletes LISTEN_FDS
    Factory.noisy = False  # else each outgoing request would log two lines

    home = StateDirectory(Path(options["home"]) if options["home"] else default_home())
    try:
        home.open()
        inheritance = take_over_state(fdstore, before, home.run)
        listening = {*inheritance.listening, *receive_offered(home.run)} - {*inheritance.app_ports}
        systemd = SystemdNotifier(os.environ, os.getpid(), listening)
        overrides = _overrides(options)
        subsystems = Subsystems(
            reactor,
            home,
            overrides,
            open_files,
            systemd,
            launch=launch,
            fdstore=fdstore,
            inheritance=inheritance,
        )
        return make_service(subsystems)
    except OodError as error:
        home.close()
        launch.close()
        fdstore.end()
        raise SystemExit(f"ood: {error}") from None


def _overrides(options: Options) -> dict[str, int]:
    """Return the options that replace settings, by their key."""
    names = {"httpPort": "http-port", "httpsPort": "https-port", "apiPort": "api-port"}
    chosen = {key: options[name] for key, name in names.items()}
    return {key: port for key, port in chosen.items() if port is not None}


def check_configuration(home: Path) -> None:
    """Check the configuration in ``home`` before a service of this version starts there.

    :raises SystemExit: it can't be used.
    """
    import ood.composition  # noqa: F401, PLC0415 - can it be loaded?

    path = home / DOCUMENT_FILE
    try:
        if path.exists():
            settings = read_document(path.read_bytes()).settings
            check_listeners(settings, root=os.geteuid() == 0)
    except OodError as error:
        raise SystemExit(f"{path}: {error}") from None
    if (home / MEMBER_FILE).exists():
        from ood.cluster.features.subsystem import check_cluster_files  # noqa: PLC0415 - only members load it

        try:
            check_cluster_files(home)
        except OodError as error:
            raise SystemExit(str(error)) from None


if __name__ == "__main__":
    gc.disable()  # a quarter of the imports' time, in a process that ends right after them
    check_configuration(Path(sys.argv[1]))
