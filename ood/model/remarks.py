"""Messages of the service that clients recognize. Imports nothing: the CLI avoids msgspec."""

OLDER_SETTINGS = "runs with older settings: a restart is pending"
"""Status reason for an online worker whose app is due for a restart."""
OPEN_PORTS = "openPorts"
"""Key of the advice about ports, which is given only once because many are closed on purpose."""
EXPOSED = "other machines can connect to its workers directly"
"""Beginning of the advice about a program that listens on all addresses."""
HELD = "gets no requests yet: others serve"
"""Status reason for a worker that is ready but unused: a spare, or one awaiting its turn."""
NOT_READY = "it is not ready"
"""Begins the trouble of an app whose database or home page fails; other versions match it."""
HOME_PAGE_FAILS = "its home page fails"
HOME_PAGE_LOOPS = "its home page redirects to itself"
NOT_SERVING = (NOT_READY, HOME_PAGE_FAILS, HOME_PAGE_LOOPS)
"""Begin the troubles with which an app is called running, but not online."""
UNREADY = "unready"
"""Kind of the problem of such an app."""
MISSED = "; this applies there as soon as possible"
"""End of the trouble that names the machines which a command on an app didn't reach."""


def about_app(name: str, remark: str) -> str:
    """Prefix a remark with its app's name, which becomes the subject if the app is not ready."""
    return name + remark.removeprefix("it") if remark.startswith(NOT_READY) else f"{name}: {remark}"


def about_component(name: str, remark: str) -> str:
    """Reword a remark about a component for the status of the app that it belongs to."""
    subject, _, rest = remark.partition(" ")
    if subject == "it":
        return f"the component {name} {rest}"
    return f"in the component {name}, {f'the {rest}' if subject == 'its' else remark}"
