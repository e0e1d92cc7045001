"""Reads a server's file with its references. No error quotes a value or a line."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterable, Mapping
from typing import Any

import yaml

from ood.cli.console.input import STDIN, read_text
from ood.errors import Fault, InvalidError, OodError
from ood.model.server_file import FROM_ENV, SECTIONS, VALUE, is_reference
from ood.text.jsontext import parse_json

VALUES_MAX = 200_000
"""Number of values once aliases are expanded: more than fit into a request."""
DEPTH_MAX = 20
"""Levels of nesting: twice those of any setting. An alias may contain itself."""
_TYPED = re.compile(r"true|false|-?(0|[1-9][0-9]{0,14})(\.[0-9]{1,9})?")
_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_TAGS = {f"tag:yaml.org,2002:{name}" for name in ("str", "seq", "map")}


class InvalidFileError(OodError):
    """The file has errors, which are the details."""

    code = InvalidError.code


class YamlFile:
    """A file's values, each as it was written: ``no``, ``010`` and ``1.10`` remain text.

    :param variables: the values for ``fromEnv``.
    :ivar directory: where its relative paths begin.
    :raises OodError: it is unreadable or malformed.
    """

    def __init__(self, path: str, variables: Mapping[str, str]) -> None:
        self._variables = variables
        self.name = "standard input" if path == STDIN else path
        self.directory = os.path.dirname(os.path.abspath(path))
        self._lines: dict[str, int] = {}
        self._faults: list[Fault] = []
        self._count = 0
        root = self._compose(read_text(path))
        if not isinstance(root, yaml.MappingNode):
            raise InvalidFileError(f"{self.name} has none of the sections {', '.join(SECTIONS)}")
        self.content = self._mapping(root, ())
        if self._faults:
            raise self.error(self._faults)

    def error(self, faults: Iterable[Fault]) -> InvalidFileError:
        """Return an error that gives the line of each fault."""
        found = []
        for fault in faults:
            key = re.sub(r"\[(\d+)\]", r".\1", fault.key)
            while key and key not in self._lines:
                key = key.rpartition(".")[0]
            name = re.split(r"[=: ]", fault.key)[0]  # a mistyped NAME=VALUE is all key
            problem = fault.problem if name == fault.key else "is not valid"
            found.append((self._lines.get(key, 0), str(Fault(name, problem, fault.allowed))))
        return InvalidFileError(f"{self.name} can't be applied").with_details(
            *(f"line {line}: {text}" if line else text for line, text in sorted(found))
        )

    def _compose(self, text: str) -> object:
        try:
            return yaml.compose(
                text, yaml.CBaseLoader if yaml.__with_libyaml__ else yaml.BaseLoader
            )
        except yaml.YAMLError as error:
            marks = (getattr(error, name, None) for name in ("context_mark", "problem_mark"))
            lines = " to ".join(dict.fromkeys(str(mark.line + 1) for mark in marks if mark))
            raise InvalidFileError(
                f"{self.name}{lines and f', line {lines}'}: is not one valid YAML document",
                "indent with spaces, and quote values that begin with * or { or contain a colon",
            ) from None

    def _fault(self, path: tuple[str, ...], problem: str, allowed: str = "") -> None:
        self._faults.append(Fault(".".join(path), problem, allowed))

    def _visit(self, node: yaml.Node, depth: int) -> None:
        self._count += 1
        if self._count > VALUES_MAX or depth > DEPTH_MAX:
            place = f"{self.name}, line {node.start_mark.line + 1}"
            raise InvalidFileError(f"{place}: is nested too deeply, or repeated too often")

    def _value(self, node: yaml.Node, path: tuple[str, ...]) -> Any:
        self._visit(node, len(path))
        self._lines.setdefault(".".join(path), node.start_mark.line + 1)
        if node.tag not in _TAGS:
            self._fault(path, "has a YAML tag; quote a value that begins with !")
            return None
        if isinstance(node, yaml.ScalarNode):
            return self._scalar(node, path)
        if isinstance(node, yaml.SequenceNode):
            return [self._value(item, (*path, str(index))) for index, item in enumerate(node.value)]
        is_braced = isinstance(node, yaml.MappingNode) and node.flow_style
        if is_braced and any(value.value == "" and not value.style for _, value in node.value):
            self._fault(path, "has a key without a value; quote text with braces or commas")
            return None
        value = self._mapping(node, path)
        return self._resolved(value, path) if is_reference(value) else value

    def _scalar(self, node: yaml.ScalarNode, path: tuple[str, ...]) -> Any:
        text = node.value
        if re.fullmatch(r"\$\{\w+\}|\$[A-Z][A-Z_]+", text):
            self._fault(path, "variables aren't expanded", f"{{{FROM_ENV}: NAME}}")
        if node.style:
            return text
        if not text:
            self._fault(path, "has no value", 'null for the default, or an empty "", [] or {}')
        if text in {"null", "Null", "NULL", "~"}:
            return None
        is_typed = _TYPED.fullmatch(text) and json.dumps(parse_json(text)) == text
        return parse_json(text) if is_typed else text

    def _mapping(self, node: yaml.Node, path: tuple[str, ...]) -> dict[str, Any]:
        values = {}
        for name, (key, value) in self._pairs(node, path, 0).items():
            if path or not name.startswith("x-"):  # a place for anchors, as in Compose
                self._lines.setdefault(".".join((*path, name)), key.start_mark.line + 1)
                values[name] = self._value(value, (*path, name))
        return values

    def _pairs(
        self, node: yaml.Node, path: tuple[str, ...], depth: int
    ) -> dict[str, tuple[yaml.Node, yaml.Node]]:
        """Return a mapping's keys and values by name, including those that ``<<`` merges."""
        self._visit(node, depth)
        if not isinstance(node, yaml.MappingNode):
            self._fault(path, "has << without an object")
            return {}
        own: dict[str, tuple[yaml.Node, yaml.Node]] = {}
        merged: dict[str, tuple[yaml.Node, yaml.Node]] = {}
        for key, value in node.value:
            if not isinstance(key, yaml.ScalarNode):
                self._fault(path, "has a key that isn't text")
            elif key.value == "<<":
                for source in value.value if isinstance(value, yaml.SequenceNode) else [value]:
                    merged = self._pairs(source, path, depth + 1) | merged
            else:
                if key.value in own:
                    self._fault((*path, key.value), "is given twice")
                own[key.value] = key, value
        return merged | own

    def _resolved(self, reference: dict[str, Any], path: tuple[str, ...]) -> dict[str, Any]:
        (kind, name), *others = reference.items()
        text = ""
        if others or not isinstance(name, str):
            self._fault(path, "is not a reference to one variable or file")
        elif kind != FROM_ENV:
            try:
                text = read_text(os.path.join(self.directory, os.path.expanduser(name)))
            except OodError as error:
                self._fault(path, error.message)
            text = text.removesuffix("\n").removesuffix("\r")
        elif _VARIABLE.fullmatch(name):
            text = self._variables.get(name, "")
        else:
            self._fault(path, f"{FROM_ENV} needs the name of a variable")
        if text.encode(errors="ignore").decode() != text:
            self._fault(path, f"{name} is not UTF-8")
        return {kind: name, VALUE: text} if text.strip() else {kind: name}
