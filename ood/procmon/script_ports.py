"""Learns whether the server behind an app's npm script binds ``PORT`` itself.

Node.js gets its connections from ood, which holds the app's port. Any other program needs a free
port for each worker. A script can run anything, so only a start shows which kind it is.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from ood.model.document import App
from ood.model.security.outgoing import PORT_MAX
from ood.net.listen import port_is_free

SETTINGS_KEPT = 2
"""Workers are started with the proven settings, or with a candidate's."""


class ScriptPorts:
    """Chooses between the app's port and a port for each worker, from the last starts.

    :param differ: whether two settings need different workers.
    """

    def __init__(self, differ: Callable[[App, App], bool]) -> None:
        self._differ = differ
        self._own_ports = False
        self._served_by_node: deque[App] = deque(maxlen=SETTINGS_KEPT)

    def may_bind(self, settings: App) -> bool:
        """Whether these settings run a script in which no Node.js server has been seen."""
        is_script = settings.interpreter == "npm" and settings.serves_http
        is_unknown = (self._differ(known, settings) for known in self._served_by_node)
        return is_script and settings.handoff == "auto" and all(is_unknown)

    def trial_port(self, settings: App) -> int | None:
        """Return the port that a script's program could bind while ood finds out what it is."""
        port = settings.env_port
        is_chosen = port != settings.port and port <= PORT_MAX
        return port if is_chosen and self.may_bind(settings) and port_is_free(port) else None

    def needs_own_port(self, settings: App) -> bool:
        return self._own_ports and self.may_bind(settings)

    def use_own_ports(self) -> None:
        """Give later workers a port each, also those of later releases."""
        self._own_ports = True

    def node_listens(self, settings: App) -> None:
        """Use the app's port again; for these settings that is final, which bounds the retries."""
        if self.may_bind(settings):
            self._own_ports = False
            self._served_by_node.append(settings)
