"""The key from which Next.js derives the ids of Server Actions, and encrypts their arguments.

Without one, each build invents its own, and the forms of open tabs fail after an update.
"""

from __future__ import annotations

import re

from ood.detect.core.project import Project
from ood.detect.frameworks.fullstack import nextjs
from ood.detect.variables.names import ENV_FILES, own_variables
from ood.model.builtin import ACTIONS_KEY

ACTIONS_KEY_BYTES = 32
"""Size of an AES-256 key, which Next.js expects in base64."""
MANIFEST = "server/server-reference-manifest.json"
_BUILT_IN = re.compile(r'"encryptionKey"\s*:\s*"([A-Za-z0-9+/]{43}=)"')


def needs_actions_key(project: Project) -> bool:
    """Whether a project uses Next.js, and its own files set no key."""
    files = (own_variables(project, file) for file in ENV_FILES)
    return nextjs.matches(project) and not any(ACTIONS_KEY in variables for variables in files)


def built_actions_key(project: Project) -> str:
    """Return the key that a project was built with; empty if it is unknown."""
    found = _BUILT_IN.search(project.text(f"{nextjs.out.of(project)}/{MANIFEST}"))
    return found[1] if found else ""
