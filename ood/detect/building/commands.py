"""Determines what a command in package.json or a Procfile starts.

A plain call of Node is parsed, so that neither a shell nor npm runs between ood and the server.
Parts that are for development only are dropped; everything else is left to npm.
"""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from ood.detect.core.framework import package_program
from ood.detect.core.plan import Server, Serving, Site
from ood.detect.core.project import Project, texts
from ood.detect.core.scripts import DEPTH_MAX as EXPANDED_DEPTH
from ood.detect.core.scripts import expanded
from ood.model.placeholders import PORT

DEPTH_MAX = 5
"""Maximum depth of scripts that call each other."""
STEPS_MAX = 24
"""Steps of a command and its scripts among which to look for builds; real ones have a few."""
WITH_VALUE = frozenset(
    {"-r", "--require", "--import", "--loader", "--experimental-loader", "--env-file"}
    | {"--env-file-if-exists", "-C", "--conditions", "--title"}
)
"""Node's options whose value is the next word."""
WITHOUT_VALUE = frozenset(
    {"--permission", "--experimental-permission", "--enable-source-maps", "--expose-gc"}
    | {"--no-warnings", "--no-deprecation", "--trace-warnings", "--preserve-symlinks"}
    | {"--experimental-strip-types", "--experimental-transform-types", "--use-openssl-ca"}
    | {"--allow-child-process", "--allow-worker", "--allow-addons", "--allow-net", "--allow-wasi"}
    | {"--experimental-modules", "--experimental-json-modules", "--experimental-sqlite"}
    | {"--use-system-ca", "--experimental-vm-modules", "--experimental-wasm-modules"}
)
"""Node's options without a value."""

_ASSIGNMENT = re.compile(r"([A-Za-z_][A-Za-z0-9_]*)=(.*)", re.DOTALL)
_SHELL = re.compile(r"[|;<>()$`*?\\~#{}\n]|(?<!&)&(?!&)")
_HARMLESS = re.compile(r"(?<==)[\w:.,*-]+(?=\s|$)")
"""A value whose ``*`` matches no file name, as in ``DEBUG=app:*``: a shell leaves it unchanged."""
_PORT = re.compile(r"\$(?:PORT\b|\{PORT(?::?-\d+)?\})")
_WRAPPERS = frozenset(
    {"cross-env", "cross-env-shell", "env", "exec", "npx", "bunx", "tini", "dumb-init"}
    | {"--", "-y", "--yes", "--no-install"}
)
_RUNNERS = frozenset({"npm", "pnpm", "yarn", "bun"})
_EVERYWHERE = frozenset({"-r", "--recursive", "--workspaces", "-ws", "--parallel"})
"""Options that run a script of all packages in a workspace."""
TYPESCRIPT = (".ts", ".mts", ".cts")
_LOADERS = {"tsx": ("--import", "tsx"), "ts-node": ("-r", "ts-node/register/transpile-only")}
"""Node's options that run TypeScript, by the package that they need."""
_NODE = frozenset({"node", "nodejs"})
_NODEMON_WITH_VALUE = frozenset(
    {"-w", "--watch", "-i", "--ignore", "-e", "--ext", "-d", "--delay", "-s", "--signal"}
    | {"-P", "--polling-interval"}
)
_NODEMON_WITHOUT_VALUE = frozenset(
    {"-V", "--verbose", "-L", "--legacy-watch", "-q", "--quiet", "-I", "--no-stdin", "--exitcrash"}
    | {"-C", "--on-change-only", "--no-colours", "--no-colors", "--no-update-notifier", "--spawn"}
    | {"--inspect", "--debug"}
)
_BUILDS = re.compile(
    r"(?:(?:npm|pnpm|yarn|bun)(?: run)? (?:build|compile|clean)[\w:.-]*|(?:npx )?tsc\b.*"
    r"|(?:rimraf|rm -rf) [\w./-]+)"
)
"""Commands before the start of a server that belong to the build."""
BUNDLES = re.compile(
    r"(?:npx |(?:pnpm|yarn)(?: exec)? )?((?:next|nuxt|vite|astro|nest|remix|react-router|ng|parcel"
    r"|react-scripts|vue-cli-service) build(?: (?!-w\b|--watch)[\w./=:-]+)*)"
)
"""The same in any package: a build tool's own command, which is the first group."""
_THERE = r"(?: (?:--prefix|--cwd|--dir|-C)[= ][\w./-]+)?"
_BUILDS_PACKAGE = re.compile(rf"(?:npm|pnpm|yarn|bun){_THERE}(?: run)? build[\w:.-]*{_THERE}")
_INSTALLS = re.compile(
    rf"(?:npm|pnpm|yarn|bun){_THERE}(?: (?:install|ci|i))?(?: --?[\w=-]+)*{_THERE}"
)
"""The same for another package, which is installed when it is built."""
_BRANCHES = re.compile(r"""[;|\n"'`]""")
"""Signs that ``&&`` may not separate a command's steps."""
_MOVES = re.compile(r"cd ([\w.][\w./-]*)")
_CALL = re.compile(r"(?:npm|pnpm|yarn|bun) (?:run )?([\w:.-]+)")
_STEP = re.compile(r"(?:^|(?<=&&))\s*(?:\([^()]*\)\s*(?=&&|\Z)|(?:(?!&&).)+)", re.DOTALL)
"""A command between ``&&``, or a whole subshell."""
_DEVELOPMENT: Mapping[str, frozenset[str]] = {
    "vite": frozenset({"", "dev", "serve"}),
    "next": frozenset({"", "dev"}),
    "nuxt": frozenset({"", "dev"}),
    "nuxi": frozenset({"", "dev"}),
    "astro": frozenset({"", "dev", "start"}),
    "ng": frozenset({"serve", "s"}),
    "nest": frozenset({"start"}),
    "gatsby": frozenset({"develop", "start"}),
    "docusaurus": frozenset({"start"}),
    "react-scripts": frozenset({"start"}),
    "react-router": frozenset({"dev"}),
    "remix": frozenset({"dev", "vite:dev"}),
    "vue-cli-service": frozenset({"serve"}),
    "vitepress": frozenset({"", "dev"}),
    "vuepress": frozenset({"dev"}),
    "strapi": frozenset({"develop", "dev"}),
    "keystone": frozenset({"", "dev"}),
    "hexo": frozenset({"server", "s"}),
    "webpack": frozenset({"serve", "--watch"}),
    "rsbuild": frozenset({"", "dev"}),
    "rspack": frozenset({"", "dev", "serve"}),
    "ember": frozenset({"serve", "server", "s"}),
    "quasar": frozenset({"dev"}),
    "ionic": frozenset({"serve"}),
    "stencil": frozenset({"--dev", "--watch", "--serve"}),
    "preact": frozenset({"watch"}),
    "snowpack": frozenset({"dev"}),
    "vinxi": frozenset({"dev"}),
    "vike": frozenset({"", "dev"}),
    "waku": frozenset({"dev"}),
    "umi": frozenset({"dev"}),
    "max": frozenset({"dev"}),
    "slidev": frozenset({""}),
    "expo": frozenset({"start"}),
    "parcel": frozenset({"", "serve", "watch"}),
    "tsx": frozenset({"watch"}),
    "eleventy": frozenset({"--serve", "--watch"}),
    "@11ty/eleventy": frozenset({"--serve", "--watch"}),
}
"""Programs with the subcommands that start development servers."""
_ALWAYS_DEVELOPMENT = frozenset(
    {"ts-node-dev", "tsnd", "webpack-dev-server", "live-server", "concurrently", "browser-sync"}
    | {"turbo", "nx", "lerna", "npm-run-all", "run-p", "run-s", "storybook", "echo", "jest"}
)
_PREVIEWS = frozenset({"vite", "astro", "gatsby", "docusaurus", "vitepress"})
"""Programs that serve their build output with ``preview`` or ``serve``."""
_FILE_SERVERS = frozenset({"serve", "http-server", "sirv"})
_MONITORS = frozenset({"pm2", "pm2-runtime", "pm2-docker", "forever"})
"""Programs that keep a server running, as ood does."""
_PM2_FILE = re.compile(r"(?:.*\.config\.[cm]?js|.*\.json|.*\.ya?ml)")
_PM2_SCRIPT = re.compile(r"""\bscript["']?\s*:\s*["']?([\w./@-]+)""")


@dataclass(frozen=True)
class Start:
    """The program or files that a command starts.

    :ivar serving: the server or files; None if the framework decides that, or if nothing serves.
    :ivar plain: whether it is a file that Node runs, which is certainly the developer's choice.
    """

    serving: Serving | None
    plain: bool = False


NOTHING = Start(None)
COMMAND_FILE = "ood-start.sh"
"""The file for a command that needs a shell."""
APPLIED = ".ood-applied-"
"""Beginning of the file by which that command knows that its migrations have been applied."""


def by_shell(command: str) -> Start:
    """Return a start for a command that requires a shell."""
    return Start(Server(COMMAND_FILE, "sh", command_line=command), plain=True)


def start_of_script(project: Project, name: str, depth: int = 0) -> Start:
    """Return the program that a script in package.json starts."""
    command = project.scripts.get(name, "").strip()
    if not command or depth > DEPTH_MAX:
        return NOTHING
    through_npm, before = Start(Server(name, "npm")), project.scripts.get(f"pre{name}", "")
    if f"post{name}" in project.scripts:
        return through_npm
    if _builds(project, before) and (found := start_of_command(project, command, depth)):
        return found
    line = f"({before}) && {command}" if before else command
    rest = without_builds(project, line)
    return through_npm if rest == line else Start(by_shell(rest).serving)


def without_builds(project: Project, command: str) -> str:
    """Return a start command without the steps that install or build, if it has any.

    A release has their results already, and they are read-only.
    """
    *before, last = [part.strip() for part in _STEP.findall(command)] or [""]
    if expanded(project, command).count("&&") > STEPS_MAX:
        return command
    kept = _other_steps(project, before, 0)
    only_cleans = all(step in kept or step.startswith(("rm ", "rimraf ")) for step in before)
    return command if only_cleans else " && ".join((*kept, last))


def _other_steps(project: Project, steps: list[str], depth: int) -> list[str]:
    """Return the steps that no build has done; also within the scripts that they call."""
    if not steps or any(map(_BRANCHES.search, steps)):
        return steps
    for end in range(len(steps), 0, -1):
        if _builds(project, "&&".join(steps[:end])):
            return _other_steps(project, steps[end:], depth)
    first, *rest = steps
    if _MOVES.fullmatch(first):
        return steps
    inner = _inner_command(project, first) if depth < EXPANDED_DEPTH else ""
    parts = [part.strip() for part in _STEP.findall(inner)]
    if (kept := _other_steps(project, parts, depth + 1)) != parts:
        first = f"({' && '.join(kept)})" if kept else "true"
    return [first, *_other_steps(project, rest, depth)]


def start_of_command(project: Project, command: str, depth: int = 0) -> Start | None:
    """Return the program that a command starts; None if only a shell can tell."""
    *before, last = (part.strip() for part in command.split("&&"))
    if _SHELL.search(_PORT.sub("", _HARMLESS.sub("", last))) or not _builds(
        project, "&&".join(before)
    ):
        return None
    try:
        words = shlex.split(_PORT.sub(PORT, last))
    except ValueError:
        return None
    env, words = _unwrapped(words)
    if not words:
        return None
    started = _started(project, words, depth)
    if started is None or (env and _through_npm(started)):
        return None
    return with_env(started, env)


def with_env(start: Start, env: Mapping[str, str]) -> Start:
    """Add variables to a start; existing ones take precedence."""
    if not isinstance(start.serving, Server):
        return start
    return replace(start, serving=replace(start.serving, env={**env, **start.serving.env}))


def _through_npm(start: Start) -> bool:
    return isinstance(start.serving, Server) and start.serving.interpreter == "npm"


def _builds(project: Project, command: str) -> bool:
    whole = expanded(
        project, command, [name for name in project.scripts if name.startswith("build")]
    )
    has_build = any(one.search(whole) for one in (_BUILDS_PACKAGE, BUNDLES))
    return _after_builds(project, command, 0, builds_package=has_build) == "."


def _after_builds(
    project: Project, command: str, depth: int, *, builds_package: bool
) -> str | None:
    """Return the directory in which a command ends; None unless a build has done all its work.

    :param builds_package: whether it builds a package, which is then installed, too.
    """
    place = "."
    for part in map(str.strip, _STEP.findall(command)):
        if moved := _MOVES.fullmatch(part):
            place = posixpath.normpath(posixpath.join(place, moved[1]))
        elif not (
            _BUILDS_PACKAGE.fullmatch(part)
            or BUNDLES.fullmatch(part)
            or (_INSTALLS.fullmatch(part) and (builds_package or _is_own_install(part, place)))
            or (place == "." and not depth and _BUILDS.fullmatch(part))
        ):
            inner = _inner_command(project, part) if place == "." and depth < DEPTH_MAX else ""
            if (
                not inner
                or _after_builds(project, inner, depth + 1, builds_package=builds_package) is None
            ):
                return None
    return place


def _is_own_install(install: str, place: str) -> bool:
    """Whether a command installs the project's own packages, which a release has, read-only."""
    return place == "." and not re.search(r"--prefix|--cwd|--dir|-C\b|-g\b|--global", install)


def _inner_command(project: Project, part: str) -> str:
    """Return what a subshell or the call of a script runs; empty for other commands."""
    if call := _CALL.fullmatch(part):
        has_hooks = {f"pre{call[1]}", f"post{call[1]}"} & project.scripts.keys()
        return "" if has_hooks else project.scripts.get(call[1], "")
    return part[1:-1] if part.startswith("(") and part.endswith(")") else ""


def _unwrapped(words: list[str]) -> tuple[dict[str, str], list[str]]:
    """Split variable assignments from the command after them."""
    env: dict[str, str] = {}
    while words:
        if match := _ASSIGNMENT.fullmatch(words[0]):
            env[match[1]] = match[2]
        elif _program_name(words[0]) not in _WRAPPERS:
            break
        words = words[1:]
    return env, words


def _program_name(word: str) -> str:
    """Return a program's name without the usual directories."""
    directory, name = posixpath.split(word.removeprefix("./"))
    return name if directory == "node_modules/.bin" or directory.startswith("/") else word


def _started(project: Project, words: list[str], depth: int) -> Start | None:
    program, rest = _program_name(words[0]), words[1:]
    if program in _RUNNERS:
        return _script(project, rest, depth)
    if _is_development(program, rest):
        return NOTHING
    if program in _FILE_SERVERS:
        return _files(program, rest)
    if program in _MONITORS:
        return _monitor_start(project, rest)
    if program in _NODE:
        return plain_node(project, rest)
    if program == "nodemon":
        return _nodemon_start(project, rest, depth)
    if program == "tsx":
        return plain_node(project, ["--import", "tsx", *rest])
    return _program(project, program, rest)


def _is_development(program: str, rest: list[str]) -> bool:
    """Whether a program with these arguments is a development server."""
    if program in _ALWAYS_DEVELOPMENT:
        return True
    if program in _PREVIEWS and rest[:1] in (["preview"], ["serve"]):
        return True
    words = _DEVELOPMENT.get(program, frozenset())
    first = rest[0] if rest and not rest[0].startswith("-") else ""
    return first in words or not words.isdisjoint(rest)


def _script(project: Project, rest: list[str], depth: int) -> Start | None:
    """Return the program that ``npm run NAME`` or a similar command starts."""
    if not _EVERYWHERE.isdisjoint(rest):
        return NOTHING
    words = rest[1:] if rest[:1] == ["run"] else rest
    if len(words) != 1 or words[0] not in project.scripts:
        return None
    return start_of_script(project, words[0], depth + 1)


def _nodemon_start(project: Project, words: list[str], depth: int) -> Start | None:
    """Return the program that nodemon runs; it takes its own options after the script, too."""
    program = ""
    rest: list[str] = []
    remaining = iter(words)
    for word in remaining:
        if word == "--":
            rest.extend(remaining)
        elif word in ("-x", "--exec"):
            program = next(remaining, "")
        elif word in _NODEMON_WITH_VALUE:
            next(remaining, None)
        elif word not in _NODEMON_WITHOUT_VALUE:
            rest.append(word)
    is_configured = project.has("nodemon.json") or "nodemonConfig" in project.package
    if not (program or rest or is_configured) and project.script_file("."):
        rest = ["."]
    if not program and rest:
        ending = posixpath.splitext(rest[0])[1].removeprefix(".")
        program = texts(project.settings("nodemon.json").get("execMap")).get(ending, "")
    if not program:
        return plain_node(project, rest)
    return start_of_command(project, f"{program} {shlex.join(rest)}", depth)


def _monitor_start(project: Project, rest: list[str]) -> Start | None:
    """Return the program that PM2 or a similar monitor would run."""
    before, _, args = (" ".join(rest)).partition(" -- ")
    words = [word for word in before.split() if word not in ("start", "restart")]
    file = next((word for word in words if not word.startswith("-")), "")
    if _PM2_FILE.fullmatch(file):
        script = _PM2_SCRIPT.search(project.text(file))
        file = script[1] if script else ""
    return plain_node(project, [file, *args.split()]) if file else NOTHING


def _files(program: str, rest: list[str]) -> Start | None:
    """Return the directory that a file server publishes, which ood serves itself."""
    names = [word for word in rest if not word.startswith("-") and not word.isdigit()]
    directory = names[0].removeprefix("./").strip("/") if names else ""
    if not directory or directory == "." or directory.startswith(".."):
        return None  # it would publish the sources
    single = program == "serve" and not {"-s", "--single"}.isdisjoint(rest)
    return Start(Site(directory, "index.html" if single else ""))


def node_call(words: list[str]) -> tuple[tuple[str, ...], str, tuple[str, ...]] | None:
    """Return options, file and arguments of ``node WORDS``; None if they are ambiguous."""
    position = 0
    while position < len(words) and words[position].startswith("-"):
        word = words[position]
        if word in WITH_VALUE:
            position += 1
        elif "=" not in word and word not in WITHOUT_VALUE:
            return None  # it may or may not take the next word as its value
        position += 1
    if position >= len(words):
        return None
    return tuple(words[:position]), words[position], tuple(words[position + 1 :])


def plain_node(project: Project, words: list[str]) -> Start | None:
    """Return the script that ``node WORDS`` starts; None if the words are ambiguous."""
    call = node_call([word for word in words if word != "--watch"])
    if call is None:
        return None
    options, name, args = call
    script = project.script_file(name) or name.removeprefix("./")
    if script.endswith(TYPESCRIPT) and not options:
        options = next((_LOADERS[one] for one in _LOADERS if project.uses(one)), ())
    server = Server(script, args=args, node_args=tuple(_usable_options(project, options)))
    return Start(server, plain=True)


def _usable_options(project: Project, options: tuple[str, ...]) -> Iterator[str]:
    """Yield Node's options, except those that name missing env files."""
    words = iter(options)
    for word in words:
        option = [word, next(words, "")] if word in WITH_VALUE else [word]
        if not _misses_file(project, option):
            yield from option


def _misses_file(project: Project, option: list[str]) -> bool:
    """Whether an option names a missing env file.

    The file is usually missing because it contains secrets; Node would refuse to start.
    """
    name, equals, value = option[0].partition("=")
    file = value if equals else option[-1]
    return name == "--env-file" and not project.has(file)


def _program(project: Project, name: str, rest: list[str]) -> Start | None:
    """Return an installed program as a file that Node runs; None if it isn't one."""
    for package in _candidate_packages(project, name):
        script = package_program(project, package, name)
        if script is not None and _is_javascript(project, script):
            return Start(Server(script, args=tuple(rest)))
    return None


def _candidate_packages(project: Project, name: str) -> Iterator[str]:
    """Return the project's packages, beginning with those named like the program."""
    packages = {**project.dependencies, **project.development}
    return iter(sorted(packages, key=lambda package: (name not in package, package)))


def _is_javascript(project: Project, script: str) -> bool:
    if script.endswith((".js", ".mjs", ".cjs")):
        return True
    first = project.text(script).partition("\n")[0]
    return first.startswith("#!") and "node" in first
