"""Plans the commands that make one app match its section of the file."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property, partial
from typing import Any, NamedTuple

from msgspec.structs import replace

from ood.control.apps.recipes import NewApp, apply_recipe, find_recipe
from ood.control.server_file.databases import missing_databases
from ood.control.server_file.differences import describe_changes
from ood.control.server_file.losses import overruled_losses
from ood.control.server_file.origin import ARCHIVE, OriginPlanner
from ood.control.server_file.reader import SectionReader
from ood.control.server_file.state import AppState, ServerState, Values, defaults, stored_values
from ood.control.settings.checks import check_files, check_user, normalize_new_app
from ood.control.settings.openings import bypass_losses, without_swap
from ood.control.settings.users import NEW
from ood.deploy.core.releases import Source, check_artifact, parse_source
from ood.errors import Fault, InvalidError
from ood.model.access.changes import admits_more
from ood.model.apps.types import PROXY
from ood.model.data.engines import REDIS
from ood.model.deployment.forges import forge_server
from ood.model.deployment.release import DeployOrder
from ood.model.deployment.side_effects import Loss
from ood.model.document import FOUND, App
from ood.model.logins import DATABASE, NONE
from ood.model.schema import APP_KEYS, Key, changed_app, check_app, parse_value
from ood.model.schema.changes import with_entries_nested
from ood.model.schema.needs import FILE_KEYS, OWNER_KEYS
from ood.model.schema.path_patterns import check_new_access_rules
from ood.model.server_file import (
    ADD_DATABASE,
    ANSWERS,
    CONFIGURE,
    CREATE,
    DATABASES,
    DEPLOY,
    FILE_NAME,
    FILE_ONLY,
    LOOSEN,
    ORIGIN,
    PREBUILT,
    PUBLISH,
    RUNNING,
    ServerDifference,
    ServerStep,
)
from ood.model.settings.key import Group
from ood.model.settings_history import head_of
from ood.model.values.kinds import BOOLEAN
from ood.recipes.format import PREFIX, is_path, split_source
from ood.traffic.routes.crawler_spellings import resolve_crawlers

DENY = "deny"
_KEYS = {**APP_KEYS, PREBUILT: Key(BOOLEAN, "")}


class Stage(NamedTuple):
    """Steps that run together, and roughly the app that results: its release may add settings."""

    steps: list[ServerStep]
    result: App


class AppPlanner:
    """Reads an app's section, and compares it with the app.

    :ivar wanted: the settings that the file names; None resets one.
    :ivar running: None leaves the app as it is.
    :ivar overruled: the present values of the access rules that unedited lines would replace.
    """

    def __init__(
        self, server: ServerState, name: str, given: Mapping[str, Any], reader: SectionReader
    ) -> None:
        self._server, self._name, self.reader = server, name, reader
        self._state = server.apps.get(name) or AppState(App())
        self.differences: list[ServerDifference] = []
        self.overruled: Values = {}
        self.losses: list[Loss] = []
        reader.old_lines = self._state.old_lines
        settings = {key: given[key] for key in given if key not in FILE_ONLY}
        self.wanted = reader.settings(APP_KEYS, settings)
        with reader.collecting():  # parsing drops a final *
            check_new_access_rules(self._state.app, settings)
        self._running: bool | None = self._recorded(given, RUNNING, None)
        starts = name not in server.apps or self._state.declared.get(RUNNING) is False
        self.running = True if starts and self._running is None else self._running
        self._answers: dict[str, str] = self._recorded(given, ANSWERS, {})
        self._prebuilt = {PREBUILT: True} if self._recorded(given, PREBUILT, False) else {}
        self._names_databases = DATABASES in given
        self._databases = missing_databases(server, self._state, given.get(DATABASES, []), reader)
        if self._prebuilt and (source := self.wanted.get("source")):
            with reader.collecting():
                if source.startswith(PREFIX):
                    raise InvalidError([Fault(PREBUILT, "can't be used with a recipe")])
                check_artifact(_parse_source(source, self.wanted.get("ref")))
        if crawlers := self.wanted.get("blockCrawlers"):
            with reader.collecting():
                stored = self._state.app.block_crawlers
                self.wanted["blockCrawlers"] = list(resolve_crawlers(crawlers, stored))

    def _recorded(self, given: Mapping[str, Any], key: str, value: Any) -> Any:
        if given.get(key) is not None:
            with self.reader.collecting():
                value = self.reader.value(key, given[key], partial(parse_value, _KEYS, key))
        return value

    def creation(self, port: int, *, fixes_port: bool) -> list[Stage]:
        """Plan a new app. Its routes follow later, because apps may route to each other.

        :param fixes_port: whether to insist on ``port``, which another command may take meanwhile.
        """
        name, wanted = self._name, {**self.wanted, "port": self.wanted.get("port") or port}
        source, publishes = wanted.get("source"), wanted.get("private") is False
        if not (source or wanted.get("cwd") or wanted.get("upstreams")):
            raise InvalidError([Fault("source", "a new app needs a source, cwd or upstreams")])
        if not wanted.get("private"):
            wanted.pop("private", None)  # only ood publish opens an app that starts private
        first = {
            key: value
            for key, value in wanted.items()
            if value is not None and head_of(key) != "routes"
            if APP_KEYS[head_of(key)].group is not Group.PREVIEWS
        }
        later = {  # a default prevails over a release's value only if it is set afterwards
            key: value
            for key, value in wanted.items()
            if key not in first or (source and value == defaults(App).get(key))
        }
        values = with_entries_nested(first)
        created = normalize_new_app(check_app(name, values))
        final = changed_app(name, created, later)
        self._check(final, wanted)
        self.differences.append(ServerDifference(name, "app", "", "new"))
        self._describe({}, {key: value for key, value in self.wanted.items() if value is not None})
        steps = [self._step(CONFIGURE, later)] if later else []
        steps += (step for step in self._database_steps() if not source or "url" in step.body)
        has_own_privacy = str(source).startswith(PREFIX) or not final.part_of
        if publishes and final.is_program and final.serves_http and has_own_privacy:
            steps.append(self._step(PUBLISH, {}))
        if not fixes_port:
            del values["port"]
        create = self._step(CREATE, self._first_order(values) if source else values)
        return [Stage([create], created), Stage(steps, final)]

    def _first_order(self, values: Values) -> dict[str, Any]:
        source, ref, answers = values["source"], values.get("ref"), dict(self._answers)
        config = {key: value for key, value in values.items() if key not in ORIGIN}
        engines = [engine for engine, url in self._databases.items() if not url]
        if source.startswith(PREFIX) and engines == [REDIS]:
            engines.insert(0, NONE)  # or the recipe would add its usual database
        if self._names_databases:
            answers[DATABASE] = ",".join(engines) or NONE
        order = DeployOrder(source=source, ref=ref, answers=answers)
        if not source.startswith(PREFIX):
            _parse_source(source, ref)
        elif not is_path(split_source(source)[0]) and (recipe := find_recipe(order, None)):
            apply_recipe(recipe, NewApp(order, config), None, ())
        return {"source": source, "ref": ref, ANSWERS: answers, "config": config, **self._prebuilt}

    @cached_property
    def origin(self) -> OriginPlanner:
        return OriginPlanner(self._state, self._in_stored_terms())

    def declaration(self, file_name: str, *, has_failed: bool) -> Values:
        """Return the lines to remember; after a failure, only those that have taken effect."""
        state, wanted = self._state, self._in_stored_terms()
        lines = {
            key: value if value is None or APP_KEYS[head_of(key)].restricts_visitors else True
            for key, value in wanted.items()
        } | self.origin.declaration()
        if has_failed:
            done = (key for key in wanted if wanted[key] == state.values.get(key))
            return {**state.declared, **{key: lines[key] for key in done}}
        unknown = self.reader.unresolved & state.declared.keys()
        lines |= {key: state.declared[key] for key in unknown}
        return lines | {RUNNING: self._running, FILE_NAME: file_name}

    def left_alone(self) -> list[str]:
        """Return what was set by hand, and stays because the file has never had it."""
        state, components = self._state, self._server.document.components(self._name)
        routes = state.app.routes.items()
        known = {*self.wanted, *state.declared, *ORIGIN}
        known |= {f"routes.{path}" for path, route in routes if route.app in components}
        keys = [key for key in state.own if key not in known and not state.stays(key)]
        if DENY in known and (denied := self._denied_by_hand()):
            keys.append(f"{DENY} {' '.join(denied)}")
        return keys + [f"the new {key}" for key in self._replaced_passwords()]

    def _changed_by_hand(self) -> list[str]:
        """Return the access rules that have changed since their lines were written."""
        state = self._state
        return [
            key
            for key, value in self.wanted.items()
            if APP_KEYS[head_of(key)].restricts_visitors and value != state.values.get(key)
            if value in state.old_lines(key)
        ]

    def _left_by_other_file(self, file_name: str) -> list[str]:
        """Return the access rules that this file omits, if another one was applied last."""
        if self._state.declared.get(FILE_NAME, file_name) == file_name:
            return []
        omitted = (key for key in self._state.own if key not in self.wanted)
        return [key for key in omitted if APP_KEYS[head_of(key)].restricts_visitors]

    def _swapped(self, final: App, changes: Values) -> Values:
        """Return new lines' access rules with what they drop of those that were set by hand."""
        state, new = self._state, stored_values(final)
        return {
            key: without_swap(state.own[key], new[key])
            for key in changes.keys() & state.own.keys() & new.keys()
            if APP_KEYS[head_of(key)].restricts_visitors
            if key != DENY  # which keeps them
            if state.own[key] not in (None, state.declared.get(key))
        }

    def _replaced_passwords(self) -> list[str]:
        """Return the passwords that stay, because the file's may have leaked."""
        keys = (key for key in self._changed_by_hand() if head_of(key) == "basicAuth")
        return [key for key in keys if self.wanted[key] and self._state.values.get(key)]

    def _denied_by_hand(self) -> list[str]:
        state, wanted = self._state, self.wanted.get(DENY, [])
        if wanted is None:
            return []
        held = {*wanted, *(state.declared.get(DENY) or ())}
        return [network for network in state.own.get(DENY) or () if network not in held]

    def update(self, file_name: str) -> list[Stage]:
        """Plan the changes of an existing app."""
        state, app, changes = self._state, self._state.app, self._changes()
        answers = dict(self._answers.items() - app.answers.items()) if app.source else {}
        if not (
            changes or answers or self._databases or state.needs_build or self.origin.fetches()
        ):
            return []
        implied: Values = {"port": app.port or 1} if "type" in changes else {}
        if changes.get("type") == PROXY:
            implied |= {"user": None, "confine": None}
        final = changed_app(self._name, app, implied | changes)
        final = replace(final, port=changes.get("port", app.port))
        self._check(final, changes)
        self._describe(state.values, changes | ({ANSWERS: answers} if answers else {}))
        foreign = (*self._changed_by_hand(), *self._left_by_other_file(file_name))
        self.overruled = self._swapped(final, changes)
        self.overruled |= {key: state.values.get(key) for key in foreign if key in changes}
        self.losses = overruled_losses(self._name, final, self.overruled)
        document = self._server.document
        self.losses += bypass_losses(document, document.with_app(self._name, final), self._name)
        publishes = app.private and not final.private
        deployment = self._deployment(final, changes, answers)
        loosening = self._loosening(final, changes)
        if deployment and changes.get("forgeToken") and not final.forge_url:
            loosening["forgeToken"] = changes["forgeToken"]  # it is for the new source's server
        elsewhere = {*loosening, "private"} if publishes else {*loosening}
        if "source" in deployment and app.source:
            elsewhere.update(ORIGIN)  # a deployment saves them once it has succeeded
        settings = {key: value for key, value in changes.items() if key not in elsewhere}
        steps = [self._step(CONFIGURE, settings)] if settings else []
        steps += self._database_steps()
        if deployment:
            undo = {key: state.own.get(key) for key in filter(_needs_build, settings)}
            steps.append(ServerStep(self._name, DEPLOY, deployment, undo))
        if loosening:
            steps.append(self._step(LOOSEN, loosening))
        return [Stage(steps + [self._step(PUBLISH, {})] * publishes, final)]

    def _loosening(self, final: App, changes: Values) -> Values:
        """Return the changes of access rules that must not reach the app's present version."""
        app = self._state.app
        if not (final.serves_http and admits_more(app, final)):
            return {}
        rules = [key for key in changes if APP_KEYS[head_of(key)].restricts_visitors]
        waiting = {key: changes[key] for key in rules if key != "private"}
        for key in filter(changes.get, [*waiting]):  # the next version may need a new rule
            with suppress(InvalidError):
                stricter = changed_app(self._name, app, {key: changes[key]})
                if not admits_more(self._state.app, stricter):
                    app = stricter
                    del waiting[key]
        return waiting

    def _changes(self) -> Values:
        state, usual = self._state, self._state.defaults
        held = (key for key in state.own if state.declared.get(key) is not None)
        wanted = {key: state.from_recipe.get(key) for key in held if not state.stays(key)}
        wanted |= self._in_stored_terms()
        if DENY in wanted and (by_hand := self._denied_by_hand()):
            denied = [*(wanted[DENY] or ()), *by_hand]
            wanted[DENY] = state.values[DENY] if {*denied} == {*state.app.deny} else denied
        wanted |= {key: state.values[key] for key in self._replaced_passwords()}
        changes = self.origin.changes()
        for key, value in wanted.items():
            origin = state.app.origins.get(key)
            is_removable = (
                key in state.own or not origin or (head_of(key), origin) == ("env", FOUND)
            )
            if key in ORIGIN or (value is None and (key in state.generated or not is_removable)):
                continue
            if state.values.get(key) != (usual.get(key) if value is None else value):
                changes[key] = value
        return changes

    def _in_stored_terms(self) -> Values:
        """Return the wanted settings, with the present values wherever those fulfil them."""
        state, app, wanted = self._state, self._state.app, dict(self.wanted)
        if (wanted.get("source") or "").startswith(PREFIX):
            recipe, version = split_source(wanted["source"])
            if not (app.recipe and (is_path(recipe) or recipe.lower() == state.recipe_name)):
                raise InvalidError([Fault("source", "the app wasn't created from this recipe")])
            wanted |= {"source": app.source, **({"ref": version} if version else {})}
        if not wanted.get("user") or (wanted["user"] == NEW and state.has_own_user):
            wanted.pop("user", None)
        for key in ("port", "previewPassword"):  # each reset would make ood choose anew
            if not wanted.get(key):
                wanted.pop(key, None)
        if state.has_standby:  # a failover changes it
            wanted.pop("machines", None)
        if "shared" in wanted:
            paths = {path.rstrip("/") for path in app.shared}
            added = (path for path in wanted["shared"] or () if path.rstrip("/") not in paths)
            wanted["shared"] = [*app.shared, *added]
        if app.preview_branches and not wanted.get("previewBranches", True):
            raise InvalidError(
                [Fault("previewBranches", "can't be emptied: that deletes previews")]
            )
        return wanted

    def _deployment(self, final: App, changes: Values, answers: dict[str, str]) -> dict[str, Any]:
        """Return the order for a release, if one is needed. Only a new source brings new code."""
        if final.source and self.origin.fetches():
            if not changes.keys() & ORIGIN:
                self.differences.append(ServerDifference(self._name, ARCHIVE, "deployed", "new"))
            _parse_source(final.source, final.ref)
            return {"source": final.source, "ref": final.ref, ANSWERS: answers, **self._prebuilt}
        is_changed = bool(answers) or any(map(_needs_build, changes.keys() - {*ORIGIN}))
        if not (final.release and (is_changed or self._state.needs_build)):
            return {}
        if not is_changed:
            self.differences.append(ServerDifference(self._name, "release", "outdated", "rebuilt"))
        return {"repeat": True, ANSWERS: answers}

    def _check(self, final: App, changes: Values) -> None:
        """Run the commands' own checks in advance."""
        if forge_server(final) != forge_server(self._state.app):
            self.reader.check_destinations(changes)
        check_new_access_rules(self._state.app, changes)
        if self._databases and not final.is_program:
            raise InvalidError([Fault(DATABASES, f"can't be used for an app of type {final.type}")])
        if self._server.runs_here(final):
            if changes.keys() & OWNER_KEYS and final.user != NEW:
                check_user(final)
            if changes.keys() & FILE_KEYS and not (final.source or final.release):
                check_files(final)

    def _describe(self, present: Values, changes: Values) -> None:
        self.differences += describe_changes(
            self._name, present, changes, self.reader.referenced, self.reader.typed
        )
        self.differences += (
            ServerDifference(self._name, DATABASES, "", engine) for engine in self._databases
        )

    def _database_steps(self) -> list[ServerStep]:
        return [
            self._step(ADD_DATABASE, {"url": url} if url else {"engine": engine})
            for engine, url in self._databases.items()
        ]

    def _step(self, action: str, body: dict[str, Any]) -> ServerStep:
        return ServerStep(self._name, action, body)


def _needs_build(key: str) -> bool:
    return APP_KEYS[head_of(key)].needs_build


def _parse_source(source: str, ref: str | None) -> Source:
    try:
        return parse_source(source, ref)
    except ValueError:  # its message quotes the source
        allowed = "a git URL, an absolute path, npm:NAME or app:NAME, with at most one version"
        raise InvalidError([Fault("source", "is not valid", allowed)]) from None
