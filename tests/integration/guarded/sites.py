"""The guarded sites, and the right that each of their pages needs.

The apps are in ``tests/apps/guarded`` and ``guarded-next``. They know nothing of ood's rules, and
mark each answer with what the handler that wrote it is meant for.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from ood.model.http.passwords import make_hash
from tests.support.apps import installed
from tests.support.bundled import script, write_bundled
from tests.support.machines import NET, Machine

FRAMEWORKS = ("express4", "express5", "fastify", "koa", "hono")
NEXT = "next"
OFFICE = f"{NET}.251"
PASSWORD = b"secret"
BODY_LIMIT = 4
EDGES = 2
"""Each has its own cache, and counts requests for a rate limit."""
BUILD_SECONDS = 600

Pages = Mapping[bytes, str]
"""The right that each path needs; ``user``, ``address`` and ``login`` stand for the client's."""


class Site(NamedTuple):
    """:ivar name: with a dot it is also the site's domain; others only have a ``.localhost`` name.
    :ivar kind: a framework, or ``static``.
    :ivar right: needed for all of its pages.
    """

    name: str
    kind: str
    pages: Pages
    settings: Mapping[str, str] = {}
    right: str = "anybody"

    @property
    def host(self) -> bytes:
        return (self.name if "." in self.name else f"{self.name}.localhost").encode()


LOCKED = {"basicAuth.ann": make_hash(PASSWORD, b"0123456789abcdef")}
CLOSED = {"maintenanceAllow": OFFICE}
BY_PATH = {
    **LOCKED,
    "basicAuthPaths": "/admin,/files/secret",
    "rules./office": f"allow={OFFICE}",
    "rules./office/health": "allow=all",
    "rules./login": "rateLimit=1/h",
    "rateLimitAllow": OFFICE,
    "rules./form": f"bodyLimit={BODY_LIMIT}",
    "rewrites./in/*": "/admin/*",
    "cache": "10s",
}
GUARDED: Pages = {
    b"/admin": "password",
    b"/admin/users": "password",
    b"/in/users": "password",
    b"/office/staff": "office",
    b"/office/health": "anybody",
}
LIMITED: Pages = {b"/login": "login", b"/form": "anybody"}
FILES: Pages = {b"/files/secret/plan.txt": "password"}
PERSONAL: Pages = {b"/me": "user", b"/address": "address", b"/news": "anybody"}
FOR_BROWSERS = {
    f"rules.{path}": 'headers.Cache-Control="public, max-age=600"' for path in ("/mine", "/region")
}
HOME: Pages = {b"/": "anybody", b"/news": "anybody"}
STATIC_FILES = {
    "index.html": "anybody",
    "secret/plan.txt": "password",
    "secret/index.html": "password",
    "report.json": "password",
    "report.json.gz": "password",
    "report.json.br": "password",
    "private/index.htm": "password",
    "salaries.html": "password",
    "app.html": "office",
}
STATIC_PAGES: Pages = {f"/{name}".encode(): right for name, right in STATIC_FILES.items()}
STATIC_RULES = {
    **LOCKED,
    "basicAuthPaths": "/secret,/report.json,/private/index.htm,/salaries.html",
    "rules./app.html": f"allow={OFFICE}",
}
ASSETS: Pages = {
    b"/assets/app.js": "anybody",
    b"/assets/members.js": "member",
    b"/assets/office.js": "address",
}
BUNDLED = "bundled"
"""A kind of site that has been updated once; ``bundled-static`` has no program."""
SCRIPTS = {"app": "anybody", "members": "member", "admin": "password"}
"""The right that each script of such a site needs."""
SCRIPT_RULES = {**LOCKED, "basicAuthPaths": f"{script('admin', 1)},{script('admin', 2)}"}
SLEEPER = "sleeper.test"
IN_MAINTENANCE = "closed.test"


def plan(seed: int, *, with_next: bool) -> list[Site]:
    """Return the sites, each part before its site. The seed decides on which framework some run."""
    turn = seed % len(FRAMEWORKS)
    first, second, third, fourth, fifth = FRAMEWORKS[turn:] + FRAMEWORKS[:turn]
    sites = []
    for kind in FRAMEWORKS:
        pages = {**GUARDED, **LIMITED, **(FILES if kind.startswith("express") else {})}
        sites.append(Site(f"{kind}.test", kind, pages, BY_PATH))
    ruled = {**PERSONAL, b"/mine": "user", b"/region": "address"}
    sites += [
        Site("cached.test", first, PERSONAL, {"cache": "10s", "compress": "true"}),
        Site("ruled.test", second, ruled, {"cache": "true", **FOR_BROWSERS}),
        Site(SLEEPER, third, PERSONAL, {"cache": "true", "instances": "0-1", "idleTimeout": "1s"}),
        Site("handed.test", fourth, {**HOME, b"/me": "user"}),
        Site("assets.test", first, ASSETS),
        Site("assets-locked.test", fifth, ASSETS, LOCKED, "password"),
        Site("assets-internal", second, {b"/assets/app.js": "anybody"}, {}, "local"),
        Site("updated.test", BUNDLED, _scripts("app", "members")),
        Site("updated-locked.test", BUNDLED, _scripts("app", "members", "admin"), SCRIPT_RULES),
        Site("updated-static.test", f"{BUNDLED}-static", _scripts("app", "admin"), SCRIPT_RULES),
        Site("internal", fifth, HOME, {}, "local"),
        Site("internal-cached", first, HOME, {"cache": "true"}, "local"),
        Site("piped.test", second, HOME, {**LOCKED, "handoff": "never"}, "password"),
        Site("static.test", "static", STATIC_PAGES, {**STATIC_RULES, "fallback": "app.html"}),
        Site("front.test", third, STATIC_PAGES, {**STATIC_RULES, "frontend": "files"}),
    ]
    for name, kind, guard, right in (
        ("locked.test", third, LOCKED, "password"),
        ("office.test", fourth, {"allow": OFFICE}, "office"),
        (IN_MAINTENANCE, fifth, CLOSED, "office"),
    ):
        part = name.replace(".test", "-api")
        pages = {b"/": "anybody", b"/api/news": "anybody"}
        sites.append(Site(part, kind, HOME, {"cache": "true"}, right))
        sites.append(Site(name, kind, pages, {**guard, "routes./api": f"{part} strip"}, right))
    if with_next:
        members = {b"/members": "member", b"/me": "user"}
        sites.append(Site("next.test", NEXT, {**GUARDED, **FILES, **members}, BY_PATH))
        sites.append(Site("next-cached.test", NEXT, members, {"cache": "true"}))
    return sites


def _scripts(*names: str) -> Pages:
    """Return the scripts of both releases; those that the app itself guards end with theirs."""
    versions = {name: (2,) if name == "members" else (1, 2) for name in names}
    return {script(name, at).encode(): SCRIPTS[name] for name in names for at in versions[name]}


def _deploy(machine: Machine, site: Site, version: int) -> None:
    _write_bundled(site, machine.directory, version)
    machine.ood("deploy", site.name)


def _write_bundled(site: Site, directory: Path, version: int) -> Path:
    marks = {
        name: f"mark({right}) site({site.name})"
        for name, right in SCRIPTS.items()
        if script(name, 2).encode() in site.pages
    }
    return write_bundled(directory / site.name, version, marks, {"/assets/members": 404})


def set_up(machine: Machine, sites: Sequence[Site]) -> None:
    """Start ood on ``machine``, and add the sites with an administrator's commands."""
    app = _copy(installed("guarded"), machine.directory / "app")
    for name, right in STATIC_FILES.items():
        (app / "files" / name).parent.mkdir(parents=True, exist_ok=True)
        (app / "files" / name).write_text(f"mark({right}) site(file {name})")
    shutil.copytree(app / "files" / "secret", app / "public" / "secret")
    for site in sites:
        if site.kind == NEXT:
            _build(site, _copy(installed("guarded-next"), machine.directory / site.name))
    machine.home.mkdir(mode=0o700, exist_ok=True)
    document = {"schema": 1, "settings": {"edges": EDGES}}
    (machine.home / "config.json").write_text(json.dumps(document))
    machine.start()
    for site in sites:
        machine.ood("init", site.name, *_options(site, machine.directory))
        if site.settings:
            words = [word for pair in site.settings.items() for word in ("-s", *pair)]
            machine.ood("config", "-a", site.name, *words)
        if "routes./api" in site.settings:
            part = site.settings["routes./api"].split()[0]
            machine.ood("config", "-a", part, "-s", "partOf", site.name)
    updated = [site for site in sites if site.kind.startswith(BUNDLED)]
    for site in updated:
        _deploy(machine, site, 1)
    machine.ood("start", *(site.name for site in sites))
    for site in updated:
        _deploy(machine, site, 2)
    machine.ood("maintenance", IN_MAINTENANCE, "on")


def _copy(source: Path, target: Path) -> Path:
    shutil.copytree(source, target, ignore=shutil.ignore_patterns("node_modules"))
    (target / "node_modules").symlink_to(source / "node_modules")
    return target


def _build(site: Site, directory: Path) -> None:
    if site.settings is not BY_PATH:  # without the rules, it has none of the pages that need them
        for name in ("app/admin", "app/office", "public"):
            shutil.rmtree(directory / name)
    done = subprocess.run(
        ["node", "node_modules/next/dist/bin/next", "build"],
        check=False,
        cwd=directory,
        env={**os.environ, "NEXT_TELEMETRY_DISABLED": "1"},
        capture_output=True,
        text=True,
        timeout=BUILD_SECONDS,
    )
    assert done.returncode == 0, done.stdout + done.stderr


def _options(site: Site, directory: Path) -> list[str]:
    if site.kind == "static":
        return ["--static", str(directory / "app" / "files")]
    if site.kind == NEXT:
        program = ["--script", "node_modules/next/dist/bin/next", "--args", "start"]
        return ["--cwd", str(directory / site.name), *program]
    if site.kind == BUNDLED:
        return ["--cwd", str(_write_bundled(site, directory, 1)), "--script", "server.js"]
    if site.kind.startswith(BUNDLED):
        return ["--static", str(_write_bundled(site, directory, 1) / "dist")]
    variables = {
        "FRAMEWORK": site.kind,
        "SITE": site.name,
        "RIGHT": site.right,
        "BODY_LIMIT": BODY_LIMIT,
        "OFFICE": OFFICE,
        "GUARDED": "1" if site.settings is BY_PATH else "",
        "CACHE": site.settings.get("cache", ""),
    }
    words = [word for name, value in variables.items() for word in ("--env", f"{name}={value}")]
    return ["--cwd", str(directory / "app"), "--script", "server.js", *words]
