"""Finds the protection that is lost when a file's old lines overrule later changes."""

from __future__ import annotations

import msgspec

from ood.control.server_file.state import Values, nest, stored_values
from ood.model.deployment.side_effects import Loss, find_losses, holdings_of
from ood.model.document import App


def overruled_losses(name: str, applied: App, overruled: Values) -> list[Loss]:
    """Compare an app after an apply with the same app, had it kept the ``overruled`` values."""
    values = stored_values(applied) | overruled
    kept = msgspec.convert(
        nest({key: each for key, each in values.items() if each is not None}), App
    )
    kept = msgspec.structs.replace(kept, origins=applied.origins)
    return find_losses(name, holdings_of(kept), holdings_of(applied))
