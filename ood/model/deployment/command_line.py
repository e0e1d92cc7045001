"""The command line of a deployment."""

from __future__ import annotations

from shlex import join

from ood.common.paths import UPLOADS_DIRECTORY
from ood.errors import mask_credentials
from ood.model.deployment.release import DeployOrder
from ood.model.document import App


def deployment_command(name: str, app: App, order: DeployOrder) -> str:
    """Return the command that repeats a deployment; ``SOURCE`` is an upload or a secret URL."""
    if order.security or (order.fresh and not (order.source or order.ref)):
        return join(("ood", "update", name, "--security" if order.security else "--fresh"))
    words = []
    if (source := order.source) and (source != app.source or (app.ref and not order.ref)):
        is_hidden = source != mask_credentials(source) or UPLOADS_DIRECTORY in source
        words.append("SOURCE" if is_hidden else source)
    ref = order.ref if words or order.ref != app.ref else None
    options = {
        "--ref": ref,
        "--script": order.script,
        "--directory": order.answers.get("directory"),
    }
    words += (word for option, value in options.items() if value for word in (option, value))
    words += ["--build"] if order.build else []
    return join(("ood", "update" if order.if_new and not words else "deploy", name, *words))
