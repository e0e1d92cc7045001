"""Seeded sequences of updates and rollbacks, while the workers of both releases change files."""

from __future__ import annotations

import os
import random
from collections.abc import Collection
from pathlib import Path

from msgspec.structs import replace
from twisted.internet.defer import Deferred

from tests.persistent_files.test_handover import HandoverCase, put

DIRECTORIES = ("", "up/", "up/thumbs/", "public/", "public/up/", "pages/", "pages/new/")
PAGES = ("pages/a.md", "pages/b.md", "pages/more/c.md")
STEPS = 7


class RandomHandoverCase(HandoverCase):
    """:ivar files: the last content of each file that the site has written and not deleted."""

    def build(self, *files: str) -> int:
        number = super().build(*files)
        put(self.path(number), *PAGES, text="committed")
        return number

    def change(self, release: Path, allowed: Collection[str], *, deletes: bool = True) -> set[str]:
        """Change some files as a worker would; return their paths."""
        touched = set()
        for _ in range(self.rng.randint(0, 3)):
            text = str(len(self.log))
            fresh = f"{self.rng.choice(DIRECTORIES)}{text}.json"
            present = sorted(path for path in allowed if (release / path).is_file())
            verbs = ("add", "write", "save", *(("rename", "delete") * deletes))
            verb = self.rng.choice(verbs) if present else "add"
            path = fresh if verb == "add" else self.rng.choice(present)
            self.log.append(f"{release.name[-2:]}: {verb} {path} ({fresh})")
            touched.add(path)
            if verb == "delete":
                (release / path).unlink()
                del self.files[path]
                self.gone.add(path)
                continue
            if verb == "rename":
                name = f"{path}.old"
                (release / path).rename(release / name)
                self.files[name] = self.files.pop(path)
                self.gone.add(path)
                continue
            put(release, f"{path}.new" if verb == "save" else path, text=text)
            if verb == "save":
                (release / f"{path}.new").replace(release / path)
            os.utime(release / path, (1000 + len(self.log),) * 2)
            self.files[path] = text
        return touched

    def switch_somehow(self, number: int, *, fails: bool) -> None:
        def side_by_side(old: Path, new: Path) -> None:
            untouched = {*self.files} - self.change(old, {*self.files})
            self.change(new, untouched, deletes=not fails)

        def in_turn(old: Path, new: Path) -> None:
            self.change(old, {*self.files})
            following = replace(self.app, release=new.name)
            self.successResultOf(
                Deferred.fromCoroutine(self.keeper.share_again("shop", following, self.app))
            )
            self.assert_all_in(new)
            self.change(new, {*self.files}, deletes=not fails)

        workers = self.rng.choice((side_by_side, in_turn))
        self.log.append(f"to {number}, {workers.__name__}, {fails=}, {self.app.shared}")
        self.switch(number, workers, fails=fails)
        self.log.append(self.notes)

    def assert_all_in(self, release: Path) -> None:
        found = {
            path: (release / path).is_file() and (release / path).read_text() for path in self.files
        }
        self.assertEqual(found, self.files, "\n".join(self.log))
        back = [path for path in self.gone - self.spared if os.path.lexists(release / path)]
        self.assertEqual(back, [], "\n".join(self.log))

    def play(self, seed: int) -> None:
        rng = self.rng = random.Random(seed)
        self.year = rng.choice((2020, 2200))
        self.files, self.gone = dict.fromkeys(PAGES, "committed"), set[str]()
        self.spared = set[str]()
        self.log: list[str] = []
        self.update()
        current, earlier = 1, []
        for _ in range(STEPS):
            self.change(self.current, {*self.files})
            declared = {*self.app.shared, rng.choice(("up", "public", "public/up", "pages"))}
            shared = rng.choice((sorted(declared), (), *[self.app.shared] * 5))
            if "pages" in {*self.app.shared} - {*shared}:  # the committed ones count again
                self.spared = {*PAGES}
            self.app, fails = replace(self.app, shared=tuple(shared)), rng.random() < 0.2
            if earlier and rng.random() < 0.25:
                number = rng.choice(earlier)
            else:
                shipped = [f"{top}logo.png" for top in DIRECTORIES if rng.random() < 0.25]
                self.log.append(f"ships {shipped}")
                number = self.build(*shipped)
            self.switch_somehow(number, fails=fails)
            self.assert_all_in(self.current)
            links = [path for path in self.current.rglob("*") if path.is_symlink()]
            self.assertEqual(links, [], "\n".join(self.log))
            if not fails:
                current, earlier = number, sorted({*earlier, current} - {number})
            elif number not in earlier:
                self.remove(number)


class RandomHandoverTests(RandomHandoverCase):
    seeds = range(20)


class LongRandomHandoverTests(RandomHandoverCase):
    seeds = range(20, 200)


for _case in (RandomHandoverTests, LongRandomHandoverTests):
    for _seed in _case.seeds:
        setattr(
            _case,
            f"test_files_reach_the_current_release_with_seed_{_seed}",
            lambda self, seed=_seed: self.play(seed),
        )
