"""Finds a site's own passwords and secrets whose values anybody could guess."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from ood.detect.core.project import Project
from ood.detect.source.javascript import NESTING_MAX
from ood.detect.variables.names import ENV_FILES, own_variables, unquoted

_GUESSABLE = re.compile(
    r"(?:(?:a|admin|administrator|change|changed|default|demo|dev|example|here|in|insecure|is|it|key"
    r"|jwt|me|my|new|pass|passwd|password|please|prod|production|qwerty|random|replace|root|secret"
    r"|keyboard|cat|\d{3}[\W_]?bit|secret[ao]|segredo|geheim|clave|senha|p[a@][s$]{2}w[o0]rd"
    r"|secure|session|set|some|string|strong|super|test|this|todo|token|very|your|x{3}x?)[\W_]{0,3}){1,8}"
    r"\d{0,8}!?|0?123\d{0,7}|<.*>|.*(?:change|replace)[\W_]?(?:me|this|it\b).*",
    re.IGNORECASE,
)
GUESSABLE_LENGTH_MAX = 100
"""Longer values are no placeholders."""
PASSWORD_LENGTH_MIN = 12
"""Characters. Shorter passwords in the sources are mostly words that developers can remember."""
RANDOM_LENGTH_MIN = 16
"""Characters. Any visitor has a signed token, against which shorter secrets can be tried."""
_TURN = re.compile(r"\d(?=[A-Za-z])|[A-Za-z](?=\d)|[a-z](?=[A-Z])")
"""A change of the kind of character, as nearly every second place of hex or base64 has."""
_SAYS_SECRET = re.compile(r"(?i)\A(?![\w.-]*[/:])(?:[a-z]+[ _-])*secret[ _-][a-z _-]+\Z")
"""A default such as ``dev-secret-do-not-use``, but not a path or a URL."""
_ENDINGS = r"(?:PASS|PASSWORD|PASSWD|PWD|PW|PASSCODE|PASSPHRASE)"
_OWN = re.compile(
    r"(?:(?:ACCESS|ADMIN|APP|AUTH|BASIC|DASHBOARD|DEFAULT|FIRST|INITIAL|LOGIN|MASTER|OWNER|PANEL"
    rf"|SEED|SITE|SUPER|SUPERADMIN|SUPERUSER|UI|USER|WEB)_?)*{_ENDINGS}"
    r"|ADMIN_(?:API_)?(?:KEY|TOKEN)",
    re.IGNORECASE,
)
"""Passwords of the site itself; those of other services have the service's name."""
_READ = r"""\benv(?:\.|\[["'])(\w+)(?:["']\])?"""
_TEXT = r"""["']([^"'\n]{1,100})["']"""
_DEFAULTS = (
    re.compile(rf"{_READ}\s*(?:\|\||\?\?)\s*{_TEXT}"),
    re.compile(
        rf"\b([A-Z]\w*)(?:\s*:\s*\w+)?\s*=\s*{_TEXT}(?=[^{{}};]{{0,999}}\}}\s*=\s*\S*env\b)"
    ),
    re.compile(rf"\b([A-Z][A-Z\d_]*)\s*:\s*\w+(?:\s*\.\w+\([^()]*\)){{1,8}}?\s*\.default\({_TEXT}"),
    re.compile(rf"\b([A-Z][A-Z\d_]*)\s*:\s*str\(\{{[^{{}}]{{0,200}}\bdefault\s*:\s*{_TEXT}"),
    re.compile(
        rf"""(?:[eE]nv\w{{0,20}}|\.get(?:<\w+>)?)\(\s*["']([A-Z][A-Z\d_]*)["']\s*,\s*{_TEXT}"""
    ),
    re.compile(
        rf"""\bget\(\s*["'](\w+)["']\s*\)(?:\s*\.\w+\([^()]*\)){{0,4}}?\s*\.default\({_TEXT}"""
    ),
    re.compile(
        rf"""\{{(?=[^{{}}]{{0,400}}\benv["']?\s*:\s*["'](\w+)["'])"""
        rf"""[^{{}}]{{0,400}}\bdefault["']?\s*:\s*{_TEXT}"""
    ),
)
"""A variable with its default: after it, in a destructuring, in a schema, or in a getter's call."""
_ENV_FILE = re.compile(r"""([\w-][\w./-]{0,100}\.env|\.env\.[\w.]{1,30})["'`]""")
"""The path of an env file with a name of its own, without what leads to the project."""
_COMPARED = re.compile(rf"[!=]==?\s*(?:process\.)?{_READ}|{_READ}\s*[!=]==?\s*(?!undefined|null)\w")
_KEY_WITH_DEFAULT = re.compile(
    rf"""\bcreateHmac\([^,\n]{{1,40}},\s*(?:process\.)?{_READ}\s*(?:\|\||\?\?)\s*["'][^"']"""
)
"""A key that may be another service's, but whose default in the code is no secret."""
_HASHED = re.compile(rf"\bhash(?:Sync|Password)?\(\s*(?:process\.)?{_READ}")
_LETS_IN = re.compile(
    r"(?!\w*(?:MAIL|SMTP|CLIENT|API|AWS|S3|STRIPE|DB|DATABASE|SQL|PG|POSTGRES|MONGO|REDIS|MQ))"
    r"(?:\w+_)?(?:PASS(?:WOR[DT]|WD|CODE|PHRASE)?|SECRET(?:_KEY)?|SENHA|CONTRASENA|CLAVE)(?:_ADMIN)?",
    re.IGNORECASE,
)
"""Other passwords and secrets, except those of the usual services."""
_FOR_MAIL = re.compile(rf"\bpass\s*:\s*(?:process\.)?{_READ}")
_NO_SECRET = re.compile(
    r"HASH|_FILE|(?:USER|NAME|MAIL|LOGIN|MODE|TYPE|METHOD|ID|URL)\Z", re.IGNORECASE
)
_CREDENTIAL = re.compile(rf"\w*(?:{_ENDINGS}|TOKEN|KEY|SECRET)", re.IGNORECASE)
_FOR_A_PASSWORD = re.compile(r"change|replace|pass|secret|qwerty|[a-z]123", re.IGNORECASE)
"""Guessable values that show their purpose in any language, unlike ``admin`` or ``production``."""
_OVERRIDES = re.compile(r"\bconfig\(\s*\{[^}]{0,200}\boverride\s*:\s*true")


def is_guessable(value: str) -> bool:
    return len(value) <= GUESSABLE_LENGTH_MAX and _GUESSABLE.fullmatch(value) is not None


def looks_random(value: str) -> bool:
    """Whether a program has made a value; in words, digits and capitals are few and far between."""
    return len(value) >= RANDOM_LENGTH_MIN and len(_TURN.findall(value)) * 4 >= len(value)


def file_variables(project: Project) -> dict[str, str]:
    """Return the variables in the env files that come with the sources."""
    files = (own_variables(project, file) for file in ENV_FILES)
    return {name: unquoted(value) for file in files for name, value in file.items()}


def default_values(code: Iterable[str]) -> dict[str, str]:
    """Return the texts that code uses in place of unset variables."""
    found = (pattern.findall(text) for text in code for pattern in _DEFAULTS)
    return {name: value for pairs in found for name, value in pairs}


def _mapped_defaults(names: object, values: object, depth: int = NESTING_MAX) -> dict[str, str]:
    """Return the defaults of variables, given two files of the package ``config``."""
    if isinstance(names, str) and isinstance(values, str):
        return {names: values}
    if not (isinstance(names, Mapping) and isinstance(values, Mapping) and depth):
        return {}
    found = (_mapped_defaults(names[key], values.get(key), depth - 1) for key in names)
    return {name: value for each in found for name, value in each.items()}


def in_other_files(project: Project, code: Iterable[str]) -> dict[str, str]:
    """Return the variables in the env files that code names, as in ``config/config.env``."""
    names = {name for text in code if ".env" in text for name in _ENV_FILE.findall(text)}
    paths = (f"{place}{name}" for name in sorted(names) for place in ("", "config/", "src/"))
    files = (own_variables(project, path) for path in paths)
    return {name: unquoted(value) for file in files for name, value in file.items()}


def guessable_passwords(
    project: Project, code: Sequence[str], databases: Collection[str]
) -> Iterator[str]:
    """Yield the variables that let somebody in, and have a placeholder for their value.

    :param databases: the site's database variables.
    """
    weak = _weak_credentials(_written_values(project, code))
    if not weak:
        return
    compared = _compared(code)
    others = _of_services(code, databases)
    for name in weak:
        if name in compared or (_OWN.fullmatch(name) and name not in others):
            yield name


def doubtful_passwords(
    project: Project, code: Sequence[str], databases: Collection[str]
) -> list[str]:
    """Return the placeholders that the code reads, unless they are known to be for a service.

    Those that :func:`guessable_passwords` lacks may let somebody in, or be needed elsewhere.
    """
    values, defaults = _written_values(project, code), default_values(code)
    weak = _weak_credentials(values)
    short = [name for name in values if 0 < len(values[name]) < PASSWORD_LENGTH_MIN]
    if credentials := [name for name in short if _is_credential(name, "")]:
        weak += filter(_compared(code).__contains__, credentials)
    worded = (name for name in defaults if _SAYS_SECRET.search(values[name]))
    weak += (name for name in worded if not _NO_SECRET.search(name))
    keys = (name for text in code for name in _KEY_WITH_DEFAULT.findall(text))
    weak += (name for name in keys if values.get(name) == defaults.get(name))
    weak += (name for name in own_credentials(project, code) if not looks_random(values[name]))
    weak = [*dict.fromkeys(weak)]
    others = _of_services(code, databases) if weak else ()
    return [name for name in weak if name not in others and any(name in text for text in code)]


def own_credentials(project: Project, code: Sequence[str]) -> list[str]:
    """Return the variables with any value in the sources that seem to let somebody in."""
    values = _written_values(project, code)
    hashed = {name for text in code for name in _HASHED.findall(text)}
    given = (name for name, value in values.items() if value and not value.startswith("$"))
    compared = {name for name in _compared(code) if _is_credential(name, "")}
    mail = _of_services(code, ())
    return [
        name
        for name in given
        if name in {*hashed, *compared} or _OWN.fullmatch(name) or _LETS_IN.fullmatch(name)
        if name not in mail and any(name in text for text in code)
    ]


def _compared(code: Sequence[str]) -> set[str]:
    return {left or right for text in code for left, right in _COMPARED.findall(text)}


def _written_values(project: Project, code: Sequence[str]) -> dict[str, str]:
    """Return the values that the sources have for variables."""
    names = project.settings("config/custom-environment-variables.json")
    values = default_values(code)
    for file in ("config/default.json", "config/production.json"):
        values |= _mapped_defaults(names, project.settings(file))
    return values | in_other_files(project, code) | file_variables(project)


def _weak_credentials(values: Mapping[str, str]) -> list[str]:
    return [
        name
        for name, value in values.items()
        if is_guessable(value) and _is_credential(name, value)
    ]


def _of_services(code: Sequence[str], databases: Collection[str]) -> set[str]:
    return {*databases, *(name for text in code for name in _FOR_MAIL.findall(text))}


def _is_credential(name: str, value: str) -> bool:
    if _NO_SECRET.search(name):
        return False
    return bool(_CREDENTIAL.fullmatch(name) or _FOR_A_PASSWORD.search(value))


def prefers_env_file(code: Iterable[str]) -> bool:
    """Whether the site lets its ``.env`` replace the variables that it is started with."""
    return any(map(_OVERRIDES.search, code))
