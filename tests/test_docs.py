"""The documentation matches the code."""

from __future__ import annotations

import configparser
import os
import re
from collections.abc import Iterator
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests.support.command_syntax import command_fault
from tests.support.pages import (
    MANUAL,
    PAGES,
    ROOT,
    anchors,
    code_spans,
    ood_commands,
    prose,
    shell_lines,
)

SOURCES = ("ood", "tests", "scripts", "benchmarks", "examples", "docs", "requirements", "twisted")
_LINK = re.compile(r"\]\(([^)#:]*)(?:#([^)]*))?\)")
_PACKAGE = re.compile(r"[A-Za-z0-9.-]+")
_TEST = re.compile(r"`(tests/[a-z0-9_/]+\.py):(test_\w+)`")
_PATH = re.compile(rf"(?<![\w./:=-])(?:{'|'.join(SOURCES)})/[\w./*-]*")
_RELATIVE_PATH = re.compile(r"\w[\w/.-]*(?:\.py|\.cjs|/)")
_DOTTED_NAME = re.compile(r"(?<![\w./-])(?:ood|tests)(?:\.\w+)+")
_VARIABLE = re.compile(r"\bOOD_[A-Z_]+")
PROCESS_TITLES = (["edge"], ["helper"])
NOT_PYTHON = {"ood.json", "ood.pem", "ood.flight", "ood.example.com"}


def source_files() -> Iterator[Path]:
    for top in SOURCES:
        for directory, children, names in os.walk(ROOT / top):
            children[:] = {*children} - {"node_modules", "__pycache__"}
            yield from (Path(directory, name) for name in names)


def quoted_code(page: Path) -> str:
    return "\n".join((*code_spans(page), *shell_lines(page)))


def unresolved_paths(page: Path) -> Iterator[str]:
    """Yield the paths that are in no directory that the page has named before."""
    directories = {ROOT, page.parent}
    for path in filter(_RELATIVE_PATH.fullmatch, code_spans(page)):
        found = [directory / path for directory in directories if (directory / path).exists()]
        directories |= {place if place.is_dir() else place.parent for place in found}
        if not found:
            yield path


def is_defined(dotted_name: str) -> bool:
    """Whether it names a package, a module, or something in a module, without importing it."""
    path, names = ROOT, dotted_name.split(".")
    while names and (path / names[0]).is_dir():
        path /= names.pop(0)
    if not names:
        return True
    module = path / f"{names.pop(0)}.py"
    return module.exists() and all(re.search(rf"\b{name}\b", module.read_text()) for name in names)


class ReferenceTests(SynchronousTestCase):
    """Whatever a page names exists."""

    def test_links_lead_to_files_and_headings(self) -> None:
        broken = []
        for page in PAGES:
            for file, anchor in _LINK.findall(prose(page)):
                target = page.parent / (file or page.name)
                if not target.exists() or (anchor and anchor not in anchors(target)):
                    broken.append(f"{page.name}: {file}#{anchor}")
        self.assertEqual(broken, [])

    def test_paths_in_the_pages_exist(self) -> None:
        missing = [
            f"{page.name}: {path}"
            for page in PAGES
            for path in _PATH.findall(quoted_code(page))
            if not any(ROOT.glob(path))
        ]
        self.assertEqual(missing, [])

    def test_source_files_are_where_the_page_suggests(self) -> None:
        """Only the architecture's directories are checked: others may be in ood's home."""
        missing = [
            f"{page.name}: {path}"
            for page in PAGES
            for path in unresolved_paths(page)
            if page.name == "architecture.md" or not path.endswith("/")
        ]
        self.assertEqual(missing, [])

    def test_python_names_exist(self) -> None:
        missing = [
            f"{page.name}: {name}"
            for page in PAGES
            for name in _DOTTED_NAME.findall(quoted_code(page))
            if name not in NOT_PYTHON and not is_defined(name)
        ]
        self.assertEqual(missing, [])

    def test_environment_variables_are_used_by_the_code(self) -> None:
        code = (file for file in source_files() if file.suffix in {"", ".py", ".sh", ".cjs"})
        text = "".join(file.read_text(errors="replace") for file in (*code, ROOT / "setup.py"))
        used = {*_VARIABLE.findall(text)}
        prefixes = tuple(re.findall(r"(OOD_[A-Z_]+)\{", text))
        unused = [
            f"{page.name}: {name}"
            for page in PAGES
            for name in _VARIABLE.findall(quoted_code(page))
            if name not in used and not name.startswith(prefixes)
        ]
        self.assertEqual(unused, [])

    def test_commands_options_and_settings_exist(self) -> None:
        refused = [
            f"{page.name}: {arguments}: {fault}"
            for page in PAGES
            for arguments in ood_commands(page)
            if arguments not in PROCESS_TITLES and (fault := command_fault(arguments))
        ]
        self.assertEqual(refused, [])


class DocumentationTests(SynchronousTestCase):
    def test_no_page_says_pip_install_ood(self) -> None:
        """No page says ``pip install ood``: that PyPI package is a different project."""
        for page in PAGES:
            self.assertNotRegex(page.read_text(), r"pip install[^`&\n]* ['\"]?ood\b", str(page))

    def test_index_and_website_list_every_page(self) -> None:
        index = ROOT / "docs/README.md"
        for page in {*MANUAL} - {index}:
            self.assertIn(f"({page.relative_to(index.parent)})", index.read_text())
            self.assertIn(
                f"- {page.relative_to(index.parent)}\n", (ROOT / "mkdocs.yml").read_text()
            )

    def test_security_table_names_tests_that_exist(self) -> None:
        page = (ROOT / "docs/internals/security-tests.md").read_text()
        section = page.split("## Guarantees")[1].split("\n## ")[0]
        rows = re.findall(r"(?m)^\| (?!Guarantee ).*", section)
        self.assertTrue(rows)
        for row in rows:
            found = _TEST.findall(row)
            self.assertTrue(found, row)
            for file, test in found:
                self.assertIn(f" def {test}(self", (ROOT / file).read_text(), row)

    def test_every_dependency_is_justified(self) -> None:
        setup = configparser.ConfigParser()
        setup.read(ROOT / "setup.cfg")
        told = (ROOT / "docs/internals/dependencies.md").read_text()
        lists = [setup["options"]["install_requires"], *setup["options.extras_require"].values()]
        for line in filter(None, "\n".join(lists).splitlines()):
            match = _PACKAGE.match(line)
            assert match is not None
            self.assertRegex(told, rf"(?m)^\|[^|]*\b{re.escape(match[0])}\b", line)

    def test_architecture_page_shows_the_enforced_layers(self) -> None:
        """The architecture page shows the layers that import-linter enforces."""
        setup = configparser.ConfigParser()
        setup.read(ROOT / "setup.cfg")
        contract = setup["importlinter:contract:layers"]["layers"].strip().splitlines()
        layers = [[one.strip() for one in line.split("|")] for line in contract]
        page = (ROOT / "docs/internals/architecture.md").read_text()
        shown = page.split("## Who may import whom")[1].split("```")[1].strip().splitlines()
        self.assertEqual([[f"ood.{one}" for one in line.split()] for line in shown], layers)
