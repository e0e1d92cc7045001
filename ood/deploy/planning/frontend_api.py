"""Decides how a front end reaches an API that it calls on localhost during development.

Browsers use the app's own address. A front end's server uses the port of the API's app.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from ood.deploy.planning.build import config_command, edit_entry
from ood.deploy.planning.situation import Situation
from ood.detect.building.facts import (
    API,
    API_PREFIX,
    ApiUse,
)
from ood.errors import FrontendWithApi
from ood.model.data.tables import abbreviate_names
from ood.model.plan import EDIT, INFERRED, VARIABLE, Plan, PlanEntry, merge_plans
from ood.model.plan_findings import PlanFinding, plan_advice, plan_step
from ood.model.values.placeholders import URL

NUXT_ROUTE = "server/routes/api/[...].ts"
"""Nuxt uses one address in browsers and on its server, which handles its own paths internally."""
LOCALHOST = f"{EDIT}:localhost"


@dataclass(frozen=True)
class ApiAddress:
    """The address of a front end's API, in development and on this server.

    :ivar developers: the API's port on its developer's machine; 0: unknown.
    :ivar port: its port on this machine.
    :ivar path: suffix that turns the app's address into the API's.
    """

    developers: int
    port: int
    path: str

    @classmethod
    def of(cls, with_api: FrontendWithApi, port: int) -> ApiAddress:
        return cls(with_api.port, port, with_api.paths[0] if with_api.strip else "")

    @classmethod
    def read(cls, answer: str) -> ApiAddress:
        developers, port, *path = answer.split()
        return cls(int(developers), int(port), "".join(path))

    def __str__(self) -> str:
        return f"{self.developers} {self.port} {self.path}".rstrip()

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    @property
    def pattern(self) -> str:
        ports = f"{self.developers or self.port}|{self.port}"
        return rf"https?://(localhost|127\.0\.0\.1):({ports})(?!\d)"


@dataclass(frozen=True, kw_only=True)
class ApiConnection:
    """The variables and edits that connect a front end to its API.

    :ivar build_env: variables for the front end's build.
    :ivar env: those for its server, which passes some to browsers.
    :ivar files: to add to the sources.
    :ivar address: to write into a server's build.
    """

    build_env: Mapping[str, str] = field(default_factory=dict)
    env: Mapping[str, str] = field(default_factory=dict)
    files: Mapping[str, str] = field(default_factory=dict)
    address: ApiAddress | None = None
    plan: Plan = field(default_factory=Plan)


def plan_api_connection(situation: Situation) -> ApiConnection:
    """Decide which variables and edits point a front end at its deployed API."""
    facts = situation.facts.build
    if facts.api is not None and API in situation.order.answers:
        return _of_server(situation, facts.api, ApiAddress.read(situation.order.answers[API]))
    if facts.frontend is None:
        return ApiConnection()
    env, plan = _supplied(
        situation, facts.frontend.variables, "the API's address, for the front end's build"
    )
    return ApiConnection(build_env=env, plan=plan)


def _of_server(situation: Situation, use: ApiUse, api: ApiAddress) -> ApiConnection:
    is_nuxt, directory = use.nuxt_variables is not None, situation.facts.build.directory
    public_base = api.path if is_nuxt else f"{URL}{api.path}"
    values = {
        name: re.sub(api.pattern, public_base if "PUBLIC_" in name else api.url, value)
        for name, value in {**use.variables, **(use.nuxt_variables or {})}.items()
    }
    env, plan = _supplied(situation, values, "the address of its API")
    build_env = {
        name: situation.configured.get(name) or re.sub(api.pattern, api.url, value)
        for name, value in use.variables.items()
        if name in env
    }
    plan = merge_plans(plan, Plan(findings=tuple(route_advice(situation, use))))
    if LOCALHOST in situation.skipped:
        return ApiConnection(build_env=build_env, env=env, plan=plan)
    path = f'event.path.slice("{api.path}".length)'
    code = (
        f"export default defineEventHandler((event) => proxyRequest(event, {api.url!r} + {path}))\n"
    )
    files = {posixpath.join(directory, NUXT_ROUTE): code} if is_nuxt else {}
    text = f"point localhost:{api.developers or api.port} at its API in the build of {directory}"
    entry = edit_entry("localhost", ", and add ".join((text, *files)), "its API's port")
    return ApiConnection(
        build_env=build_env,
        env=env,
        files=files,
        address=api,
        plan=merge_plans(plan, Plan(entries=(entry,))),
    )


def _supplied(
    situation: Situation, values: Mapping[str, str], evidence: str
) -> tuple[dict[str, str], Plan]:
    """Select the variables of a new app, and those that an app has got before."""
    env, entries, findings = {}, [], []
    earlier = situation.current.plan if situation.current and not situation.is_first else Plan()
    for name, value in values.items():
        key = f"env.{name}"
        entry = PlanEntry(
            kind=VARIABLE, name=name, value=value, basis=INFERRED, evidence=evidence, setting=key
        )
        if name in situation.app.env or entry.key in situation.skipped:
            continue
        if name in situation.configured:
            env[name] = situation.configured[name]
        elif not earlier.entries or earlier.entry(entry.key):
            env[name] = value
            entries.append(entry)
        else:
            findings.append(
                plan_advice(
                    "frontend_variable",
                    f"The front end may need {name}.",
                    config_command(situation, key, value),
                    subject=name,
                    done_by=[key],
                )
            )
    return env, Plan(entries=tuple(entries), findings=tuple(findings))


def route_advice(situation: Situation, use: ApiUse) -> Iterator[PlanFinding]:
    """Yield findings for API paths that have no route or collide with a page."""
    routes = situation.app.routes
    for path in use.paths if API_PREFIX in routes else ():
        if path in use.pages:
            yield plan_advice(
                "page_and_api_path",
                f"{path} is both a page and an API path, and only one of them can be "
                f"reached. In the source code, move the API below {API_PREFIX}.",
                subject=path,
            )
        elif path not in routes:
            command = config_command(situation, f"routes.{path}", routes[API_PREFIX].app)
            yield plan_step(
                "unrouted_api_path",
                f"Visitors can't reach the API path {path}.",
                command,
                subject=path,
                done_by=[f"routes.{path}"],
            )


def local_ports(situation: Situation) -> tuple[tuple[int, ...], Plan]:
    """Return the localhost ports to strip from URLs in built pages, and the plan for that.

    These ports stand for the app itself. An app keeps those that it has had; versions without plans
    replaced every port.
    """
    if LOCALHOST in situation.skipped:
        return (), Plan()
    calls, current = (
        situation.facts.build.local_calls,
        None if situation.is_first else situation.current,
    )
    earlier = current.plan.entry(LOCALHOST) if current else None
    kept = {*map(int, re.findall(r"localhost:(\d+)", earlier.value if earlier else ""))}
    if earlier and situation.facts.failure:
        return tuple(sorted(kept)), Plan(entries=(earlier,))
    keeps_all = current is not None and not current.plan.entries
    own = [call for call in calls if call.is_own or call.port in kept or keeps_all]
    ports, files = sorted({call.port for call in own}), [*dict.fromkeys(call.file for call in own)]
    addresses = ", ".join(f"localhost:{port}" for port in ports)
    text = f"point {addresses} at this app in the build of {abbreviate_names(files)}"
    entries = (edit_entry("localhost", text, files[0]),) if own else ()
    return tuple(ports), Plan(entries=entries)
