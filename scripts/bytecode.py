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

PACKAGES = ("ood", "twisted", "OpenSSL", "attr", "cryptography", "hyperlink", "psutil")
KEPT = (
    *(
        "ood/api",
        "ood/cli",
        "twisted/application",
        "twisted/scripts",
        "twisted/python/usage.py",
    ),  # read
    *("ood/interfaces", "ood/raft", "ood/testing", "twisted/plugins"),  # for help() and plugins
)
PLACEHOLDER = "See the source."
"""Without any docstring, a dataclass would generate one."""
HEADER_BYTES = 16
"""The start of a .pyc file, which ties it to its source (PEP 552)."""

_CODE = (ast.Module, ast.FunctionDef, ast.AsyncFunctionDef)


def strip(source: Path, *, classes: bool) -> None:
    """Replace the bytecode of a module, if it has some.

    :param classes: whether they lose their docstrings, too.
    """
    cache = Path(cache_from_source(str(source)))
    if not cache.exists():
        return
    tree, before = ast.parse(source.read_bytes()), cache.read_bytes()
    for node in ast.walk(tree):
        is_stripped = isinstance(node, _CODE) or (classes and isinstance(node, ast.ClassDef))
        match vars(node)["body"] if is_stripped else []:
            case [ast.Expr(value=ast.Constant(value=str()) as docstring), *_]:
                docstring.value = PLACEHOLDER
    installed_path = marshal.loads(before[HEADER_BYTES:]).co_filename  # noqa: S302 - just compiled
    code = compile(tree, installed_path, "exec", dont_inherit=True)
    cache.write_bytes(before[:HEADER_BYTES] + marshal.dumps(code))


def main(lib: str) -> None:
    (top,) = Path(lib).glob("python*/site-packages")
    for source in (path for package in PACKAGES for path in (top / package).rglob("*.py")):
        if not any(source.is_relative_to(top / kept) for kept in KEPT):
            # The OpenAPI document describes its schemas with the docstrings of ood's classes.
            strip(source, classes=not source.is_relative_to(top / "ood"))


if __name__ == "__main__":
    main(*sys.argv[1:])
