"""Replaces the secrets that ood has made for an app.

No step needs the previous secret, and each is complete or undone when it fails, so that repeating
the command is the cure for any failure.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from shlex import join, quote

from ood.control.controller import Controller
from ood.control.settings.generated_secrets import generated_variables
from ood.databases.service import Databases
from ood.errors import Fault, InvalidError, OodError, Remedy
from ood.events.consent import require_consent
from ood.interfaces import IStore
from ood.model.apps.variables import ACTIONS_KEY
from ood.model.deployment.side_effects import Loss
from ood.model.document import Document
from ood.model.logins import Login
from ood.model.secret_values import new_secret_value, with_own_variables
from ood.model.security.incidents import RotationResult
from ood.snapshots.app_secrets import AppSecrets
from ood.snapshots.inventory import has_login


def _with_variables(document: Document, name: str, values: Mapping[str, str]) -> Document:
    return document.with_app(name, with_own_variables(document.app(name), values))


@dataclass
class _Progress:
    """The results of a secret rotation so far.

    :ivar stale: the apps whose workers have a secret that was replaced.
    :ivar replaced: the logins whose passwords no longer work, each with its app.
    """

    rotated: list[str] = field(default_factory=list)
    failed: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    stale: list[str] = field(default_factory=list)
    replaced: list[tuple[str, Login]] = field(default_factory=list)

    @contextmanager
    def step(self, failure: str) -> Iterator[None]:
        """Record a block's failure, and go on: the other secrets are as urgent."""
        try:
            yield
        except OodError as error:
            self.failed.append(f"{failure}: {error}")
        except OSError as error:
            self.failed.append(f"{failure}: {error.strerror}")


class SecretRotation:
    """Replaces an app's webhook secret, database passwords and generated variables.

    It then restarts the running apps that used the old values.

    :param files: stores webhook secrets, previous values and the mark of an unfinished rotation.
    :param variables: returns each program's variables, with those in its ``.env`` files.
    :param push_rotated: tells other machines of a webhook's new secret.
    """

    def __init__(
        self,
        store: IStore,
        controller: Controller,
        databases: Databases,
        files: AppSecrets,
        variables: Callable[[], Awaitable[Mapping[str, Mapping[str, str]]]],
        *,
        push_rotated: Callable[[str], Awaitable[None]],
    ) -> None:
        self._push_rotated = push_rotated
        self._store = store
        self._controller = controller
        self._databases = databases
        self._files = files
        self._variables = variables

    async def rotate(self, name: str, keep: Collection[str]) -> RotationResult:
        """Rotate the secrets of an app and its components, and restart those that run.

        :param keep: variables to leave as they are.
        :raises OodError: nothing was changed.
        """
        document, progress = self._store.document, _Progress()
        names = (name, *document.components(name))
        generated = {app: generated_variables(document.app(app)) for app in names}
        known = sorted({variable for variables in generated.values() for variable in variables})
        for variable in (variable for variable in keep if variable not in known):
            problem = f"{variable} is not an environment variable that ood generated for {name}"
            raise InvalidError([Fault("keep", problem, ", ".join(known))])
        async with self._controller.locks.locked(*names):
            rotated = {app: [each for each in generated[app] if each not in keep] for app in names}
            await self._check_data_keys(name, rotated, keep)
            self._files.begin_rotation(name)
            for app in names:
                await self._rotate(app, rotated[app], progress)
            for app in dict.fromkeys(progress.stale):
                await self._restart(app, progress)
            self._files.end_rotation(name)
            with progress.step("can't check whether other apps use the passwords"):
                variables_by_app = await self._variables()
                progress.notes += self._locked_out(progress.replaced, variables_by_app)
                progress.notes += self._borrowed(names, variables_by_app)
        return RotationResult(
            renewed=tuple(progress.rotated),
            failed=tuple(progress.failed),
            notes=tuple(progress.notes),
        )

    async def _data_keys(self, name: str) -> set[str]:
        facts = await self._controller.deps.analyzer.of(name, self._store.document.app(name))
        return {*facts.variables.protecting_data}

    async def _check_data_keys(
        self, name: str, rotated: Mapping[str, Collection[str]], keep: Collection[str]
    ) -> None:
        """Ask for consent before replacing keys with which the apps' code encrypts data."""
        losses, kept = [], {*keep}
        for app, variables in rotated.items():
            if variables and (keys := (await self._data_keys(app)).intersection(variables)):
                text = (
                    f"it can't read the data that it has protected with {', '.join(sorted(keys))}"
                )
                losses.append(Loss(app, "keys", text))
                kept |= keys
        options = (word for variable in sorted(kept) for word in ("--keep", variable))
        others = Remedy(
            "to rotate the other secrets", join(("ood", "rotate-secrets", name, *options))
        )
        require_consent(losses, instead=[others])

    async def _rotate(self, name: str, variables: Collection[str], progress: _Progress) -> None:
        with progress.step(f"can't rotate the webhook secret of {name}"):
            self._files.rotate_webhook_secret(name)
            await self._push_rotated(name)
            if self._store.document.app(name).has_webhook:
                progress.rotated.append(f"{name}: webhook secret")
                progress.notes.append(
                    "Pushes are refused until the repository's webhook has the new secret. To "
                    f"show it: ood deploy {quote(name)} --on-push"
                )
        for login in self._databases.of(name):
            await self._rotate_password(name, login, progress)
        for remote in self._databases.remote(name):
            progress.failed.append(
                f"the database of {name} is on {remote.machine}: repeat the command there"
            )
        if variables:
            with progress.step(f"can't rotate the environment variables of {name}"):
                await self._rotate_variables(name, variables, progress)

    async def _rotate_variables(
        self, name: str, variables: Collection[str], progress: _Progress
    ) -> None:
        app = self._store.document.app(name)
        previous = {variable: app.env[variable] for variable in variables}
        file = self._files.keep_previous(name, previous)
        # A backup can't be read without the keys that have encrypted its data or its build.
        needed = await self._data_keys(name)
        self._files.retire(previous[each] for each in previous.keys() - needed - {ACTIONS_KEY})
        values = {variable: new_secret_value(variable) for variable in variables}
        await self._store.update(lambda document: _with_variables(document, name, values))
        progress.stale.append(name)
        progress.rotated += (f"{name}: {variable}" for variable in variables)
        progress.notes.append(
            f"If {name} has encrypted data with one of these variables, its previous value is in "
            f"{file}."
        )
        if ACTIONS_KEY in variables:
            progress.notes.append(
                f"Next.js reads {ACTIONS_KEY} at build time, so forms may fail until you run: "
                f"ood deploy {quote(name)}"
            )

    async def _rotate_password(self, name: str, login: Login, progress: _Progress) -> None:
        with progress.step(f"can't rotate the {login.engine} password of {name}"):
            title = self._databases.engine(login.engine).title
            if login.external:
                if all(login.password != made.password for _, made in self._made()):
                    progress.notes.append(
                        f"ood doesn't manage the {title} password of {name} on {login.host}; "
                        "change it yourself."
                    )
                return
            others = self._databases.sharing(name, login)
            progress.stale += (name, *others)
            password = await self._databases.rotate_password(name, login.engine)
            progress.rotated.append(f"{name}: {title} password")
            progress.replaced.append((name, login))
            with progress.step(
                f"environment variables still contain the previous {title} password"
            ):
                await self._store.update(
                    lambda document: _with_password(document, login.password, password)
                )

    def _made(self) -> Iterator[tuple[str, Login]]:
        """Yield the logins whose passwords ood has made, each with its app."""
        for app in self._store.document.apps:
            yield from ((app, login) for login in self._databases.of(app) if not login.external)

    def _locked_out(
        self, replaced: Iterable[tuple[str, Login]], variables: Mapping[str, Mapping[str, str]]
    ) -> Iterator[str]:
        """Name the apps that still have a previous password: ood doesn't edit their files."""
        for owner, login in replaced:
            title = self._databases.engine(login.engine).title
            for app in (app for app, env in variables.items() if has_login(env, login)):
                yield (
                    f"{app} still has the previous {title} password in its .env, which no longer "
                    f"works. To show the new password: ood run {quote(owner)} -- env"
                )

    def _borrowed(
        self, names: Collection[str], variables: Mapping[str, Mapping[str, str]]
    ) -> Iterator[str]:
        """Name the other apps' passwords that ``names`` have, and so an intruder too."""
        for name in names:
            stored = {login.password for login in self._databases.of(name)}
            for owner, login in self._made():
                if owner not in names and (
                    login.password in stored or has_login(variables.get(name, {}), login)
                ):
                    title = self._databases.engine(login.engine).title
                    yield (
                        f"{name} also has the {title} password of {owner}, which is unchanged. To "
                        f"rotate it: ood rotate-secrets {quote(owner)}"
                    )

    async def _restart(self, name: str, progress: _Progress) -> None:
        app = self._store.document.apps.get(name)
        if app is not None and app.running and app.has_workers:
            with progress.step(f"{name} still runs with the previous secrets"):
                await self._controller.machines.restart(name)


def _with_password(document: Document, previous: str, password: str) -> Document:
    """Replace a database's password where a user has copied it into a variable."""
    for name, app in document.apps.items():
        found = {key: value for key, value in app.env.items() if previous in value}
        if found:
            values = {key: value.replace(previous, password) for key, value in found.items()}
            document = _with_variables(document, name, values)
    return document
