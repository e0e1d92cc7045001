"""Copying releases between machines as archives: the copy is exact or absent."""

from __future__ import annotations

import os
import shutil
import tempfile
from pathlib import Path

from twisted.internet import reactor
from twisted.internet.threads import deferToThread
from twisted.trial.unittest import SkipTest, TestCase

from ood.common.clock import MonotonicClock
from ood.deploy.releases.archives import ReleaseArchives
from ood.deploy.releases.tarball import platform, sha256_of
from ood.errors import ReleaseError
from ood.model.deployment.release import Release
from ood.model.document import App
from ood.persistent_files.service import rescue_written_files
from ood.system.accounts import find_account
from ood.system.readonly import recorded_programs
from ood.system.usertree import change_owner
from tests.deploy.test_releases import OTHER_USER, run

NAME = "20260102-030405-0001"
MOMENT_NS = 1_700_000_000_123_456_789


class CopiesTests(TestCase):
    """Two app directories stand in for two machines."""

    def setUp(self) -> None:
        self.here, self.there = self.machine(), self.machine()
        user = OTHER_USER if os.geteuid() == 0 else None
        self.app = App(user=user, port=3001)
        self.record = Release(name=NAME, time="2026-01-02T03:04:05.000Z", source="/site")
        self.release = self.here.files.directory("shop", NAME)
        self.release.mkdir(parents=True)

    def machine(self) -> ReleaseArchives:
        directory = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp"))
        directory.chmod(0o755)
        self.addCleanup(shutil.rmtree, directory)
        one = ReleaseArchives(
            reactor,
            MonotonicClock(reactor),
            directory / "apps",
            rescue_written_files,
            deferToThread,
        )
        one.startService()
        self.addCleanup(one.stopService)
        return one

    def fill(self, program: bytes = b"#!/bin/sh\n") -> None:
        (self.release / "server.js").write_text("// a server")
        os.utime(self.release / "server.js", ns=(MOMENT_NS, MOMENT_NS))
        inner = self.release / "node_modules/.bin"
        inner.mkdir(parents=True)
        (inner / "tool").write_bytes(program)
        (inner / "tool").chmod(0o755)
        (inner / "link").symlink_to("../../server.js")
        (inner / "outside").symlink_to("/usr/bin/env")
        os.link(inner / "tool", inner / "same")
        secret = self.release / "names \udcff\n"
        secret.write_text("x")
        secret.chmod(0o400)
        if os.geteuid() == 0:
            owner = find_account(OTHER_USER, None)
            for place, names, files in os.walk(self.release):
                for one in (".", *names, *files):
                    os.lchown(os.path.join(place, one), owner.uid, owner.gid)

    async def copied(self) -> Path:
        """Pack the release, unpack it on the other machine, and return the copy."""
        self.packed = await self.here.pack("shop", NAME)
        self.there.files.make_parents("shop")
        archive = self.there.files.archive("shop", NAME)
        shutil.copyfile(self.here.files.archive("shop", NAME), archive)
        await self.there.unpack("shop", self.app, self.record)
        return self.there.files.directory("shop", NAME)

    @run
    async def test_sealed_release_is_sealed_on_the_other_machine_with_the_same_times(self) -> None:
        if os.geteuid() != 0:
            raise SkipTest("only root can seal a release")
        self.app, account = (
            App(user="daemon", port=3001, confine=True),
            find_account("daemon", None),
        )
        self.fill()
        change_owner(self.release, account.uid, account.gid)
        self.here.files.make_read_only("shop", NAME, account, static=False)
        copy = await self.copied()
        self.assertEqual((copy.owner(), (copy / "server.js").owner()), ("root", "root"))
        self.assertEqual((copy / "server.js").stat().st_mtime_ns, MOMENT_NS)
        self.assertIn(f"{copy}/node_modules/.bin/tool", recorded_programs(copy) or ())

    @run
    async def test_names_contents_modes_links_and_times_are_copied(self) -> None:
        """Names, contents, modes, links and times are the same, to the nanosecond."""
        self.fill()
        copy = await self.copied()
        for place, names, files in os.walk(self.release):
            for one in (".", *names, *files):
                path = Path(place, one)
                other = copy / path.relative_to(self.release)
                before, now = path.lstat(), other.lstat()
                self.assertEqual(before.st_uid, now.st_uid, path)
                if path.is_symlink():
                    self.assertEqual(os.readlink(path), os.readlink(other))
                    continue
                self.assertEqual(before.st_mtime_ns, now.st_mtime_ns, path)
                if path != self.release:
                    self.assertEqual(before.st_mode, now.st_mode, path)
                if path.is_file():
                    self.assertEqual(path.read_bytes(), other.read_bytes())
        self.assertTrue((copy / "node_modules/.bin/same").samefile(copy / "node_modules/.bin/tool"))
        self.assertEqual(self.there.files.read("shop", NAME), self.record)

    @run
    async def test_what_is_told(self) -> None:
        """Packing reports the archive's hash and size, and the platform if there is native code."""
        self.fill()
        packed = await self.here.pack("shop", NAME)
        archive = self.here.files.archive("shop", NAME)
        self.assertEqual((packed.sha256, packed.size), (sha256_of(archive), archive.stat().st_size))
        self.assertEqual(packed.platform, "")
        self.assertEqual(archive.stat().st_mode & 0o777, 0o600)
        self.assertEqual(archive.stat().st_uid, os.geteuid())
        (self.release / "addon.node").write_bytes(b"\x7fELF\x02\x01\x01")
        self.assertEqual((await self.here.pack("shop", NAME)).platform, platform())

    @run
    async def test_private_from_the_start(self) -> None:
        """There is no moment at which another site could open the archive."""
        self.fill()
        self.addCleanup(os.umask, os.umask(0o022))
        modes, fchmod = [], os.fchmod

        def recording(descriptor: int, mode: int) -> None:
            modes.append(os.fstat(descriptor).st_mode & 0o777)
            fchmod(descriptor, mode)

        self.patch(os, "fchmod", recording)
        await self.here.pack("shop", NAME)
        self.assertLessEqual({*modes}, {0o600})

    @run
    async def test_truncated_archive_leaves_no_release_behind(self) -> None:
        self.fill()
        await self.here.pack("shop", NAME)
        self.there.files.make_parents("shop")
        archive = self.there.files.archive("shop", NAME)
        archive.write_bytes(self.here.files.archive("shop", NAME).read_bytes()[:-100])
        with self.assertRaises(ReleaseError):
            await self.there.unpack("shop", self.app, self.record)
        self.assertFalse(self.there.files.directory("shop", NAME).exists())
        self.assertIsNone(self.there.files.read("shop", NAME))

    @run
    async def test_removing_a_release_removes_its_record_and_archive(self) -> None:
        self.fill()
        await self.copied()
        await self.there.remove("shop", NAME)
        self.assertEqual(self.there.files.entries("shop"), [])
