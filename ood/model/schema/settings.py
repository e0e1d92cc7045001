"""The effective values of the service's settings, and when and where they apply."""

from __future__ import annotations

from typing import Any

import msgspec

from ood.model.document import Settings
from ood.model.monitoring.notify import mask_targets
from ood.model.schema.key import SETTINGS_KEYS, values_with_defaults
from ood.model.settings.dns_options import mask_options
from ood.model.settings.key import keys_where

AT_START = frozenset(keys_where(Settings, lambda key: key.needs_restart))
"""Settings that only take effect when the service starts."""
MACHINE_SETTINGS = frozenset(keys_where(Settings, lambda key: key.per_machine))
"""Settings that are local to each machine of a cluster."""


def effective_settings(settings: Settings, *, root: bool) -> dict[str, Any]:
    """Return the settings, without secrets, with the actual ports.

    :param root: whether the service runs as root.
    """
    http, https = settings.ports(root=root)
    values = values_with_defaults(settings, SETTINGS_KEYS)
    shown = {
        "notify": msgspec.to_builtins(mask_targets(settings.notify)),
        "smtp": msgspec.to_builtins(settings.smtp and settings.smtp.masked),
        "acmeDnsOptions": mask_options(settings.acme_dns_options),
    }
    return {**values, **shown, "httpPort": http, "httpsPort": https}
