"""Environment and users of programs that ood runs for itself.

They may run as root, so they don't inherit anything that an app's developer controls, such as
``PATH`` or ``LD_PRELOAD``.
"""

from __future__ import annotations

SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
"""Directories of the system's programs."""
SYSTEM_ENVIRONMENT = {"PATH": SYSTEM_PATH, "LC_ALL": "C"}

PROXY_USER = "ood-edge"
"""User of the proxy processes if ood runs as root; ``ood install`` creates it."""
USER_PREFIX = "ood-"
"""Makes the names of apps' users recognizable."""
ETCD_USER = "ood-etcd"
"""User of etcd if ood runs as root; created with the first etcd."""
OUTSIDE_UNIT = ("systemd-run", "--quiet", "--wait", "--pipe", "--collect", "--")
"""Runs a command outside of the service's own unit, in which /etc is read-only."""
