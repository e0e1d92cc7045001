"""Finds code that creates tables only in some environments, usually only in development."""

from __future__ import annotations

import re

CREATES = re.compile(
    r"(?i)migrat|\.sync\(|synchronize|\bcreate\s*table|\.sql\b"
    r"|\.(?:update|create)Schema\(\s*[){]|\bschema\.(?:update|create)\("
)
"""Code that may create tables."""

_MODE = (
    r"(?:NODE_ENV|['\"](?:dev|development|production|test)['\"]|\b(?i:is_?(?:dev|prod)(?:elopment"
    r"|uction)?)\b|\benv\.\w{0,40}(?:SYNC|MIGRAT|INIT)\w{0,40})"
)
_INNER = r"\{[^{}]{0,2000}\}"
_BODY = rf"(?:\{{(?:[^{{}}]|\{{(?:[^{{}}]|{_INNER}){{0,2000}}\}}){{0,4000}}\}}|[^;{{\n]{{1,200}}.*)"
_GUARDED = re.compile(
    rf"\bif\s*\((?P<test>(?=[^{{;\n]{{0,100}}?{_MODE})(?:[^()\n]|\([^()\n]{{0,100}}\)){{1,200}})\)"
    rf"\s*(?P<then>{_BODY})(?:\s*else\s*{_BODY})?"
    rf"|\bsynchronize\s*:[^,\n]{{0,100}}?{_MODE}"
)
_IN_PRODUCTION = re.compile(
    r"""[\w.]+\s*(?:===?\s*['"]production|!==?\s*['"](?!prod)\w+)['"]"""
    r"|(?i:is_?prod\w*|!is_?dev\w*)|!process\.env\.\w+"
)
"""Conditions that hold with the variables that ood sets."""


def unguarded(code: str) -> str:
    """Return code without the parts that depend on the environment, and may not run."""
    return _GUARDED.sub(_in_production, code)


def _in_production(guard: re.Match[str]) -> str:
    return guard["then"] if _IN_PRODUCTION.fullmatch(guard["test"] or "") else ""


def guarded_line(code: str) -> int:
    """Return the line of the first condition under which code creates tables; 0 without one."""
    for guard in _GUARDED.finditer(code):
        if CREATES.search(guard[0]):
            return code.count("\n", 0, guard.start()) + 1
    return 0
