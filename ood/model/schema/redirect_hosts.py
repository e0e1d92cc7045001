"""Refuses a redirect whose path lacks its slash, and so would be taken for a host name.

Apps run with such settings, so only new ones are refused.
"""

from __future__ import annotations

from ood.errors import Fault, InvalidError
from ood.model.document import App


def check_new_redirects(name: str, before: App, after: App) -> None:
    """Raise :class:`InvalidError` if a new redirect has a word that is none of its domains."""
    known = {name, "localhost", *after.domains, *_ends(before)}
    for word in _ends(after):
        if word and word not in known and not {*"./"} & {*word}:
            allowed = f"a path such as /{word}, or a domain such as {word}.example.com"
            problem = f'"{word}" is neither a path nor one of the app\'s domains'
            raise InvalidError([Fault("redirects", problem, allowed)])


def _ends(app: App) -> list[str]:
    return [end for source, redirect in app.redirects.items() for end in (source, redirect.to)]
