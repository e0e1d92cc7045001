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

from ood.detect.building.devservers import is_development
from ood.detect.building.facts import COMMAND_FILE
from ood.detect.building.nodecall import WITH_VALUE, parse_node_call
from ood.detect.core.framework import package_program
from ood.detect.core.plan import Server, Serving, Site
from ood.detect.core.project import Project, string_entries
from ood.detect.core.scripts import DEPTH_MAX as EXPANDED_DEPTH
from ood.detect.core.scripts import expand_command
from ood.detect.orms.prisma import GENERATES
from ood.detect.source.index import index_of
from ood.model.values.placeholders import PORT

DEPTH_MAX = 5
"""Maximum depth of scripts that call each other."""
STEPS_MAX = 24
"""Steps of a command and its scripts among which to look for builds; real ones have a few."""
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
    r"(?:npx |(?:pnpm|yarn)(?: exec)? )?((?:(?:next|nuxt|vite|astro|nest|remix|react-router|ng"
    r"|parcel|react-scripts|vue-cli-service) build|prisma (?:generate|contract emit))"
    r"(?: (?!-w\b|--watch)[\w./=:-]+)*)"
)
"""The same in any package: a build tool's own command, which is the first group."""
_GENERATOR = re.compile(rf"""(^|[;&(]| -c ['"])( *){GENERATES.pattern} *(?:&&|;) *""")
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
_RUNS_FILE_WITH_BUN = re.compile(r"(?:\w+=\S+ )*bun(?: run| -\S+)* [\w./-]+\.[cm]?[jt]sx?")
_STEP = re.compile(r"(?:^|(?<=&&))\s*(?:\([^()]*\)\s*(?=&&|\Z)|(?:(?!&&).)+)", re.DOTALL)
"""A command between ``&&``, or a whole subshell."""
_FILE_SERVERS = frozenset({"serve", "http-server", "sirv"})
_MONITORS = frozenset({"pm2", "pm2-runtime", "pm2-docker", "forever"})
"""Programs that keep a server running, as ood does."""
_PM2_FILE = re.compile(r"(?:.*\.config\.[cm]?js|.*\.json)")
_YAML_SCRIPT = re.compile(r"""\bscript:\s*["']?([\w./@-]+)""")


@dataclass(frozen=True)
class StartTarget:
    """The server or static site that a project's start command runs.

    :ivar serving: None if the command serves nothing for production, as with a development server.
    :ivar plain: whether the command is explicit, like ``node FILE``, and so overrides the
        framework's default.
    :ivar evidence: the file or script that declares the command.
    """

    serving: Serving | None
    plain: bool = False
    evidence: str = ""


NOTHING = StartTarget(None)


def shell_start(command: str) -> StartTarget:
    """Return the start target for a command that requires a shell."""
    return StartTarget(Server(COMMAND_FILE, "sh", command_line=command), plain=True)


def literal_node_server(project: Project, line: str) -> Server | None:
    """Parse a plain ``node FILE`` command exactly as written; None for other commands."""
    line = expand_command(project, line) if _CALL.fullmatch(line) else line
    env, words = _unwrapped(_words(line))
    call = parse_node_call(words[1:]) if words[:1] == ["node"] else None
    if call is None:
        return None
    options, name, args = call
    return Server(project.script_file(name) or name, args=args, node_args=options, env=env)


def with_exec(line: str) -> str:
    """Prefix a simple shell command with ``exec``, so that it receives signals itself."""
    words = _words(line)
    if not words or words[0] in {"exec", "."}:
        return line
    return f"exec env {line}" if _ASSIGNMENT.fullmatch(words[0]) else f"exec {line}"


def _words(command: str) -> list[str]:
    """Split a simple command; return nothing if it needs a shell."""
    if "&&" in command or _SHELL.search(_PORT.sub("", _HARMLESS.sub("", command))):
        return []
    try:
        return shlex.split(_PORT.sub(PORT, command))
    except ValueError:
        return []


def start_of_script(project: Project, name: str, depth: int = 0) -> StartTarget:
    """Return the program that a script in package.json starts.

    :param depth: the nesting level so far, which limits recursion through scripts.
    """
    command = project.scripts.get(name, "").strip()
    if not command or depth > DEPTH_MAX:
        return NOTHING
    through_npm, before = StartTarget(Server(name, "npm")), project.scripts.get(f"pre{name}", "")
    if f"post{name}" in project.scripts:
        return through_npm
    if _builds(project, before) and (found := start_of_command(project, command, depth)):
        return found
    line = f"({before}) && {command}" if before else command
    rest = without_builds(project, line)
    if _RUNS_FILE_WITH_BUN.fullmatch(rest.rpartition("&&")[2].strip()):  # npm would only use memory
        return StartTarget(shell_start(with_exec(rest)).serving)
    return through_npm if rest == line else StartTarget(shell_start(rest).serving)


def without_builds(project: Project, command: str) -> str:
    """Return a start command without the steps that install or build, if it has any.

    Those steps run at deployment instead, because a release is read-only.
    """
    *before, last = [part.strip() for part in _STEP.findall(command)] or [""]
    if expand_command(project, command).count("&&") > STEPS_MAX:
        return command
    kept = _other_steps(project, before, 0)
    only_cleans = all(step in kept or step.startswith(("rm ", "rimraf ")) for step in before)
    return without_generators(command if only_cleans else " && ".join((*kept, last)))


def without_generators(command: str) -> str:
    """Remove steps like ``prisma generate`` from a command; every build runs them anyway."""
    return _GENERATOR.sub(r"\1\2", command)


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


def start_of_command(project: Project, command: str, depth: int = 0) -> StartTarget | None:
    """Return the program that a command starts; None if only a shell can tell.

    :param depth: the nesting level so far, which limits recursion through scripts.
    """
    *before, last = (part.strip() for part in command.split("&&"))
    env, words = _unwrapped(_words(last))
    if not words or not _builds(project, "&&".join(before)):
        return None
    started = _started(project, words, depth)
    if started is None or (env and _through_npm(started)):
        return None
    return with_env(started, env)


def with_env(start: StartTarget, env: Mapping[str, str]) -> StartTarget:
    """Add environment variables to a start target; its own take precedence."""
    if not isinstance(start.serving, Server):
        return start
    return replace(start, serving=replace(start.serving, env={**env, **start.serving.env}))


def _through_npm(start: StartTarget) -> bool:
    return isinstance(start.serving, Server) and start.serving.interpreter == "npm"


def _builds(project: Project, command: str) -> bool:
    whole = expand_command(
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


def _started(project: Project, words: list[str], depth: int) -> StartTarget | None:
    program, rest = _program_name(words[0]), words[1:]
    if program in _RUNNERS:
        return _script(project, rest, depth)
    if is_development(program, rest):
        return NOTHING
    if program in _FILE_SERVERS:
        return _files(program, rest)
    if program in _MONITORS:
        return _monitor_start(project, rest)
    if program in _NODE:
        return start_of_node_call(project, rest)
    if program == "nodemon":
        return _nodemon_start(project, rest, depth)
    if program == "tsx":
        return start_of_node_call(project, ["--import", "tsx", *rest])
    return _program(project, program, rest)


def _script(project: Project, rest: list[str], depth: int) -> StartTarget | None:
    """Return the program that ``npm run NAME`` or a similar command starts."""
    if not _EVERYWHERE.isdisjoint(rest):
        return NOTHING
    words = rest[1:] if rest[:1] == ["run"] else rest
    if len(words) != 1 or words[0] not in project.scripts:
        return None
    return start_of_script(project, words[0], depth + 1)


def _nodemon_start(project: Project, words: list[str], depth: int) -> StartTarget | None:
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
        program = string_entries(project.settings("nodemon.json").get("execMap")).get(ending, "")
    if not program:
        return start_of_node_call(project, rest)
    return start_of_command(project, f"{program} {shlex.join(rest)}", depth)


def _monitor_start(project: Project, rest: list[str]) -> StartTarget | None:
    """Return the program that PM2 or a similar monitor would run."""
    before, _, args = (" ".join(rest)).partition(" -- ")
    words = [word for word in before.split() if word not in ("start", "restart")]
    file = next((word for word in words if not word.startswith("-")), "")
    if file.endswith((".yml", ".yaml")):
        file = next(iter(_YAML_SCRIPT.findall(project.text(file))), "")
    elif _PM2_FILE.fullmatch(file):
        scripts = index_of(project).file(file, declared=True).properties("script")
        file = next((script.string for script in scripts if script.string), "")
    return start_of_node_call(project, [file, *args.split()]) if file else NOTHING


def _files(program: str, rest: list[str]) -> StartTarget | None:
    """Return the directory that a file server publishes, which ood serves itself."""
    names = [word for word in rest if not word.startswith("-") and not word.isdigit()]
    directory = names[0].removeprefix("./").strip("/") if names else ""
    if not directory or directory == "." or directory.startswith(".."):
        return None  # it would publish the sources
    single = program == "serve" and not {"-s", "--single"}.isdisjoint(rest)
    return StartTarget(Site(directory, "index.html" if single else ""))


def start_of_node_call(project: Project, words: list[str]) -> StartTarget | None:
    """Return the script that ``node WORDS`` starts; None if the words are ambiguous.

    ``--watch`` and missing env files are dropped, and a TypeScript loader is added if needed.
    """
    call = parse_node_call([word for word in words if word != "--watch"])
    if call is None:
        return None
    options, name, args = call
    unbuilt = string_entries(project.package).get("main", name) if name == "." else name
    script = project.script_file(name) or unbuilt.removeprefix("./")
    if script.endswith(TYPESCRIPT) and not options:
        options = next((_LOADERS[one] for one in _LOADERS if project.uses(one)), ())
    server = Server(script, args=args, node_args=tuple(_usable_options(project, options)))
    return StartTarget(server, plain=True)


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


def _program(project: Project, name: str, rest: list[str]) -> StartTarget | None:
    """Return an installed program as a file that Node runs; None if it isn't one."""
    for package in _candidate_packages(project, name):
        script = package_program(project, package, name)
        if script is not None and _is_javascript(project, script):
            return StartTarget(Server(script, args=tuple(rest)))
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
