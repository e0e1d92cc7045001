"""Finds an app's own secrets and passwords that are written in its sources."""

from __future__ import annotations

import re
from collections.abc import Container, Iterator, Mapping

from ood.detect.source.index import SourceIndex
from ood.detect.source.roles import FileRole
from ood.detect.source.syntax import Node
from ood.detect.source.tracing import DataFlow
from ood.detect.source.values import TextValue, env_values, text_values
from ood.detect.variables.envfiles import EnvFileValue
from ood.detect.variables.facts import ExposedSecret
from ood.detect.variables.usage import VariableUsage
from ood.model.apps.variables import is_credential

RANDOM_LENGTH_MIN = 16
"""Characters. Any visitor has a signed token, against which shorter secrets can be tried."""

_TURN = re.compile(r"\d(?=[A-Za-z])|[A-Za-z](?=\d)|[a-z](?=[A-Z])")
"""A change of the kind of character, as nearly every second place of hex or base64 has."""
_LETS_IN = re.compile(
    r"(?!\w*(?:MAIL|SMTP|CLIENT|API|AWS|S3|STRIPE|DB|DATABASE|SQL|PG|POSTGRES|MONGO|REDIS|MQ))"
    r"(?:\w+_|ADMIN)?(?:PASS(?:WOR[DT]|WD|CODE|PHRASE)?|PWD?|SECRET(?:_KEY)?|SENHA|CONTRASENA|CLAVE)"
    r"(?:_ADMIN)?|ADMIN_(?:API_)?(?:KEY|TOKEN)",
    re.IGNORECASE,
)
"""Names of passwords and secrets, except those of the usual services."""
_HASHERS = ("bcrypt", "argon2", "hashPassword")
_ADMIN_PASSWORDS = ("ADMIN_PASSWORD", "ADMIN_PASS", "adminPassword", "adminPass", "admin_password")


def is_guessable(value: str) -> bool:
    """Whether a secret is short or looks like words, rather than random characters."""
    return len(value) < RANDOM_LENGTH_MIN or len(_TURN.findall(value)) * 4 < len(value)


def exposed_text(text: TextValue, *names: str) -> ExposedSecret:
    """Describe a literal as a hard-coded secret, which the variables ``names`` can override."""
    return ExposedSecret(evidence=text.place, variables=names, guessable=is_guessable(text.text))


def exposed_variables(
    usages: Mapping[str, VariableUsage], files: Mapping[str, EnvFileValue], secrets: Container[str]
) -> Iterator[ExposedSecret]:
    """Yield the secrets and passwords that have a value in an env file, or a fallback."""
    for name, usage in usages.items():
        if name not in secrets and not _is_password(usage):
            continue
        if written := files.get(name):
            if not written.value.startswith(("$", "encrypted:")):  # a reference, hash or cipher
                guessable = is_guessable(written.value)
                yield ExposedSecret(evidence=written.place, variables=(name,), guessable=guessable)
        elif usage.default and files.keys().isdisjoint(usage.alternatives):
            yield exposed_text(usage.default, name, *usage.alternatives)


def _is_password(usage: VariableUsage) -> bool:
    if not (_LETS_IN.fullmatch(usage.name) or is_credential(usage.name)):
        return False
    is_for_mail = any(read.node.keys[-1:] == ("pass",) for read in usage.reads)
    is_named = _LETS_IN.fullmatch(usage.name) and (usage.reads or usage.rules)
    return bool(is_named and not is_for_mail) or usage.is_compared


def exposed_passwords(index: SourceIndex) -> Iterator[ExposedSecret]:
    """Yield hard-coded passwords that the code hashes or uses for an admin, also in seeds."""
    flow = DataFlow(index)
    for node in _password_nodes(index):
        values = flow.values(node)
        names = [variable.name for variable in env_values(values)]
        yield from (exposed_text(text, *names) for text in text_values(values)[:1] if text.text)


def _password_nodes(index: SourceIndex) -> Iterator[Node | None]:
    for file in index.files(*_HASHERS, roles=FileRole.OWN):
        calls = file.calls("hash", "hashSync", "hashPassword")
        yield from (call.argument(0) for call in calls if call.dotted != "crypto.hash")
    for word in index.words(*_ADMIN_PASSWORDS, roles=FileRole.OWN):
        if word.parent and word.parent.type == "variable_declarator":
            yield word.parent.field("value")
    keys = (call.argument(1) for call in index.calls("createHmac"))
    yield from (key for key in keys if key and key.operator in {"||", "??"})
