"""Finds what may be secret in a shell command, or in a program's arguments."""

from __future__ import annotations

import re
from collections.abc import Iterator

from ood.model.secrecy.values import (
    RANDOM,
    Form,
    Secret,
    form_of,
    is_descriptive,
    secrets_in_address,
    suggests_secret,
)

_TOKEN = re.compile(
    r"""(?P<separator>\$\(|[;&|()`\n])|[<>]&?"""
    r"""|(?P<name>[\w.:/@-]{1,200}(?<!/)=)?"""
    r"""(?P<value>(?:'[^']*'|"(?:\\.|(?!\$\()[^"`\\])*"|\\.|(?!\$\()[^\s;&|()<>`])*)"""
)
"""A substitution counts as a command of its own, so that masking never hides one."""
_CLOSERS = {"$(": ")", "(": ")", "`": "`"}
_OPTION = re.compile(r"--[a-z-]*(?:[A-Z][a-z]+)*|-[A-Za-z]|-(?!p)[A-Za-z]{2,4}")
_PASSWORD_OPTION = re.compile(r"-[pPak] |(?:-u|--user) .*:|\S* -p")
"""An option and its value, as for mysql, redis-cli and curl."""
_REFERENCE = re.compile(r"""(?:[\w-]+: )?(?:Bearer )?\$\{?[A-Z_][A-Z\d_]*\}?|\$[@?\d]|["'.]""")
_FILE = re.compile(
    r"[\w./@*{}-]*\.(?:[cm]?[jt]sx?|sh|py|json|ya?ml|toml|sql|prisma|html|css|txt|log|env)"
)
_NESTED = re.compile(r"""(?=.* )[^'"\\]+|--[a-z-]+=\w+""")
"""A quoted command, or the options in a variable."""
_RUNNERS = frozenset(
    {"run", "exec", "env", "cross-env", "npx", "bunx", "dlx", "yarn", "pnpm", "make", "node", "tsx"}
)
"""Their next word names a program or a script."""
_FILE_PROGRAMS = frozenset(
    {"cd", "cp", "mv", "rm", "ln", "mkdir", "touch", "cat", "test", "chmod", "tsc", "nx", "turbo"}
    | {"unset"}
)
"""Their arguments are names."""
_USUAL = re.compile(
    r"(?:run|exec|ci|install|build|start|serve|migrate|migrations?|deploy|generate|db|schema|push"
    r"|seed|up|latest|prod|export|prune|rebuild|workspaces?|worker|dist|src|public|node|npm|dotenv"
    r"|dev|optional|prisma|tsx|ts-node|config|set|registry|update|sync|all|cron|api|app|server)"
    r"(?:[:/][a-z:/-]+)?"
)
_NAME_PART = re.compile(
    r"[A-Z]?[a-z]{1,14}(?:[A-Z][a-z]{2,12}){,3}|[A-Z]{1,10}|\d{1,6}|\w{1,4}"
    r"|(?:sqlite|mysql|python|base|es|sha|node|http)\d{1,4}"
)


def secrets_in_command(text: str, *, has_program: bool = True) -> Iterator[Secret]:
    """Yield every word of a command but its programs, options, files and harmless values."""
    program, before = "" if has_program else "unknown", ""
    outer: list[tuple[str, str]] = []  # closing brackets to come, and the programs they return to
    closed_at = -1
    for token in filter(lambda token: token[0], _TOKEN.finditer(text)):
        name, word = token["name"], token["value"] or ""
        start = token.start("value")
        if len(word) > 1 and word[0] == word[-1] and word[0] in "'\"":
            word, start = word[1:-1], start + 1
        is_padding = name and not word.strip("=") and not _is_readable(name)  # of Base64
        if name and (is_padding or "://" in name or _is_label(before, name)):
            name, word, start = "", token[0], token.start()
        if separator := token["separator"]:
            if outer and separator == outer[-1][0]:
                program, closed_at = outer.pop()[1], token.end()
            else:
                outer += [(_CLOSERS[separator], program)] if separator in _CLOSERS else []
                program = ""
        elif token.start() == closed_at and word:  # the rest of the word around a substitution
            yield from _in_argument("", token[0], token.start())
            program = program or word
        elif name:
            yield from _in_argument(name[:-1], word, start)
        elif _is_label(before, word):
            yield from _in_argument(before, word, start)
        elif word and not _OPTION.fullmatch(word):
            is_program = not program or before in _RUNNERS
            is_name = is_program or program in _FILE_PROGRAMS or before.startswith((">", "<"))
            if not (is_name and re.fullmatch(r"(?!-|.*://)\S+", word) and _is_readable(word)):
                yield from _in_argument(before if _OPTION.fullmatch(before) else "", word, start)
            program = word if is_program else program
        before = before if word == "--" or (name and before in _RUNNERS) else token[0]


def _is_label(before: str, word: str) -> bool:
    """Whether a word follows an option such as ``--password``, or a name such as ``_authToken``."""
    is_name = re.fullmatch(r"--(?!no-)[\w-]+|(?:\S*:)?_\w+|Bearer", before)
    return bool(is_name) and suggests_secret(before) and not word.startswith("-")


def _is_readable(text: str) -> bool:
    return all(map(_NAME_PART.fullmatch, re.findall(r"[A-Za-z\d]+", text)))


def _in_argument(name: str, word: str, start: int) -> Iterator[Secret]:
    form, end = form_of(name, word), start + len(word)
    if form is None or _REFERENCE.fullmatch(word):
        return
    if suggests_secret(name):
        yield Secret(start, end, Form.KEY)
    elif header := re.fullmatch(r"([\w-]+): (?:Bearer |Basic )?((?!.*: ).*)", word):
        yield from _in_argument(header[1], header[2], start + header.start(2))
    elif name.isupper() and not name.startswith("-") and not word.startswith(("--", "$")):
        yield Secret(start, end, form)  # a variable
    elif _NESTED.fullmatch(word):
        yield from _shifted(secrets_in_command(word, has_program=name == "-c"), start)
    elif re.fullmatch(r"[\w+]+://\S+", word):
        yield from _shifted(secrets_in_address(word), start)
        for path in re.finditer(r"://[^/]*/([^?]+)", word):
            yield Secret(start + path.start(1), start + path.end(1), _form("", path[1]))
    elif not _is_name(name, word):
        yield Secret(start + (2 if word.startswith("-p") else 0), end, _form(name, word))


def _is_name(option: str, word: str) -> bool:
    """Whether an argument is a subcommand, a file, a port, or what its option describes."""
    if _USUAL.fullmatch(word) or _FILE.fullmatch(word):
        return not RANDOM.search(word)
    is_port = option in {"-p", "-l"} and re.fullmatch(r"[3-9]\d{3}", word)
    is_path = word.startswith(("/", "./", "../"))
    return bool(is_port or is_path or is_descriptive(option)) and _is_readable(word)


def _form(option: str, word: str) -> Form:
    is_password = _PASSWORD_OPTION.match(f"{option} {word}") or (
        word.startswith("{") and suggests_secret(word)
    )
    return Form.KEY if is_password or not _is_readable(word) else Form.WORD


def _shifted(secrets: Iterator[Secret], offset: int) -> Iterator[Secret]:
    return (Secret(start + offset, end + offset, form) for start, end, form in secrets)
