"""Picks the registries out of an app's variables and package manager settings, for its clones.

On the public registry, the name of a private package may be a stranger's.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from ood.model.document import App
from ood.model.secrecy.values import Form, form_of

LINE_LENGTH_MAX = 4096
"""Longest line of settings to examine, in characters; enough for a JSON Web Token."""

_URL = re.compile(r"""(https?://)(?:[^\s/"']*@)?([^\s/?#"']+)([^\s"']*)""")
_VARIABLE = re.compile(r"\$\{?(\w+)(?:[?:-][^}]*\}|\})?")
_OF_MANAGER = re.compile(r"(?i)(?:p?npm|yarn|bun|corepack)_.*registry(?:_server)?")
_AS_REGISTRY = re.compile(r"""(?i)(?:registry(?:_?server)?|\burl)["']?[\s=:]+["']?\$\{?(\w+)""")
_CHOICE = re.compile(r"""(?i)\s*["']?(?:@[\w.-]+:|npm|--)?registry(?:server)?["']?[\s=:]+""")
_BUN_SCOPE = re.compile(r"""\s*["']?@?[\w.-]+["']?\s*=\s*""")
_SECTION = re.compile(r"\[install[\w.]*\]\s*|npm(?:Scopes|Registries):\s*|\s+\S+:\s*")
_LOGIN = re.compile(r"//\S+:\w+\s*=|\s*(?:always-auth|npmAuth|npmAlwaysAuth)")


def registry_variables(app: App, settings: Iterable[str] = ()) -> dict[str, str]:
    """Return the variables that choose an app's registries, without their secrets.

    :param settings: the texts of files such as .npmrc, which may take a registry from a variable.
    """
    texts = (*settings, app.install_command or "", app.build_command or "")
    named = {name for text in texts for name in _AS_REGISTRY.findall(text)}
    chosen = (name for name in app.env if name in named or _OF_MANAGER.fullmatch(name))
    return {name: _without_secrets(url) for name in chosen if (url := _URL.match(app.env[name]))}


def registry_settings(file: str, text: str, env: Mapping[str, str], *, secrets: bool) -> str:
    """Reduce a package manager's settings to its registries; empty if it has none.

    :param secrets: whether to keep their logins.
    """
    choice, kept, has_registry = _BUN_SCOPE if file.endswith(".toml") else _CHOICE, [], False
    for line in (line for line in text.splitlines() if len(line) <= LINE_LENGTH_MAX):
        key = choice.match(line)
        if key and (url := _URL.search(_VARIABLE.sub(lambda at: env.get(at[1], at[0]), line))):
            kept.append(line if secrets else f'{key[0]}"{_without_secrets(url)}"')
            has_registry = True
        elif _SECTION.fullmatch(line) or (secrets and _LOGIN.match(line)):
            kept.append(line)
    return "\n".join(kept) if has_registry else ""


def _without_secrets(url: re.Match[str]) -> str:
    scheme, host, path = url.groups()
    return f"{scheme}{host}{'' if form_of('', path) is Form.KEY else path}"
