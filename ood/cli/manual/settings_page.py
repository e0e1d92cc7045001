"""Generates the settings reference from the settings' declarations."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

import msgspec

from ood.cli.manual.commands_page import escape_markdown
from ood.model.document import App, Settings
from ood.model.http.rule_parsers import NETWORKS
from ood.model.schema import APP_KEYS, SETTINGS_KEYS, Key
from ood.model.schema.key import values_with_defaults
from ood.model.settings.key import Group, keys_where
from ood.model.values import kinds
from ood.model.values.units import format_duration_ms, format_size_bytes


def _listed(keys: Iterable[str]) -> str:
    return ", ".join(f"`{key}`" for key in keys)


HEAD = """\
# Settings

`ood config` changes the server's settings, or with `-a APP` an app's. If one value is invalid,
nothing is changed. `--unset KEY` restores the default, which this page gives in parentheses. You
can also [edit `config.json`](service.md#editing-the-configuration-by-hand), which has these keys.

| Value | Examples |
|---|---|
| duration | `10s`, `5 min`, `1.5h`, `1h 30m`, `2d`, `500ms`; a plain number is milliseconds |
| size | `300M`, `0.5G`, `64 KiB`; a plain number is bytes |
| rate | `10/s`, `100/m`, `1000/h`, `10r/s` |
| boolean | `true`, `on`, `yes`, `1`; `false`, `off`, `no`, `0` |
| signal | `SIGTERM`, `TERM` or `15` |
| host name | any case, with umlauts or as `xn--`; `*.` in front matches all subdomains |
| address | `192.0.2.1`, `10.0.0.0/8`, `10.0.0.0 255.0.0.0`, `10.0.0.5-10.0.0.20`, `10.1.*`, `all` |
"""

EXPLAINED_KINDS = {
    kinds.DURATION.allowed: "a duration",
    kinds.SIZE.allowed: f"a size from {format_size_bytes(kinds.SIZE_BYTES_MIN)}",
    kinds.BOOLEAN.allowed: "a boolean",
    NETWORKS.allowed: "addresses",
}
"""Short names for the kinds of values that the table above explains."""
OBVIOUS_KINDS = (kinds.DURATION.allowed, kinds.BOOLEAN.allowed)
"""Kinds that a default such as ``15m`` or ``true`` already shows."""

LIMITS = f"""
A duration below one second needs its unit, except as a number in the API or `config.json`.
Unless stated otherwise, numbers are whole, strings can have up to {kinds.TEXT_LENGTH_MAX}
characters, and lists and objects up to {kinds.LIST_LENGTH_MAX} entries. The maximum duration is
{format_duration_ms(kinds.DURATION_MS_MAX)}, and the maximum size is
{format_size_bytes(kinds.SIZE_BYTES_MAX)}.
"""

SETTINGS_HEAD = """
## Service settings
"""

CLUSTER_NOTE = f"""
In a cluster, all servers share these settings, except for
{_listed(keys_where(Settings, lambda key: key.per_machine))}.
"""

APP_HEAD = """
## App settings

```
ood config -a testapp --get                         show all
ood config -a testapp -s instances 4 -s user www    change several, all or none
ood config -a testapp -s env.NODE_ENV production    change one environment variable
ood config -a testapp --unset env.NODE_ENV          remove it
```

Separate the items of a list with commas, or write it as JSON. `args` and `nodeArgs` are split into
words as in a shell.
"""

PROJECT_KEYS = keys_where(App, lambda key: key.in_project and not key.internal)
RESTART_KEYS = keys_where(App, lambda key: key.needs_restart and not key.internal)
BUILD_KEYS = keys_where(App, lambda key: key.needs_build)
APP_NOTE = f"""
### When a change takes effect

Restart the app after changing its Node.js version, or
{_listed(RESTART_KEYS)}.
The next deployment applies {_listed(BUILD_KEYS)}.

### Settings in the repository

A project's [`ood.json`](projects.md) can contain only
{_listed(PROJECT_KEYS)}.
"""


def _default(value: object, entry: Key) -> str:
    if entry.default_doc:
        return entry.default_doc
    if value is None or value in ("", (), {}):
        return ""
    if entry.kind.unit == kinds.DURATION.unit and type(value) is int:  # not a bool
        return f"`{format_duration_ms(value)}`"
    if entry.kind is kinds.SIZE and isinstance(value, int):
        return f"`{format_size_bytes(value)}`"
    return f"`{msgspec.json.encode(value).decode()}`".replace('"', "")


def _words(text: str) -> set[str]:
    return set(re.findall(r"\w+", text))


def _entry(name: str, key: Key, default: str) -> str:
    """Return a setting's list item, with its allowed values unless the rest already shows them."""
    allowed = EXPLAINED_KINDS.get(key.kind.allowed, key.kind.allowed)
    allowed = allowed.removeprefix("a whole number from ")  # as LIMITS says
    is_shown = (
        key.kind.allowed == kinds.TEXT.allowed
        or (key.kind.allowed in OBVIOUS_KINDS and bool(default))
        or _words(allowed) <= _words(key.doc)
    )
    term = f"`{name}` ({default})" if default else f"`{name}`"
    values = "" if is_shown else f" Takes {escape_markdown(allowed)}."
    return f"- {term}: {escape_markdown(key.doc)}{values}"


def _sections(keys: Mapping[str, Key], kind: type[App | Settings]) -> Iterable[str]:
    """Yield the lines of one list for each subject."""
    defaults = values_with_defaults(kind(), keys)
    for group in Group:
        listed = {
            name: key for name, key in keys.items() if key.group is group and not key.internal
        }
        if listed:
            yield f"\n### {group.value}\n"
        for name, key in listed.items():
            yield _entry(name, key, _default(defaults[name], key))


def generate_page() -> str:
    """Return the manual's settings reference as Markdown."""
    lines = [
        (HEAD + LIMITS + APP_HEAD).rstrip(),
        *_sections(APP_KEYS, App),
        (APP_NOTE + SETTINGS_HEAD + CLUSTER_NOTE).rstrip(),
        *_sections(SETTINGS_KEYS, Settings),
    ]
    return "\n".join(lines) + "\n"
