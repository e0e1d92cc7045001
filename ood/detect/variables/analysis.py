"""Collects the facts about an app's environment variables."""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Iterator
from itertools import islice

from msgspec.structs import replace

from ood.detect.building.backends import server_ports
from ood.detect.core.project import Project
from ood.detect.databases.facts import DatabaseFacts
from ood.detect.hosting.compose import applied_compose
from ood.detect.request import RUNNING, AnalysisRequest
from ood.detect.source.environment import EnvRead
from ood.detect.source.index import SourceIndex, index_of
from ood.detect.variables.declarations import (
    VOLUME,
    command_variables,
    declared_variables,
    read_server_actions_key,
)
from ood.detect.variables.envfiles import dotenv_overrides, env_file_values
from ood.detect.variables.examples import (
    ExampleValue,
    find_examples,
    has_harmless_name,
    is_production,
    is_switch,
    reusable_value,
    value_for_server,
)
from ood.detect.variables.facts import OWN_CHOICE, Variable, VariableFacts
from ood.detect.variables.listing import list_variables
from ood.detect.variables.needs import fails_without
from ood.detect.variables.sessions import find_signing
from ood.detect.variables.signing_keys import KeySurvey
from ood.detect.variables.usage import VariableUsage, find_usages
from ood.model.apps.variables import ACTIONS_KEY, PLACEHOLDER, is_app_variable, is_plain_value
from ood.model.values.placeholders import DATA, URL
from ood.model.variable_table import VariableRow

VARIABLES_MAX = 1_000
"""Variables of each kind to examine; large apps have a few hundred."""

_SECRET = re.compile(
    r"\b(?:(?:ACCESS|ADMIN|APP|AUTH|COOKIE|CSRF|JWT|NEXTAUTH|REFRESH|SERVER|SESSION|TOKEN)_){0,9}"
    r"(?:SECRET(?:_KEY(?:_BASE)?)?|APP_KEYS?)|(?:API|TRANSFER)_TOKEN_SALT"
)
"""Secrets that can be any random string; those of other services have the service's name."""
_DEMANDS = re.compile(r"(?is)(?!.*\b(?:if|when|unless|for|to)\b).*\b(?:is required|must be set)\b")
"""A message that asks for a variable without any condition."""
_OWN_HOST = re.compile(r"(?:(?:APP|BASE|DEFAULT|PUBLIC|SITE)_)?DOMAIN=localhost(?::\d+)?")
_OWN_DEFAULT = re.compile(r"(?:(?:APP|BASE|PUBLIC|SITE)_){1,2}URL=http://localhost:(\d{1,5})")
_FRONTEND_ORIGIN = re.compile(
    r"(?:(?:FRONT_?END|CLIENT)_(?:BASE_)?(?:URL|ORIGIN)|(?:CORS_|ALLOWED_){1,2}ORIGIN)S?="
    r"(?:https?://(?:localhost|127\.0\.0\.1)(?::\d+)?(?:, ?)?)+"
)
"""Where a server expects its front end during development, for CORS, redirects and links."""
_FOR_DATA = re.compile(r"(?:DB|DATA|DATABASE|SQLITE|STORAGE|UPLOADS?)_(?:DIR|FILE|FOLDER|LOC|PATH)")
_IN_CONTAINER = re.compile(rf"(?!.*\.\.)(?:{VOLUME.pattern}|/(?:etc|app)/[\w./-]+)")
"""Paths that no app may write to, and that are therefore no fallback."""
_OF_TYPEORM = re.compile(r"TYPEORM_(?:CONNECTION|ENTITIES|MIGRATIONS(?:_TABLE_NAME)?)")


def analyse_variables(
    project: Project,
    request: AnalysisRequest,
    databases: DatabaseFacts,
    frontend: Project | None = None,
) -> VariableFacts:
    """Detect the environment variables that a project needs.

    :param frontend: a package that is built apart, with the same variables.
    """
    index = index_of(project)
    survey = _Survey(index, databases.names)
    rows = survey.rows(frontend) if index.reads_code else ()
    listed = (row for row in rows if row.name not in databases.names)
    return VariableFacts(
        variables=tuple(survey.variables(has_frontend=frontend is not None)),
        files=dict(islice(survey.files.items(), VARIABLES_MAX)),
        files_override=dotenv_overrides(index),
        switches=tuple(survey.switches()),
        of_commands=tuple(islice(command_variables(project), VARIABLES_MAX)),
        actions_key=read_server_actions_key(project) if request.stage == RUNNING else "",
        signing_keys=tuple(survey.keys.signing_keys()) if index.reads_code else (),
        protecting_data=tuple(survey.protecting_data()) if index.reads_code else (),
        listed=tuple(islice(listed, VARIABLES_MAX)),
    )


class _Survey:
    """Combines what code, env files, examples and manifests say of each variable."""

    def __init__(self, index: SourceIndex, of_databases: Container[str]) -> None:
        self._index, project = index, index.project
        self.files = env_file_values(index)
        self._signing = find_signing(index)
        self._listed = [*islice(find_examples(project), VARIABLES_MAX)] if index.reads_code else []
        self._examples = {each.name: each for each in self._listed if not each.is_command}
        usages = find_usages(index) if index.reads_code else {}
        usages |= {each.name: each for each in _demanded_secrets(index) if each.name not in usages}
        names = [*usages, *self._signing.secrets, *self._examples, *_named_secrets(index)]
        self._declared = {
            each.name: each for each in declared_variables(project, {*names, *self.files})
        }
        self._usages = {
            name: usages.get(name) or _by_name(index, name)
            for name in islice(dict.fromkeys((*self._declared, *names)), VARIABLES_MAX)
            if is_app_variable(name) and name not in of_databases
        }
        self._secrets = {*self._signing.secrets, *filter(_SECRET.fullmatch, self._usages)}
        self.keys = KeySurvey(index, self._signing, self._usages, self.files)
        self._secrets -= {*filter(self.keys.is_foreign, self._secrets)}
        self._secrets |= {name for name, variable in self._declared.items() if variable.secret}
        self._composed = {each.name: each for each in _composed_values(project)}
        values = (*self._listed, *self._composed.values())
        plain = {each.name for each in values if is_plain_value(each.name, each.value)}
        for name, usage in self._usages.items():
            usage.is_followed = name in self._secrets or name in plain or name in self.keys.names

    def rows(self, frontend: Project | None) -> Iterable[VariableRow]:
        usages = {name: usage for name, usage in self._usages.items() if usage.reads or usage.rules}
        rows = {row.name: row for row in list_variables(self._index, usages, self.files)}
        if frontend is not None:
            index = index_of(frontend)
            for row in list_variables(index, find_usages(index), env_file_values(index)):
                if row.name not in rows or rows[row.name].evidence == row.evidence:
                    rows[row.name] = row
        return rows.values()

    def protecting_data(self) -> Iterable[str]:
        names = {*self._secrets, *self.keys.names} - {ACTIONS_KEY}
        return sorted(filter(self.keys.protects_data, names))

    def variables(self, *, has_frontend: bool) -> Iterator[Variable]:
        for name, usage in self._usages.items():
            variable = self._declared.get(name)
            if variable is not None:
                variable = replace(
                    variable, alternatives=variable.alternatives + usage.alternatives
                )
            elif self._defaults_to_own_url(usage) or (
                has_frontend and self._is_frontend_origin(usage)
            ):
                variable = replace(self._of_code(usage), value=URL, declared=True, required=False)
            elif usage.reads or usage.rules:
                variable = self._with_composed_value(self._of_code(usage), usage)
            elif name in self._signing.secrets:
                variable = self._of_signing(name)
            elif (example := self._examples.get(name)) and not example.in_readme:
                variable = self._of_example(example, usage)
            if variable is not None and not variable.is_set(self.files):
                yield variable

    def _defaults_to_own_url(self, usage: VariableUsage) -> bool:
        """Whether a variable falls back to the server's own address, other than to call itself."""
        own = usage.default and _OWN_DEFAULT.fullmatch(f"{usage.name}={usage.default.text}")
        listeners = (self._index.file(call.path) for call in self._index.calls("listen"))
        if not own or int(own[1]) not in server_ports(self._index.project, *listeners):
            return False
        return not any(
            file.mentions("fetch(", "axios")
            for file in self._index.files(usage.name)
            if any(file.words(usage.name))
        )

    def _is_frontend_origin(self, usage: VariableUsage) -> bool:
        given = (self._composed.get(usage.name), self._examples.get(usage.name))
        values = [usage.default.text] if usage.default else [each.value for each in given if each]
        is_local = any(_FRONTEND_ORIGIN.fullmatch(f"{usage.name}={value}") for value in values)
        return is_local and bool(usage.reads or usage.rules)

    def _of_code(self, usage: VariableUsage) -> Variable:
        name, example, default = usage.name, self._examples.get(usage.name), usage.default
        if default and _FOR_DATA.search(name) and _IN_CONTAINER.fullmatch(default.text):
            return Variable(name=name, evidence=default.place, value=DATA + default.text)
        is_secret = name in self._secrets
        value = value_for_server(example, usage) if example and not is_secret else ""
        required = usage.is_required or (is_production(value) and not default)
        if usage.has_empty_default and not is_secret:  # nothing can be signed with an empty secret
            required = usage.is_enforced
        required = required or bool(example and self._needs_all_examples)
        data = reusable_value(example, usage) if example and not (is_secret or value) else ""
        if data and required and self._may_adopt(usage):
            value = data
        evidence = usage.place
        if example and (value or data):
            evidence = example.place if value in {"", URL, example.value} else OWN_CHOICE
        return Variable(
            name=name,
            evidence=evidence,
            required=required,
            alternatives=usage.alternatives,
            value=value,
            example=data,
            is_compared=bool(data) and usage.is_compared,
            secret=is_secret,
            is_address=value == URL or bool(example and _is_own_host(example)),
            is_lifetime=name in self._signing.lifetimes,
        )

    def _with_composed_value(self, variable: Variable, usage: VariableUsage) -> Variable:
        """Adopt what Compose gives the app in production, if it is plain data or its address."""
        given = self._composed.get(variable.name)
        if given is None or variable.secret or variable.name in self.keys.names:
            return variable
        value = URL if value_for_server(given, usage) == URL else reusable_value(given, usage)
        is_default = usage.default and usage.default.text == value
        is_harmless = value == URL or has_harmless_name(given.name)
        if (
            not value
            or is_default
            or (not is_harmless and (usage.is_transformed or usage.may_decide))
        ):
            return variable
        return replace(variable, value=value, evidence=given.place, declared=True, required=False)

    def _may_adopt(self, usage: VariableUsage) -> bool:
        """Whether to use an example's value, which takes evidence that the app fails without it."""
        if usage.is_transformed and not has_harmless_name(usage.name):
            return False
        is_needed = self._needs_all_examples or usage.name in self._signing.lifetimes
        return (is_needed or fails_without(usage)) and not usage.may_decide

    def _of_signing(self, name: str) -> Variable:
        """Describe a secret that only tracing has found, as through a function of the app."""
        has_fallback = name in self._signing.defaults
        place = self._signing.secrets[name]
        return Variable(
            name=name, evidence=place, required=not has_fallback, secret=name in self._secrets
        )

    def _of_example(self, example: ExampleValue, usage: VariableUsage) -> Variable | None:
        """Describe a variable that only a dependency can be reading."""
        name, project = example.name, self._index.project
        variable = Variable(name=name, evidence=example.place, secret=name in self._secrets)
        if _OF_TYPEORM.fullmatch(name) and project.uses("typeorm"):  # up to version 0.2
            return (
                None
                if project.configuration("ormconfig")
                else replace(variable, value=example.value)
            )
        if example.value and value_for_server(example, usage) == URL:
            return replace(variable, value=URL, is_address=True)
        is_blank = variable.secret or PLACEHOLDER.fullmatch(example.value)
        return variable if is_blank or self._needs_all_examples else None

    @property
    def _needs_all_examples(self) -> bool:
        return self._index.project.uses("dotenv-safe")

    def switches(self) -> Iterator[tuple[str, str]]:
        for example in self._listed:
            name, value, usage = example.name, example.value, self._usages.get(example.name)
            is_data = name in self._signing.lifetimes or _OF_TYPEORM.fullmatch(name)
            if is_data or usage is None or not (usage.reads or usage.rules):
                continue
            is_default = usage.default and usage.default.text == value
            if not is_default and is_plain_value(name, value) and is_switch(example, usage):
                yield name, value


def _composed_values(project: Project) -> Iterator[ExampleValue]:
    compose = applied_compose(project)
    for each in compose.variables:
        if each.value and not compose.service_in(each):
            yield ExampleValue(each.name, each.value, each.place, in_readme=False, is_command=False)


def _is_own_host(example: ExampleValue) -> bool:
    return _OWN_HOST.fullmatch(f"{example.name}={example.value}") is not None


def _named_secrets(index: SourceIndex) -> Iterator[str]:
    strings = (string.name for string in index.strings("SECRET|APP_KEY") if string.passed_to)
    return (name for name in strings if "_" in name and _SECRET.fullmatch(name))


def _demanded_secrets(index: SourceIndex) -> Iterator[VariableUsage]:
    """Yield the secrets that the app's own messages call required; it may compute their names."""
    for message in index.strings("_SECRET"):
        words = re.findall(r"\w+", message.text) if _DEMANDS.match(message.text) else ()
        for name in filter(_SECRET.fullmatch, words):
            yield VariableUsage(
                name, index, _by_name(index, name).reads or [EnvRead(name, message)]
            )


def _by_name(index: SourceIndex, name: str) -> VariableUsage:
    """Take a name in quotes for a read, as in ``required('NAME')`` or a list of such names."""
    reads = []
    for string in (word for word in index.words(name) if word.string):
        call = string.passed_to
        is_getter = call is not None and call.argument(0) == string
        reads.append(
            EnvRead(name, call, call.argument(1)) if call and is_getter else EnvRead(name, string)
        )
    return VariableUsage(name, index, reads)
