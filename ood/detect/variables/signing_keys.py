"""Decides which signing keys are an app's alone, and which of their values are in its source."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property

from ood.detect.building.dockerfile import parse_dockerfile
from ood.detect.core.project import Project
from ood.detect.hosting.compose import find_compose
from ood.detect.source.environment import env_reads
from ood.detect.source.index import SourceIndex, index_of
from ood.detect.source.syntax import Node
from ood.detect.source.values import TextValue
from ood.detect.variables.ciphers import variables_protecting_data
from ood.detect.variables.declarations import library_secrets, script_variables
from ood.detect.variables.envfiles import dotenv_overrides
from ood.detect.variables.examples import find_examples
from ood.detect.variables.facts import KeyUse, SigningKey, is_placeholder_key
from ood.detect.variables.sessions import SigningSettings
from ood.detect.variables.usage import VariableUsage
from ood.model.apps.variables import is_build_time_variable

_GENERIC_WORD = re.compile(
    r"ACCESS|ADMIN|API|APP|AUTH|BASE|COOKIES?|CSRF|EMAIL|HMAC|JWT|KEYS?|LOGIN|NEXTAUTH|NUXT|PASSWORD"
    r"|PRIVATE|REFRESH|RESET|SECRETS?|SERVER|SESSIONS?|SIGN(?:ING)?|TOKENS?|USER|VERIFICATION"
)
"""Words in a variable's name that don't say whose it is."""
_KEY_NAME = re.compile(r"(?i)SECRET|SIGN|(?:JWT|SESSION|COOKIE|TOKEN|APP)_KEY")
_SESSION_KEY_NAME = re.compile(
    r"(?:JWT|SESSION|COOKIE|(?:ACCESS|REFRESH)_TOKEN)_(?:\w+_)?SECRET(?:_KEY)?\Z"
)
_SHARED_WORDS = frozenset({"SHARED", "SSO", "WEBHOOK", "SERVICE", "CLIENT", "SDK", "EMBED"})
_OF_ACCOUNT = r"_(?:(?:API_|SERVER_)?URL|ENDPOINT|(?:API|ANON)_KEY|(?:APP|CLIENT)_ID)\Z"
"""Ends the other variables of a service that the app is a client of."""
_VERIFY = ("verify", "verifyAsync", "jwtVerify", "createVerifier")
_ENCRYPTING_PLUGINS = ("twoFactor(", "jwt(", "encryptOAuthTokens")
_KEEP_TEXT = frozenset({"default", "encode", "from"})
_STAGE = re.compile(r"(?i)NODE_ENV|prod|dev(?!ice)")


@dataclass
class KeySurvey:
    """Examines the variables that sign or verify an app's sessions and tokens.

    :ivar files: the values in the app's env files.
    """

    index: SourceIndex
    signing: SigningSettings
    usages: Mapping[str, VariableUsage]
    files: Mapping[str, str]

    @cached_property
    def names(self) -> list[str]:
        """The keys. Its name identifies one whose use can't be traced."""
        signing = self.signing
        # A key that only verifies may be the public one of a pair.
        traced = {
            *signing.secrets,
            *filter(_KEY_NAME.search, signing.verifying),
        } - signing.secondary
        likely = {*signing.secondary, *signing.of_hmacs}
        return [
            name
            for name, usage in self.usages.items()
            if name in traced
            or name in self._of_libraries
            or (name in likely and _KEY_NAME.search(name) and not self._owners(name))
            or (
                _SESSION_KEY_NAME.search(name)
                and (usage.reads or usage.rules)
                and (name in likely or not self._owners(name))
            )
        ]

    def signing_keys(self) -> Iterator[SigningKey]:
        for name in self.names:
            usage = self.usages[name]
            default = self._default(name)
            use = self._use(name)
            written = self._written(name)
            is_fixed = name in self.files and dotenv_overrides(self.index)
            yield SigningKey(
                name=name,
                evidence=self._place(name),
                alternatives=self._alternatives(name),
                use=KeyUse.DATA if self.protects_data(name) else use,
                default=written or (default.text if default and not usage.is_enforced else ""),
                public=self._public_values(name),
                is_fixed=is_fixed,
                is_replaceable=use is KeyUse.OWN and not is_fixed and self._is_replaceable(usage),
                hard_coded=self._hard_coded(name),
                is_foreign=self.is_foreign(name),
                only_signs=self._only_signs(name),
            )

    def protects_data(self, name: str) -> bool:
        """Whether the data that an app has stored may be unreadable without a variable's value."""
        return name in self._protecting_data or self._is_key_of_plugins(name)

    def _only_signs(self, name: str) -> bool:
        signing = self.signing
        signs_tokens = name in signing.secrets.keys() - signing.of_sessions - self._of_libraries
        return signs_tokens and not signing.verifying and not any(self.index.calls(*_VERIFY))

    def _is_key_of_plugins(self, name: str) -> bool:
        """Whether Better Auth also encrypts what it stores with a key. A new app has no data."""
        is_its_key = name in {*self._of_libraries, *self.signing.of_sessions}
        files = self.index.files("better-auth") if self.index.project.uses("better-auth") else ()
        return is_its_key and any(file.mentions(*_ENCRYPTING_PLUGINS) for file in files)

    def is_foreign(self, name: str) -> bool:
        """Whether another service evidently chooses a key, so that no random one can work."""
        signing = self.signing
        if name in signing.of_sessions or name in self._of_libraries:
            return False
        may_sign = signing.has_unknown_key or name in {*signing.secrets, *signing.of_hmacs}
        only_verifies = name in signing.verifying and not may_sign
        scopes = tuple(f"@{word.lower()}/" for word in self._owners(name))
        has_client = any(each.startswith(scopes) for each in self.index.project.dependencies)
        return (
            only_verifies
            or has_client
            or (name not in signing.verifying and self._has_account(name))
        )

    def _use(self, name: str) -> KeyUse:
        if name in self._protecting_data:
            return KeyUse.DATA
        return KeyUse.SHARED if self.is_foreign(name) or self._may_be_shared(name) else KeyUse.OWN

    def _may_be_shared(self, name: str) -> bool:
        signing, usage = self.signing, self.usages[name]
        is_sent = any("headers" in use.keys for use in usage.uses)
        if is_sent or usage.is_compared or is_build_time_variable(name):
            return True
        if self._is_given_to_container(name) or self._is_read_by_other_app(name):
            return True
        if name in {*signing.of_sessions, *self._of_libraries} or not self._owners(name):
            return False
        is_round_trip = name in signing.secrets and name in signing.verifying
        is_own = is_round_trip or name in signing.of_hmacs
        return (
            not is_own
            or self._has_account(name)
            or not _SHARED_WORDS.isdisjoint(self._owners(name))
        )

    def _owners(self, name: str) -> set[str]:
        """Return the words in a variable's name that may name another service."""
        own = re.findall(r"[A-Z\d]+", str(self.index.project.package.get("name")).upper())
        words = re.findall(r"[A-Z\d]+", re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).upper())
        return {word for word in words if not _GENERIC_WORD.fullmatch(word)} - {*own}

    def _has_account(self, name: str) -> bool:
        """Whether other variables have the address or login of a service in a key's name."""
        patterns = (rf"(?:^|_){word}{_OF_ACCOUNT}" for word in self._owners(name))
        return any(
            re.search(each, other) for each in patterns for other in self.usages if other != name
        )

    def _is_given_to_container(self, name: str) -> bool:
        """Whether Compose also passes a variable to a service that runs other code."""
        compose = find_compose(self.index.project)
        app = compose.app
        return app is not None and any(
            variable.name.endswith(name)
            for service in compose.services
            if service.context is None and service.image != app.image
            for variable in service.variables
        )

    def _is_read_by_other_app(self, name: str) -> bool:
        """Whether another server in the repository, such as the API's front end, reads it."""
        project = self.index.project
        if not project.directory:
            return False
        manifests = index_of(Project(project.files)).named(r"/package\.json\Z")
        others = (Project(project.files, posixpath.dirname(path)) for path in manifests)
        return any(
            any(env_reads(index_of(other), name))
            for other in others
            if "start" in other.scripts
            and posixpath.commonpath((other.directory, project.directory))
            not in {other.directory, project.directory}
        )

    def _is_replaceable(self, usage: VariableUsage) -> bool:
        name = usage.name
        if name in dict(script_variables(self.index.project)) or self._hard_coded(name):
            return False
        if any("BEGIN " in value for value in self._public_values(name)):  # a key pair, in PEM
            return False
        if written := self._written(name):
            return written in self._public_values(name)
        if usage.has_fallback or name in self.signing.defaults:
            # A name alone is no reason to replace a key that the app makes or stores itself.
            is_traced = name in {*self.signing.secrets, *self.signing.of_hmacs}
            return is_traced or self._default(name) is not None
        return not usage.is_tested  # a value would turn a feature on

    def _hard_coded(self, name: str) -> dict[str, str]:
        """Return the keys in the code that sign or verify a variable's tokens, with places."""
        signing = self.signing
        signers, public = signing.secrets.keys() - signing.of_sessions, self._public_values(name)
        if name not in signers | signing.verifying:
            return {}
        fixed = signing.fixed_signing | signing.fixed_verifying
        only_verifies = not (signers or signing.fixed_verifying)
        only_signs = not (signing.verifying or signing.fixed_signing)
        return {key: fixed[key] for key in fixed if only_verifies or only_signs or key in public}

    def _public_values(self, name: str) -> dict[str, str]:
        """Return the values that a project suggests for a key, with their places."""
        project = self.index.project
        listed = [(each.name, each.value, each.place) for each in find_examples(project)]
        listed += ((each.name, each.value, each.place) for each in find_compose(project).variables)
        listed += (
            (*pair, "the start command") for pair in script_variables(project) if "$" not in pair[1]
        )
        container = parse_dockerfile(project.text("Dockerfile"))
        listed += ((*pair, project.path("Dockerfile")) for pair in container.env.items())
        if is_placeholder_key(written := self.files.get(name, "")):
            listed.append((name, written, "the app's env file"))
        if default := self._default(name):
            listed.append((name, default.text, default.place))
        return {value: place for key, value, place in listed if key == name and value}

    def _written(self, name: str) -> str:
        """Return the value that a key gets from the app's start command or env files."""
        values = {**self.files, **dict(script_variables(self.index.project))}
        return next(filter(None, map(values.get, (name, *self._alternatives(name)))), "")

    def _default(self, name: str) -> TextValue | None:
        default = self.signing.defaults.get(name) or self.usages[name].default
        return default if default and _is_used_as_written(default.node) else None

    def _alternatives(self, name: str) -> tuple[str, ...]:
        others = self._of_libraries - {name} if name in self._of_libraries else ()
        return (*self.usages[name].alternatives, *sorted(others))

    def _place(self, name: str) -> str:
        usage = self.usages[name]
        if usage.reads or usage.rules:
            return usage.place
        return self.signing.secrets.get(name) or self.index.project.path("package.json")

    @cached_property
    def _of_libraries(self) -> set[str]:
        return {*library_secrets(self.index.project)}

    @cached_property
    def _protecting_data(self) -> set[str]:
        return variables_protecting_data(self.index)


def _is_used_as_written(text: Node) -> bool:
    """Whether a fallback is the key in production, unlike the argument of ``read('key')``."""
    call = text.passed_to
    if call and call.name not in _KEEP_TEXT and not (call.argument(0) or text).name.isupper():
        return False
    tests = (test for test, _ in text.conditions())
    return not any(_STAGE.search(test.text) for test in tests)
