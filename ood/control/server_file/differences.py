"""Describes changes of settings without their secrets."""

from __future__ import annotations

import json
from collections.abc import Container, Iterator
from typing import Any

from ood.control.server_file.secrecy import presentable
from ood.control.server_file.state import Values
from ood.model.secrecy.settings import secrets_in
from ood.model.secrecy.values import Form
from ood.model.server_file import ServerDifference

HIDDEN = "(hidden)"


def describe_changes(
    app: str,
    present: Values,
    changes: Values,
    referenced: Container[str],
    typed: Container[str] = (),
) -> Iterator[ServerDifference]:
    """Yield a difference for each change.

    :param typed: the keys whose new values are in the file; only evident secrets are hidden.
    """

    def text(key: str, value: Any, *, is_typed: bool = False) -> str:
        if value is None:
            return ""
        shown = HIDDEN if key in referenced else presentable(key, value, lambda _: HIDDEN)
        if is_typed and secrets_in(key, value) and not secrets_in(key, value, Form.KEY):
            shown = value
        return shown if shown and isinstance(shown, str) else json.dumps(shown, ensure_ascii=False)

    for key, value in changes.items():
        yield ServerDifference(
            app, key, text(key, present.get(key)), text(key, value, is_typed=key in typed)
        )
