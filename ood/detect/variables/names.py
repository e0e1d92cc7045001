"""Finds the environment variables that a program reads without a default."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence

from ood.detect.building.dockerfile import image
from ood.detect.core.project import Project
from ood.detect.source.imports import loaded_files

CHARACTERS_MAX = 1_000_000
"""Size of text to examine: an app's own code is shorter, and bundles read no new variables."""
ENV_FILES = (".env", ".env.production", ".env.local", ".env.production.local")
"""Files from which sites read variables; later ones take precedence."""

_READ = re.compile(
    r"process\.env(?:\.([A-Za-z_]\w*)|\[[\"'](\w+)[\"']\])"
    r"(?:!?(?:, *10)?\)(?=\s*(?:\|\||\?\?)))?\s*(\|\||\?\?|&&|[!=]=|\?(?!\.)|=(?!=))?"
)
_GOT = re.compile(
    r"""(?:[cC]onfigService|\b[eE]nv)\.get(?:OrThrow)?(?:<[^<>()]{0,60}>)?\(\s*["']([A-Z]\w*)["']"""
    r"\s*(,(?!\s*(?:\)|\{\s*infer\b))|\)\s*(?:\.default\b|\|\||\?\?|&&|[!=]=|\?(?!\.)))?"
)
"""The same through the getters of NestJS, AdonisJS and env-var, which may get a default."""
_DECLARED = re.compile(r"\b([A-Z][A-Z0-9_]{1,99}): *Env\.schema\.\w+(\.optional)?")
"""A variable in the schema without which AdonisJS refuses to start."""
_REQUIRED = re.compile(
    r"\b([A-Z][A-Z0-9_]{1,99}): *[Jj]oi(?:\s*\.\w+\([^()]*\)){1,8}?\s*\.required\("
)
"""The same for a schema of Joi."""
_DESTRUCTURED = re.compile(r"\{([\w\s,:]+)\}\s*=\s*process\.env\b")
_USUAL = re.compile(
    r"NODE_\w+|npm_\w+|OOD_\w+|PORT|HOST|HOSTNAME|HOME|PATH|PWD|USER|SHELL|TZ|LANG|TERM|CI|DEBUG"
    r"|TMPDIR|TEMP|LOG_LEVEL|NO_COLOR|FORCE_COLOR|APPDATA|(?:\w+_)?TEST(?:ING)?(?:_\w+)?"
)
"""Variables that are always set, optional, or only for tests."""
_DEFINED = re.compile(r"^[^\S\n]*(?:export\s+)?(\w+)\s*=[ \t]*(.*)", re.M)
_SECRET = re.compile(
    r"(?:(?:ACCESS|ADMIN|APP|AUTH|COOKIE|CSRF|JWT|NEXTAUTH|REFRESH|SERVER|SESSION|TOKEN)_)*"
    r"(?:SECRET(?:_KEY(?:_BASE)?)?|APP_KEYS?)|(?:API|TRANSFER)_TOKEN_SALT"
)
"""Secrets that can be any random string; those of external services have the service's name."""
_AUTH_JS = ("@auth/core", "@auth/sveltekit", "@auth/express", "@auth/solid-start", "auth-astro")
_IMPLIED = {
    ("next-auth",): ("NEXTAUTH_SECRET", "AUTH_SECRET"),
    _AUTH_JS[1:]: ("AUTH_SECRET",),
    ("better-auth",): ("BETTER_AUTH_SECRET", "AUTH_SECRET"),
    ("nuxt-auth-utils",): ("NUXT_SESSION_PASSWORD",),
}
"""Libraries that sign sessions, with the variables in which they look for the secret."""
_OWN_URL = re.compile(
    r"^((?:NEXTAUTH|AUTH|BETTER_AUTH|APP|BASE|SITE|PUBLIC)_URL|ORIGIN)="
    r"[\"']?https?://(?:localhost|127\.0\.0\.1)(?::\d+)?/?[\"']?[ \t]*(?:#.*)?$",
    re.M,
)
_EXAMPLE = re.compile(
    r"\.?(?:env(?:[._-](?:local|production))?[._-](?:example|sample|template|dist|defaults?)"
    r"|(?:example|sample|template)[._-]env)"
)
"""Names of example files for ``.env``, which itself isn't committed."""
_PLACEHOLDER = re.compile(
    r"[\"']{2}|[\"']?<.*|.*(?:modif|change|replace|your|secret|random|generate|xxx|todo).*|",
    re.IGNORECASE,
)
"""Placeholders in such a file."""
_COMMENT = re.compile(r"[ \t]+#.*")
_PLAIN = re.compile(
    r"(?!(?:true|false|on|off|yes|no|0|enabled?|disabled)$)(?!.*(?:localhost|127\.|example))"
    r"[A-Za-z0-9][\w., -]{0,60}",
    re.IGNORECASE,
)
"""Values that suit every machine: not booleans, paths or addresses."""
_OPERATOR_SUPPLIED = re.compile(
    r"\w*(?:PASS|PASSWORD|PASSWD|PWD|PIN|SECRETS?|CREDENTIALS?|KEYS?|TOKENS?|SALT|USER|USERNAME|LOGIN|ID|PORT"
    r"|HOST|HOSTNAME|SERVER|DOMAINS?|E?MAIL|FROM|PHONE|PATH|FILE|DIR|DIRECTORY)"
)
"""Variables that only the site's operator can supply."""
_OWN_ADDRESS = re.compile(
    r"(?:API|APP|HTTP|SERVER)_(?:PORT=\d{4}|HOST=(?:0\.0\.0\.0|127\.0\.0\.1|localhost)|PREFIX=/[\w/]*)"
)
"""Where a server listens; it reaches its visitors on any port."""
_OF_TYPEORM = re.compile(r"TYPEORM_(?:CONNECTION|ENTITIES|MIGRATIONS(?:_TABLE_NAME)?)")
_HAS_FALLBACK = re.compile(
    r"[\"'\])]*\s*(?:\|\||\?|[!=]=|&&)|[^\n]{0,99}(?:default|ptional)"
    r"|\s*:\s*\{[^}]*default",
    re.IGNORECASE,
)
"""Code after a variable's name that shows the variable to be optional."""
_IN_SCHEMA = re.compile(r":\s*(?:z\.|Env\.schema\.|[Jj]oi\.[^\n]*required)")
"""Code after a variable's name that rejects its absence, whatever defaults other code has."""
_REFUSES = re.compile(r"\A\s*\)\s*\{?\s*(?:console\.\w+\(.*\s*)?(?:throw\b|process\.exit\b)")
"""Code that exits or throws after a condition."""
_VOLUME = re.compile(r"/(?:data|db|storage|uploads|var/lib)(?:/[\w./-]*)?")
_DEFAULT_PATH = re.compile(
    rf"""process\.env\.(\w+)\s*(?:\|\||\?\?)\s*["']({_VOLUME.pattern}|/(?:etc|app)/[\w./-]+)["']"""
)
_FOR_DATA = re.compile(r"(?:DB|DATA|DATABASE|SQLITE|STORAGE|UPLOADS?)_(?:DIR|FILE|FOLDER|LOC|PATH)")
"""Variables that name a file system location; other variables may hold URL paths."""
_FILE = re.compile(r"(?:--env-file[\s=]+|\benv-cmd\s+(?:-f|--file)\s+)[\"']?([\w./-]+)")
"""An env file that a script requires."""


def examples_in(project: Project) -> tuple[str, ...]:
    """Return the contents of the ``.env`` examples."""
    return tuple(project.text(name) for name in project.names() if _EXAMPLE.fullmatch(name))


def absent_files(project: Project) -> tuple[str, ...]:
    """Return the env files that scripts require but that are missing from the sources.

    :return: their paths from the root of the sources.
    """
    found = (project.path(one) for text in project.scripts.values() for one in _FILE.findall(text))
    inside = (one for one in dict.fromkeys(found) if not one.startswith(("/", "..")))
    return tuple(one for one in inside if not project.files.has(one))


def is_plain_value(name: str, value: str) -> bool:
    """Whether an example's value could suit any machine, unlike a secret, an address or a path."""
    is_special = _USUAL.fullmatch(name) or _OPERATOR_SUPPLIED.fullmatch(name)
    return bool(not is_special and _PLAIN.fullmatch(value) and not _PLACEHOLDER.fullmatch(value))


def usual_values(project: Project, code: Sequence[str], examples: str) -> dict[str, str]:
    """Return the values in ``examples`` for variables that have no default in the code."""
    own, found = own_variables(project), dict[str, str]()
    for name, written in _DEFINED.findall(examples):
        value = unquoted(written)
        if name not in own and _OWN_ADDRESS.fullmatch(f"{name}={value}"):
            found[name] = value
        if name == "LOG_LEVEL" and name not in own and value.islower():
            found[name] = "info"  # the example's is for development
        if name not in own and is_plain_value(name, value):
            found[name] = _for_production(value, code)
    if not found:
        return {}
    used = re.compile(
        rf"(!|\bif ?\()?(?:process\.)?(?:env\.)?\b({'|'.join(found)})\b(?=([^}}]{{0,200}}))"
    )
    needed: dict[str, bool] = {}
    validated: set[str] = set()
    for text in code:
        for asked, name, rest in used.findall(text):
            optional = bool(asked) or _HAS_FALLBACK.match(rest) is not None
            needed[name] = needed.get(name, True) and not optional
            if not optional and _IN_SCHEMA.match(rest):
                validated.add(name)
    return {name: value for name, value in found.items() if needed.get(name) or name in validated}


def _for_production(value: str, code: Sequence[str]) -> str:
    """Replace the name of the developer's environment, if the code knows its counterpart."""
    other = {"development": "production", "dev": "prod"}.get(value)
    is_known = other and any(re.search(rf"""\b{other}(?:["'`]|\s*:)""", text) for text in code)
    return other if other and is_known else value


def typeorm_values(project: Project) -> dict[str, str]:
    """Return the examples of variables that TypeORM 0.2 reads itself, for want of a file."""
    if not project.uses("typeorm") or project.configuration("ormconfig"):
        return {}
    own, examples = own_variables(project), _DEFINED.findall("\n".join(examples_in(project)))
    found = {name: unquoted(written) for name, written in examples if _OF_TYPEORM.fullmatch(name)}
    return {name: value for name, value in found.items() if value and name not in own}


def unquoted(written: str) -> str:
    """Return the value in a line of an env file."""
    return _COMMENT.sub("", written).strip().strip("\"'")


def is_secret(name: str) -> bool:
    """Whether a variable's name says that it can be any random string."""
    return _SECRET.fullmatch(name) is not None


def implied_secrets(project: Project, names: Collection[str]) -> list[str]:
    """Return the secrets that libraries read themselves, unless the site names one for them."""
    return [
        accepted[0]
        for packages, accepted in _IMPLIED.items()
        if project.uses(*packages) and not any(name in names for name in accepted[1:])
    ]


def proxy_variables(project: Project) -> dict[str, str]:
    """Return the variables with which libraries accept requests from a proxy."""
    own = own_variables(project)
    is_wanted = project.uses(*_AUTH_JS, "next-auth") and "AUTH_TRUST_HOST" not in own
    return {"AUTH_TRUST_HOST": "true"} if is_wanted else {}


def secrets_in(
    project: Project, names: Iterable[str], code: Sequence[str], signing: Iterable[str] = ()
) -> tuple[str, ...]:
    """Return the site's variables that can be set to any random string.

    :param signing: variables that are known to be such, whatever their names.
    """
    own = own_variables(project)
    named = (
        name
        for name in names
        if is_secret(name) and not _is_constant(name, code) and not _is_prose(name, code)
    )
    found = dict.fromkeys((*named, *signing))
    return tuple(name for name in found if name not in own and not _is_switch(name, code))


def _is_prose(name: str, code: Sequence[str]) -> bool:
    """Whether the code has a name only as a word in a sentence, as in ``USE YOUR OWN SECRET``."""
    word = re.compile(rf"([A-Z] )?\b{name}\b")
    before = [found for text in code if name in text for found in word.findall(text)]
    return bool(before) and all(before)


def _is_constant(name: str, code: Sequence[str]) -> bool:
    """Whether a name only stands for a text in the code, or for a variable of another name."""
    declared = re.compile(rf"""\b(?:const|let|var)\s+{name}\s*=\s*(?:["']|process\.env\.)""")
    read = re.compile(
        rf"""[eE]nv\.{name}\b|["']{name}["']|\b{name}\b[^}}]{{0,200}}\}}\s*=\s*process"""
    )
    texts = [text for text in code if name in text]
    return any(map(declared.search, texts)) and not any(map(read.search, texts))


def _is_switch(name: str, code: Sequence[str]) -> bool:
    """Whether a secret is empty by default, and then turns something off, such as logins.

    Nobody could get in with a secret that only ood knows.
    """
    empty = re.compile(rf"""\b{name}["'\]]*\s*(?:\|\||\?\?|,)\s*(?:""|'')""")
    asked = re.compile(rf"""\b{name}\s*[!=]==?\s*(?:""|'')(?=([^}}]{{0,200}}))""")
    rests = [rest for text in code if name in text for rest in asked.findall(text)]
    return bool(rests) and not any(map(_REFUSES.search, rests)) and any(map(empty.search, code))


def data_paths(project: Project, code: Iterable[str]) -> dict[str, str]:
    """Return variables that default to a container volume path, which no site may create."""
    container = image(project.text("Dockerfile"))
    volumes = [one for one in container.volumes if not _is_below(one, container.directory)]
    found = {name: path for text in code for name, path in _DEFAULT_PATH.findall(text)}
    found = {name: path for name, path in found.items() if _FOR_DATA.search(name)}
    for name, path in container.paths.items():
        if _VOLUME.fullmatch(path) or any(_is_below(path, one) for one in volumes):
            found[name] = path
    own = own_variables(project)
    return {name: path for name, path in found.items() if name not in own and ".." not in path}


def _is_below(path: str, directory: str) -> bool:
    directory = directory.rstrip("/")
    return bool(directory) and f"{path}/".startswith(f"{directory}/")


def addresses_in(project: Project) -> tuple[str, ...]:
    """Return the variables that hold the site's own URL, judging by the ``.env`` examples."""
    own = own_variables(project)
    found = [name for text in examples_in(project) for name in _OWN_URL.findall(text)]
    if project.uses("next-auth"):
        found.append("NEXTAUTH_URL")
    return tuple(name for name in dict.fromkeys(found) if name not in own)


def own_variables(project: Project, file: str = ".env") -> dict[str, str]:
    """Return the variables set in a site's own ``.env``."""
    return dict(_DEFINED.findall(project.text(file)))


def needed_variables(project: Project, script: str, known: Iterable[str]) -> tuple[str, ...]:
    """Return the variables that the program may lack, in the order of its code.

    They are followed by those without a value in the example of ``.env``.

    :param known: variables that are set; a file ``.env`` may have others.
    """
    files = loaded_files(project, [] if "node_modules/" in script else [script])
    return unset_variables(project, (file.text for file in files), known)


def unset_variables(project: Project, code: Iterable[str], known: Iterable[str]) -> tuple[str, ...]:
    """Like :func:`needed_variables`, for any code."""
    needed: dict[str, None] = {}
    given = {*known, *own_variables(project)}
    optional = {*given}
    characters = 0
    for text in code:
        characters += len(text)
        if characters > CHARACTERS_MAX:
            break
        read = ((plain or quoted, otherwise) for plain, quoted, otherwise in _READ.findall(text))
        for name, otherwise in (*read, *_GOT.findall(text), *_DECLARED.findall(text)):
            if otherwise:
                optional.add(name)
            else:
                needed[name] = None
        needed.update(dict.fromkeys(_REQUIRED.findall(text)))
        for names in _DESTRUCTURED.findall(text):
            needed.update((one.partition(":")[0].strip(), None) for one in names.split(","))
    examples = [one for text in examples_in(project) for one in _DEFINED.findall(text)]
    if project.uses("dotenv-safe"):  # it insists on all of them
        listed = dict.fromkeys(name for name, _ in examples)
        needed, optional = listed | needed, (optional - listed.keys()) | given
    needed.update((name, None) for name, value in examples if _PLACEHOLDER.fullmatch(value))
    return tuple(
        name for name in needed if name and name not in optional and not _USUAL.fullmatch(name)
    )
