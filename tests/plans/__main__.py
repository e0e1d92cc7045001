"""Rewrites the expectations in the given files and directories, or in all."""

import sys
from pathlib import Path

from tests.plans.cases import ROOT, cases_in, with_results

for given in map(Path, sys.argv[1:] or [ROOT]):
    for path in sorted(given.rglob("*.txt")) if given.is_dir() else [given]:
        comment, *cases = cases_in(path)
        text = comment + "\n".join(map(with_results, cases))
        if text != path.read_text():
            path.write_text(text)
            print(f"rewrote {path}")
