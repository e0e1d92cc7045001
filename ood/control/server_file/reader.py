"""Validates the values of a file, and brings them into the form in which they are stored."""

from __future__ import annotations

import hashlib
import json
import secrets
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from ood.control.server_file.state import Values, flatten
from ood.errors import Fault, InvalidError
from ood.model.http import passwords
from ood.model.schema import APP_KEYS, SETTINGS_KEYS, Key, check_settable, parse_value
from ood.model.schema.key import unknown_key_fault
from ood.model.schema.plain_numbers import missing_units
from ood.model.secrecy.settings import without_secrets
from ood.model.server_file import FILE_ONLY, FROM_ENV, FROM_FILE, VALUE, is_reference
from ood.model.settings_history import as_json, head_of

VERIFIED_MAX = 4096
"""Number of passwords whose match is remembered, since scrypt takes 50 ms for each."""
DESTINATIONS = {
    "acmeDnsOptions": {"acmeDnsProvider", "acmeDnsOptions"},
    "forgeToken": {"forgeUrl", "source"},
}
"""For a setting with credentials, the settings that say where ood sends them."""
_verified: set[bytes] = set()


class SectionReader:
    """Reads the server's settings, or those of one app.

    :param prefix: the section's key path, with a final dot.
    :param present: the values that the server has.
    :param faults: collects the errors.
    :param unset: collects the names of empty references.
    :param is_typed: whether a person has written the values, unlike those of an undo.
    :ivar typed: the keys whose values that person has written in full.
    :ivar old_lines: returns a key's earlier values, among which a password's hash may be.
    :ivar referenced: the keys that have a reference, and so are secret whatever their value.
    :ivar unresolved: those whose reference is empty.
    """

    def __init__(
        self, prefix: str, present: Values, faults: list[Fault], unset: list[str], *, is_typed: bool
    ) -> None:
        self._prefix, self._present, self._faults, self._unset = prefix, present, faults, unset
        self._is_typed = is_typed
        self.typed: set[str] = set()
        self.old_lines: Callable[[str], list[Any]] = lambda _: []
        self.referenced: set[str] = set()
        self.unresolved: set[str] = set()
        self._unset_by_setting: dict[str, list[str]] = {}

    @contextmanager
    def collecting(self) -> Iterator[None]:
        """Record the block's errors, and go on after it."""
        try:
            yield
        except InvalidError as error:
            self._faults += (
                Fault(self._prefix + fault.key, fault.problem, fault.allowed)
                for fault in error.faults
            )

    def settings(self, table: Mapping[str, Key], given: Mapping[str, Any]) -> Values:
        wanted: Values = {}
        for key, value in given.items():
            with self.collecting():
                if key not in table:
                    raise InvalidError([_unknown(key, table)])
                check_settable({key: value})
                if table[key].kind.entries:
                    wanted |= self._entries(table, key, value)
                else:
                    parse = partial(parse_value, table, key)
                    wanted[key] = None if value is None else self.value(key, value, parse)
                    self._check_units(key, value, wanted[key])
        if self._is_typed:
            self.typed = wanted.keys() - self.referenced
        return wanted

    def _check_units(self, key: str, given: Any, parsed: Any) -> None:
        """Refuse a short duration without a unit, unless the server already has that value."""
        is_new = parsed != self._present.get(key)
        if self._is_typed and is_new and (faults := [*missing_units(key, given, is_typed=True)]):
            raise InvalidError(faults)

    def _entries(self, table: Mapping[str, Key], head: str, given: Any) -> Values:
        stored = [key for key in self._present if key.startswith(f"{head}.")]
        if given is None and head != "env":
            return dict.fromkeys(stored)
        if not isinstance(given, dict) or is_reference(given):
            raise InvalidError([Fault(head, "is not an object", "lines such as NAME: VALUE")])
        normalized = table[head].kind.entry_name
        spellings = {normalized(key.partition(".")[2]): key for key in stored}

        def parse(name: str, value: Any) -> Any:
            if head == "basicAuth" and (key := f"{head}.{name}") in self.referenced:
                value = _hashed(str(value), [self._present.get(key), *self.old_lines(key)])
            (parsed,) = flatten(table, {head: parse_value(table, head, {name: value})}).values()
            return parsed

        wanted: Values = {}
        for name, value in given.items():
            key = f"{head}.{name}"
            with suppress(ValueError):  # the parser reports it
                key = spellings.setdefault(normalized(name), key)
            with self.collecting():
                if key in wanted:
                    raise InvalidError([Fault(f"{head}.{name}", "is given twice")])
                wanted[key] = (
                    None if value is None else self.value(key, value, partial(parse, name))
                )
        return wanted

    def value(self, key: str, given: Any, parse: Callable[[Any], object]) -> Any:
        """Resolve a value's references, and parse it.

        :raises InvalidError: it is invalid; the message quotes nothing that may be secret.
        """
        present, unset_before = self._present.get(key), len(self._unset)
        value = self.resolved(key, given, present)
        try:
            parsed = as_json(_parse_as_typed_or_text(parse, value))
        except InvalidError as error:
            text = _as_text(value)
            shown = without_secrets(tuple(key.split(".", 1)), text, lambda _: None)
            is_open = key not in self.referenced and shown == text
            raise InvalidError(
                [
                    Fault(
                        max(key, fault.key, key=len),
                        fault.problem if is_open else "is not valid",
                        fault.allowed,
                    )
                    for fault in error.faults
                ]
            ) from None
        # Items of a list may have moved, and the server's own secrets must not go elsewhere.
        is_indivisible = isinstance(parsed, list) or key.partition(".")[0] not in APP_KEYS
        if (unset := self._unset[unset_before:]) and is_indivisible and parsed != present:
            raise InvalidError([Fault(key, f"can't change without {', '.join(unset)}")])
        return parsed

    def check_destinations(self, changes: Values) -> None:
        """Refuse to send stored credentials, which an empty reference has kept, to a new place."""
        faults = [
            Fault(key, f"can't change without {', '.join(names)}")
            for setting, names in self._unset_by_setting.items()
            for key in changes
            if head_of(key) in DESTINATIONS.get(setting, ())
        ]
        if faults:
            raise InvalidError(faults)

    def resolved(self, key: str, given: Any, present: Any) -> Any:
        """Replace references with their values; an empty one stands for the ``present`` value."""
        if is_reference(given):
            self.referenced.add(key)
            name = str(given.get(FROM_ENV) or given.get(FROM_FILE))
            if given.get(VALUE):
                return given[VALUE]
            if not present:
                raise InvalidError([Fault(key, f"{name} is unset or empty")])
            self._unset.append(name)
            self.unresolved.add(key)
            self._unset_by_setting.setdefault(head_of(key), []).append(name)
            return present
        if isinstance(given, dict):
            fields = present if isinstance(present, dict) else {}
            return {name: self.resolved(key, given[name], fields.get(name)) for name in given}
        if isinstance(given, list):
            items = dict(enumerate(present)) if isinstance(present, list) else {}
            return [self.resolved(key, item, items.get(index)) for index, item in enumerate(given)]
        return given


def _unknown(key: str, table: Mapping[str, Key]) -> Fault:
    head, _, entry = key.partition(".")
    if entry and head in table:
        return Fault(key, f"unknown key; write {entry} on a line below {head}")
    if head in {*APP_KEYS, *SETTINGS_KEYS}:
        return Fault(key, f"belongs below {'an app' if head in APP_KEYS else 'settings'}")
    names = {**table, **dict.fromkeys(FILE_ONLY, table["source"])} if table is APP_KEYS else table
    return Fault(key, unknown_key_fault(key, names, "").problem)


def _parse_as_typed_or_text(parse: Callable[[Any], object], value: Any) -> object:
    """Parse a value; ``22`` and ``true`` are text wherever a setting needs text."""
    try:
        return parse(value)
    except InvalidError as error:
        with suppress(InvalidError):
            return parse(_as_text(value))
        raise error


def _as_text(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _as_text(item) for key, item in value.items()}
    if isinstance(value, list):
        return [*map(_as_text, value)]
    return json.dumps(value) if isinstance(value, int | float) else value


def _hashed(password: str, known: list[str | None]) -> str:
    """Return the hash for a password: a known one if it matches. A hash stands for itself."""

    def pair(hashed: str) -> bytes:
        return hashlib.sha256(f"{hashed} {password}".encode()).digest()

    if passwords.is_hash(password):
        return password
    for stored in filter(None, known):
        if pair(stored) in _verified or passwords.verify(stored, password.encode()):
            break
    else:
        stored = passwords.make_hash(password.encode(), secrets.token_bytes(passwords.SALT_BYTES))
    if len(_verified) >= VERIFIED_MAX:
        _verified.clear()
    _verified.add(pair(stored))
    return stored
