"""Compares the databases that an app uses with the credentials that it has."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from shlex import quote

from ood import actions
from ood.actions import RemedyAction
from ood.detect.databases.diagnosis import diagnose_fixed_login, source_finding
from ood.detect.databases.facts import DatabaseFacts, DatabaseNeed
from ood.detect.facts import Facts
from ood.errors import Choice, QuestionError, Remedy
from ood.model.apps.variables import is_build_time_variable
from ood.model.data.database_urls import default_login, local_login, names_host
from ood.model.data.engines import MONGODB, PORTS, POSTGRES, REDIS, TITLES, default_url_variable
from ood.model.logins import DATABASE, NONE, Login
from ood.model.monitoring.findings import Finding, app_fault
from ood.model.plan import DECLARED
from ood.model.plan_findings import MISSING_DATABASE, PlanFinding, as_step, plan_advice

_PLACEHOLDER = re.compile(r"<[\w -]{1,40}>|\byour[ _-]", re.IGNORECASE)


def known_variables(env: Mapping[str, str], engines: Collection[str]) -> dict[str, str]:
    """Return ``env`` without the variables that refer to a database not in ``engines``."""
    absent = [f"{{{engine}." for engine in TITLES if engine not in engines]
    return {name: text for name, text in env.items() if not any(part in text for part in absent)}


def env_file_wins(facts: Facts) -> bool:
    """Whether an app's ``.env`` replaces the variables that it is started with."""
    return facts.variables.files_override or facts.databases.start_loads_env


def local_logins(facts: Facts) -> Iterator[Login]:
    """Yield the localhost database credentials in an app's code, often the developer's."""
    needed = {need.engine for need in facts.databases.needs}
    for engine in (engine for engine in PORTS if engine in needed):
        access = facts.databases.access(engine)
        spare = (one for one in access.alternatives if not one.remote_host)
        parts = {variable.name: variable.part for variable in (*spare, *access.variables)}
        if access.at_default_address and engine == MONGODB:
            yield default_login(engine)
        elif login := local_login(engine, parts, facts.variables.files):
            yield login


def unmet_needs(
    facts: Facts, given: Collection[str], dead: Collection[str]
) -> Iterator[DatabaseNeed]:
    """Yield the databases that an app uses but has no working address for.

    :param given: the variables that its settings have.
    :param dead: the engines whose :func:`local_logins` don't work.
    """
    for need in (need for need in facts.databases.needs if need.engine in TITLES):
        in_file = {
            name
            for name, value in facts.variables.files.items()
            if value and not (_PLACEHOLDER.search(value) or names_host(value, need.service))
        }
        locating = _locating(facts.databases, need.engine)
        if locating.isdisjoint(given) and (need.engine in dead or locating.isdisjoint(in_file)):
            yield need


def _locating(facts: DatabaseFacts, engine: str) -> set[str]:
    """Return the variables that can give an app the address of a database."""
    return {default_url_variable(engine), *facts.access(engine).locating}


def is_required(facts: DatabaseFacts, need: DatabaseNeed, dead: Collection[str]) -> bool:
    """Whether an app is likely to fail unless ood provides the database ``need``."""
    if facts.access(need.engine).at_default_address:
        return need.engine in dead
    return not need.is_optional


def database_question(engines: Sequence[str]) -> QuestionError:
    """Return the error that asks the user whether to create the databases an app needs."""
    titles = " and ".join(TITLES[engine] for engine in engines)
    text = (
        f"The app needs {titles}. Should ood create a database, and install its server if "
        "necessary?"
    )
    no = Choice(NONE, "no, I will set the environment variables for an existing database")
    return QuestionError(text, DATABASE, (Choice(",".join(engines), "yes"), no))


def unmet_finding(facts: DatabaseFacts, app: str, need: DatabaseNeed) -> PlanFinding:
    """Return the finding to add a database that an app uses but doesn't have."""
    engine, title = need.engine, TITLES[need.engine]
    if facts.access(engine).at_default_address:
        return _default_address(facts, app, engine)
    is_certain = need.basis == DECLARED or bool(need.service)
    verb = "can use" if need.is_optional else "needs" if is_certain else "seems to need"
    finding = plan_advice(
        MISSING_DATABASE,
        f"The app {verb} {title}, but has no database. If you don't want one, set "
        f"{facts.url_variable(engine)} to an empty value.",
        actions.add_database(app, engine),
        subject=engine,
        done_by=[
            f"{DATABASE}:{engine}",
            *(f"env.{name}" for name in sorted(_locating(facts, engine))),
        ],
        evidence=need.evidence,
        warning=not need.is_optional,
    )
    return as_step(finding, when=is_certain and not need.is_optional)


def _default_address(facts: DatabaseFacts, app: str, engine: str) -> PlanFinding:
    text = (
        f"The app expects {TITLES[engine]} at 127.0.0.1:{PORTS[engine]}, where every app could "
        "reach it"
    )
    if engine == REDIS:
        return plan_advice(
            "default_database_address",
            f"{text}.",
            "apt install redis-server && systemctl enable --now redis-server",
            subject=engine,
        )
    command = actions.add_database(app, engine)
    return plan_advice(
        "default_database_address",
        f"{text}; for a database of its own: {facts.access(engine).remedy}.",
        (actions.update(app), command),
        subject=engine,
        warning=True,
    )


def login_findings(
    facts: DatabaseFacts, app: str, engine: str, port: str, given: Mapping[str, str]
) -> Iterator[PlanFinding]:
    """Yield warnings about code that may not reach ood's database, or may leak its password.

    :param given: the variables that the app's settings have.
    """
    access = facts.access(engine)
    if engine == REDIS and access.at_default_address:
        yield _default_address(facts, app, engine)
    elif fixed := diagnose_fixed_login(facts, engine, port):
        yield source_finding(app, fixed)
    elif unread := diagnose_unread_login(facts, app, engine, given):
        yield plan_advice("unread_login", f"{unread}.", subject=engine, warning=True)
    if access.tls and not any("sslmode=" in value for value in given.values()):
        yield _without_tls(facts, app, engine)
    for name, value in {**access.env, **given}.items():
        if is_build_time_variable(name) and any(
            f"{{{engine}.{part}}}" in value for part in ("url", "password")
        ):
            yield source_finding(
                app,
                app_fault(
                    f"{name} contains the database password, and builds embed variables with that "
                    "prefix in public pages",
                    Remedy("remove the prefix in the source code"),
                    code="public_password",
                    subject=name,
                ),
            )


def _without_tls(facts: DatabaseFacts, app: str, engine: str) -> PlanFinding:
    access = facts.access(engine)
    text = (
        "The app requires a TLS certificate from its database, but a local database needs no "
        "encryption"
    )
    url = next((one.name for one in access.variables if one.part == "url" and one.evidence), "")
    if url and engine == POSTGRES and access.url_overrides_tls:
        command = set_command(app, url, "{postgres.url}?sslmode=disable")
        return plan_advice(
            "database_tls",
            f"{text}.",
            command,
            subject=engine,
            done_by=[f"env.{url}"],
            evidence=access.tls,
            warning=True,
        )
    remedy = "remove the ssl or sslmode option from the source code"
    return source_finding(
        app, app_fault(f"{text} ({access.tls})", Remedy(remedy), code="database_tls")
    )


def diagnose_unread_login(
    facts: DatabaseFacts, app: str, engine: str, given: Mapping[str, str]
) -> Finding | None:
    """Return a diagnosis if the app seems to read its database credentials from no variable.

    :param app: empty if it doesn't exist yet.
    """
    is_read = any(one.evidence and one.part for one in facts.access(engine).variables)
    if is_read or any(f"{{{engine}." in value for value in given.values()):
        return None
    url = f"{{{engine}.url}}"
    text = "if the app's documentation lists one, use it as NAME"
    return app_fault(
        "ood found no environment variable from which the app reads its "
        f"{TITLES.get(engine, engine)} credentials",
        Remedy(text, set_command(app, "NAME", url))
        if app
        else Remedy(f"{text}: NAME={quote(url)} (--env)"),
        Remedy("for separate variables, see", "ood help databases"),
        code="no_database_variable",
        subject=engine,
    )


def storage_findings(
    facts: DatabaseFacts, app: str, given: Collection[str]
) -> Iterator[PlanFinding]:
    """Yield warnings about an in-memory database, or settings meant only for development."""
    if facts.in_memory:
        cause = (
            f"it uses an in-memory database, which is empty after every restart ({facts.in_memory})"
        )
        yield source_finding(
            app,
            app_fault(
                cause,
                Remedy("in the source code, change :memory: to app.db"),
                code="database_in_memory",
            ),
        )
    if facts.development_settings and "NODE_ENV" not in given:
        yield plan_advice(
            "development_settings",
            "The app has database settings only for development. In development mode, its "
            "error pages may reveal details of its code.",
            set_command(app, "NODE_ENV", "development"),
            done_by=["env.NODE_ENV"],
            evidence=facts.development_settings,
            warning=True,
        )


def redirection_warning(app: str, variable: str, host: str) -> PlanFinding:
    """Return the warning that a variable now points to ood's database instead of ``host``."""
    return plan_advice(
        "redirected_variable",
        f"In the source code, {variable} points to {host}. It now points to ood's database "
        "instead, unless you set all variables of that connection.",
        set_command(app, variable, "VALUE"),
        subject=variable,
        done_by=[f"env.{variable}"],
        warning=True,
    )


def set_command(app: str, variable: str, value: str) -> RemedyAction:
    """Return the action that sets an app's environment variable."""
    return actions.configure(app, {f"env.{variable}": value})


def as_note(finding: PlanFinding) -> str:
    """Return a finding as one line, for a command that shows no plan."""
    commands = "".join(f" Next: {remedy}" for remedy in finding.remedies)
    return f"{'warning: ' * finding.warning}{finding.cause}{commands}"
