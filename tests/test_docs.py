"""The documentation matches the code."""

from __future__ import annotations

import configparser
import re
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

ROOT = Path(__file__).parent.parent
PAGES = (ROOT / "README.md", *sorted((ROOT / "docs").glob("*.md")))
_LINK = re.compile(r"\]\(([^)#:]+)(?:#[^)]*)?\)")
_PACKAGE = re.compile(r"[A-Za-z0-9.-]+")
_TEST = re.compile(r"`(tests/[a-z0-9_/]+\.py):(test_\w+)`")
_MODULE = re.compile(r"`(ood/[a-z0-9_/]+(?:\.py|/))`")


class DocumentationTests(SynchronousTestCase):
    def test_links(self) -> None:
        """Every relative link points to an existing file."""
        for page in PAGES:
            for target in _LINK.findall(page.read_text()):
                self.assertTrue((page.parent / target).exists(), f"{page.name}: {target}")

    def test_package(self) -> None:
        """No page says ``pip install ood``: that PyPI package is a different project."""
        for page in (*PAGES, *ROOT.glob("*/**/README.md")):
            if not {".venv", ".venv-test", "node_modules"} & {*page.relative_to(ROOT).parts}:
                self.assertNotRegex(page.read_text(), r"pip install[^`\n]* ['\"]?ood\b", str(page))

    def test_every_page_is_listed(self) -> None:
        """The README links to every page."""
        readme = PAGES[0].read_text()
        for page in PAGES[1:]:
            self.assertIn(f"(docs/{page.name})", readme)

    def test_modules(self) -> None:
        """Source files that a page names exist."""
        for page in PAGES:
            for name in _MODULE.findall(page.read_text()):
                self.assertTrue((ROOT / name).exists(), f"{page.name}: {name}")

    def test_security(self) -> None:
        """Every row of the security table names tests that exist."""
        page = (ROOT / "docs" / "security.md").read_text()
        rows = [line for line in page.splitlines() if line.startswith("|")][2:]
        self.assertTrue(rows)
        for row in rows:
            found = _TEST.findall(row)
            self.assertTrue(found, row)
            for file, test in found:
                self.assertIn(f" def {test}(self", (ROOT / file).read_text(), row)

    def test_dependencies(self) -> None:
        """Every dependency in setup.cfg is justified in docs/dependencies.md."""
        setup = configparser.ConfigParser()
        setup.read(ROOT / "setup.cfg")
        told = (ROOT / "docs" / "dependencies.md").read_text()
        lists = [setup["options"]["install_requires"], *setup["options.extras_require"].values()]
        for line in "\n".join(lists).split():
            match = _PACKAGE.match(line)
            assert match is not None
            self.assertRegex(told, rf"(?m)^\|[^|]*\b{re.escape(match[0])}\b", line)

    def test_backup(self) -> None:
        """The documented backup commands fail on a tar error, but not on a changed file."""
        page = (ROOT / "docs" / "service.md").read_text()
        commands = page.split("## Backups")[1].split("```")[1].removeprefix("sh")
        for of_tar, expected in ((0, 0), (1, 0), (2, 1)):
            script = f"sudo() {{ return {of_tar}; }}\n{commands}"
            done = subprocess.run(["sh", "-ec", script], check=False)
            self.assertEqual(done.returncode, expected, f"tar ends with status {of_tar}")

    def test_layers(self) -> None:
        """The architecture page shows the layers that import-linter enforces."""
        setup = configparser.ConfigParser()
        setup.read(ROOT / "setup.cfg")
        contract = setup["importlinter:contract:layers"]["layers"].strip().splitlines()
        layers = [[one.strip() for one in line.split("|")] for line in contract]
        page = (ROOT / "docs" / "architecture.md").read_text()
        shown = page.split("## Who may import whom")[1].split("```")[1].strip().splitlines()
        self.assertEqual([[f"ood.{one}" for one in line.split()] for line in shown], layers)
