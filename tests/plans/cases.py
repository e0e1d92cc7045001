"""Reads and runs the cases; the package's docstring describes their format."""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from ood.errors import OodError
from ood.model.plan import KINDS, Plan, PlanEntry, Suggestion
from tests.integration.databases.orms import ORMS
from tests.plans.deployments import Deployments
from tests.support.sources import write_sources

ROOT = Path(__file__).parent
APPS = ROOT.parent / "apps"
SUGGESTIONS = "suggestions"


def cases_in(path: Path) -> list[str]:
    """Return the comment at the top of a file, and then its cases."""
    return re.split(r"^(?=== )", path.read_text(), flags=re.MULTILINE)


def with_results(case: str) -> str:
    """Run a case; return it with the actual results in place of the expected ones."""
    head, *parts = re.split(r"^-- (\S+|\w+: .+) --$\n?", case, flags=re.MULTILINE)
    sections = list(zip(parts[::2], parts[1::2], strict=True))
    assert sections[-1][0].partition(":")[0] in {"plan", "deploy"}, f"{head} expects nothing"
    with TemporaryDirectory(prefix="ood-plan-") as home:
        app = Deployments(Path(home))
        done = (f"-- {title} --\n{_run(app, title, body)}" for title, body in sections)
        return head + "".join(done).replace(home, "HOME")


def _run(app: Deployments, title: str, body: str) -> str:
    """Carry out a section; return the body that it should have."""
    match title.split(": ", 1):
        case ["plan" | "deploy" as verb, *kinds]:
            try:
                plan = app.plan() if verb == "plan" else app.deploy().plan
                lines = list(_table(plan, "".join(kinds).split() or (*KINDS, SUGGESTIONS)))
            except OodError as error:
                lines = [f"{error.code}: {error.message}", f"  {error.hint}"]
            return "".join(f"{line.rstrip()}\n" for line in lines or ["(nothing)"] if line.strip())
        case ["settings"]:
            app.settings = json.loads(body)
        case ["prebuilt"]:
            app.prebuilt = True
        case ["answers"]:
            app.answers = json.loads(body)
        case ["databases"]:
            for engine, rows in json.loads(body).items():
                app.set_database(engine, rows)
        case ["built", path]:
            app.built[path] = body
        case ["remove", path]:
            (app.sources / path).unlink()
        case ["copy", directory]:
            packages = shutil.ignore_patterns("node_modules")
            shutil.copytree(APPS / directory, app.sources, ignore=packages, dirs_exist_ok=True)
        case ["orm", name]:
            write_sources(app.sources, ORMS[name])
        case [path]:
            write_sources(app.sources, {path: body})
        case _:
            raise ValueError(f"unknown section: {title}")
    return body


def _table(plan: Plan, kinds: Sequence[str]) -> Iterator[str]:
    assert {*kinds} <= {*KINDS, SUGGESTIONS}, f"unknown kind in {kinds}"
    rows = [_row(entry) for entry in plan.entries if entry.kind in kinds]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    yield from ("  ".join(map(str.ljust, row, widths)) for row in rows)
    for finding in plan.findings if SUGGESTIONS in kinds else ():
        suggestion = Suggestion.of(finding)
        label = "step" if finding.is_step else "warning" if finding.warning else "suggestion"
        yield f"{label}: {suggestion.text}"
        if suggestion.evidence:
            yield f"  from {suggestion.evidence}"
        if suggestion.command:
            yield f"  $ {suggestion.command}"


def _row(entry: PlanEntry) -> tuple[str, ...]:
    value = f"{entry.value} (pending)".lstrip() if entry.pending else entry.value
    return entry.key, value, f"{entry.basis}: {entry.evidence}", f"[{entry.setting}]"
