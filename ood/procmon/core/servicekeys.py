"""Advice for an app that lacks the right key or password for an external service."""

from __future__ import annotations

import re

from ood.errors import Remedy
from ood.procmon.core.advice import Advise, AppFacts, advise_on_unset_variables, variables_command

_SERVICE_KEY = re.compile(
    r"(?!.*(?:WEBHOOK|JWT|SESSION))(?=.*(?:ID|KEY|SECRET)\Z)\w*?(?:CLIENT|CONSUMER|OAUTH|GOOGLE"
    r"|GITHUB|FACEBOOK|FB_|TWITTER|LINKEDIN|DISCORD|STRIPE|RESEND)"
)
"""Variables that an app shows to a service; none that lets anybody into the app itself."""


def advise_on_service_keys(facts: AppFacts, _: str) -> str | Remedy:
    """Suggest real or dummy values for the unset API keys that keep an app from starting."""
    names = [name for name in facts.unset if _SERVICE_KEY.match(name)]
    if not names:
        return advise_on_unset_variables(facts) or "the app's README may say where to set the key"
    return Remedy(
        'use that service\'s keys in place of "unused", or run this as it is to start the '
        "app without that feature",
        variables_command(names, "unused"),
    )


def login_advisor(service: str) -> Advise:
    """Return an advice function that sets a password; ``service`` matches its variable's name."""

    def advise(facts: AppFacts, _: str) -> Remedy:
        own = sorted(name for name in (*facts.variables, *facts.unset) if re.search(service, name))
        parts = ("PASS|PWD?$", "KEY|SECRET|TOKEN", "UR[IL]|DSN")
        names = (name for part in parts for name in own if re.search(part, name))
        return Remedy("set the current login", variables_command([next(names, "NAME")]))

    return advise
