"""Remove docstrings from the bytecode of the service's modules, which saves 2 MiB of its memory.

python scripts/bytecode.py LIB

Run it with the Python that has compiled the virtual environment's directory LIB. Python's own -OO
would also remove assertions, and the docstrings that are a command's help.
"""

from __future__ import annotations

import ast
import marshal
import sys
from importlib.util import cache_from_source
from pathlib import Path

PACKAGES = ("ood", "twisted", "OpenSSL", "attr", "cryptography", "hyperlink", "psutil", "zope")
KEPT = """ood/api ood/cli ood/raft ood/testing
    twisted/application twisted/plugins twisted/python/usage.py twisted/scripts"""
"""Their docstrings are shown as help, or belong to public libraries."""
PLACEHOLDER = "See the source."
"""Without any docstring, a dataclass would generate one."""
HEADER_BYTES = 16
"""The start of a .pyc file, which ties it to its source (PEP 552)."""


def stripped_body(node: ast.AST) -> list[ast.stmt]:
    """Return a node's body if its docstring is to go.

    A class with fields keeps it, because the OpenAPI document describes its schemas with those.
    """
    if isinstance(node, ast.ClassDef):
        return [] if any(isinstance(each, ast.AnnAssign) for each in node.body) else node.body
    if isinstance(node, ast.Module | ast.FunctionDef | ast.AsyncFunctionDef):
        return node.body
    return []


def strip(source: Path) -> None:
    """Replace the bytecode of a module, if it has some."""
    cache = Path(cache_from_source(str(source)))
    if not cache.exists():
        return
    tree, before = ast.parse(source.read_bytes()), cache.read_bytes()
    for node in ast.walk(tree):
        match stripped_body(node):
            case [ast.Expr(value=ast.Constant(value=str()) as docstring), *_]:
                docstring.value = PLACEHOLDER
    installed_path = marshal.loads(before[HEADER_BYTES:]).co_filename  # noqa: S302 - just compiled
    code = compile(tree, installed_path, "exec", dont_inherit=True)
    cache.write_bytes(before[:HEADER_BYTES] + marshal.dumps(code))


def main(lib: str) -> None:
    (top,) = Path(lib).glob("python*/site-packages")
    for source in (path for package in PACKAGES for path in (top / package).rglob("*.py")):
        if not any(source.is_relative_to(top / kept) for kept in KEPT.split()):
            strip(source)


if __name__ == "__main__":
    main(*sys.argv[1:])
