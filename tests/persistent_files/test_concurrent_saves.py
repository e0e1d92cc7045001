"""An app saves its data file, by renaming a new one over it, while ood moves that file."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import count
from unittest import mock

from msgspec.structs import replace

from ood.system import usertree
from tests.persistent_files.test_handover import HandoverCase, put


@contextmanager
def before_renames(numbers: range, action: Callable[[], None]) -> Iterator[None]:
    calls = count()

    def wrapped(rename):
        def run(*arguments, **options):
            if next(calls) in numbers:
                action()
            return rename(*arguments, **options)

        return run

    with (
        mock.patch.object(os, "rename", wrapped(os.rename)),
        mock.patch.object(usertree._libc, "renameat2", wrapped(usertree._libc.renameat2)),
    ):
        yield


class ConcurrentSaveTests(HandoverCase):
    def save(self) -> None:
        self.saved += "x"
        (self.current / "db.json~").write_text(self.saved)
        os.replace(self.current / "db.json~", self.current / "db.json")

    async def assert_last_save_is_kept(self, saves: int) -> None:
        self.patch(os, "fsync", lambda _: None)
        self.saved = "x"
        put(self.update(), "db.json", text=self.saved)
        self.update()
        for moment in count():
            before, new = self.saved, self.path(self.build())
            with before_renames(range(moment, moment + saves), self.save):
                async with self.keeper.attached("shop", self.app, self.app, new.name, ""):
                    pass
                await self.keeper.gather("shop", self.app)
            following = replace(self.app, release=new.name)
            await self.keeper.share_again("shop", following, self.app)
            self.assertEqual((new / "db.json").read_text(), self.saved, moment)
            await self.keeper.gather("shop", following, self.app)
            self.app = following
            if self.saved == before:
                break
        self.assertGreater(moment, 5)

    async def test_next_worker_reads_a_save_from_any_moment(self) -> None:
        await self.assert_last_save_is_kept(1)
        self.assert_set_aside({})

    async def test_next_worker_reads_the_second_of_two_saves(self) -> None:
        await self.assert_last_save_is_kept(2)
