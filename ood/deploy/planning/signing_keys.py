"""Decides which signing keys get a random value in a deployment."""

from __future__ import annotations

from collections.abc import Iterator

from ood.deploy.planning.situation import Situation
from ood.detect.variables.facts import KeyUse, SigningKey


def keys_to_replace(situation: Situation) -> Iterator[SigningKey]:
    """Yield the keys that are to be random, unless they have a secret value in ood."""
    keys = situation.facts.variables.signing_keys
    for key in sorted(keys, key=lambda key: len(key.alternatives)):
        if key.is_replaceable and (situation.is_fresh or _may_change(situation, key)):
            yield key


def _may_change(situation: Situation, key: SigningKey) -> bool:
    """Whether a new key for an app that has run does no more than end its logins."""
    past = situation.keys_in_use
    in_file = key.value_in(past.files)
    if in_file and not key.is_public(in_file):
        return False
    if past.variables is not None and past.variables.isdisjoint(key.names):
        return True
    # Without a public value, the app has got its key in a way that ood doesn't see.
    public = {in_file or key.default} - {""} or key.public.keys()
    is_needed_elsewhere = key.only_signs or not past.of_other_apps.isdisjoint(public)
    protects_data = key.use is KeyUse.DATA or not past.protecting_data.isdisjoint(key.names)
    return bool(public) and not (is_needed_elsewhere or protects_data)
