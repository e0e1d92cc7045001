"""Variables that a build puts into its output, so that a restart doesn't apply their changes."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping

ACTIONS_KEY = "NEXT_SERVER_ACTIONS_ENCRYPTION_KEY"
PREFIXES = (
    "NEXT_PUBLIC_",
    "VITE_",
    "PUBLIC_",  # Astro, SvelteKit, Qwik, Rsbuild
    "REACT_APP_",
    "VUE_APP_",
    "NG_APP_",
    "GATSBY_",
    "EXPO_PUBLIC_",
    "NUXT_ENV_",
)


def is_build_time_variable(name: str) -> bool:
    return name.startswith(PREFIXES) or name == ACTIONS_KEY


def build_variables_digest(env: Mapping[str, str]) -> str:
    """Return a hash of the build-time variables in ``env``; empty if there are none."""
    entries = sorted(
        f"{name}={value}" for name, value in env.items() if is_build_time_variable(name)
    )
    return hashlib.sha256("\0".join(entries).encode()).hexdigest() if entries else ""
