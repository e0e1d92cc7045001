"""Messages of the service that clients recognize. Imports nothing: the CLI avoids msgspec."""

OLDER_SETTINGS = "runs with older settings: a restart is pending"
"""Status reason for an online worker whose app is due for a restart."""
OPEN_PORTS = "openPorts"
"""Key of the advice about ports, which is given only once because many are closed on purpose."""
HELD = "gets no requests yet: others serve"
"""Status reason for a worker that is ready but unused: a spare, or one awaiting its turn."""
