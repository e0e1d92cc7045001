"""A confined site can't change its code, writes its data as ever, and loses none of it."""

from __future__ import annotations

import errno
import os
import subprocess
from pathlib import Path
from typing import Any

from msgspec.structs import replace
from twisted.internet.defer import Deferred

from ood.common import userfiles
from ood.deploy.releases.files import ReleaseFiles
from ood.errors import ConflictError, ReleaseError
from ood.snapshots.copying.tree_copier import ReadAccess
from ood.system import readonly
from ood.system.accounts import find_account
from ood.system.programs import offloading
from tests.persistent_files.test_handover import HandoverCase, put
from tests.snapshots.test_tree_copier import EarlierCopy, copy_tree

USER, OTHER_USER = "www-data", "daemon"
"""Users with groups of their own, on every Debian."""
UNKNOWN_GROUP = 54321
CODE = ("server.js", "lib/a.js", "node_modules/dep/index.js", "node_modules/dep/data.json")
OTHERS = ("db.json", "lib/notes.md", "uploads/.gitkeep", ".next/server/app/index.html")
ATTACKS = (
    "echo x >>server.js",
    "chmod 666 server.js",
    "rm -f server.js",
    "touch new && mv -f new server.js",
    "mv lib gone",
    "chmod 777 .",
    "echo x >package.json",
    "echo x >.next/server/app/page.js",
    "echo x >node_modules/dep/data.json",
    "touch node_modules/dep.js",
    "mkdir node_modules/dep/node_modules",
)
WRITES = (
    "echo x >db.json",
    "echo x >fresh && mv fresh db.json",
    "echo x >lib/notes.md",
    "echo x >lib/site.sqlite-wal",
    "rm -r uploads && mkdir uploads && echo x >uploads/a.js",
    "echo x >.next/server/app/index.html",
    "mkdir -p .next/cache/images node_modules/.cache/babel",
)


class SealingCase(HandoverCase):
    if os.geteuid() != 0:
        skip = "only root can seal a release"

    def setUp(self) -> None:
        super().setUp()
        self.app = replace(self.app, user=USER, confine=True)

    def done(self, work: Any) -> Any:
        return self.successResultOf(Deferred.fromCoroutine(work))

    def build(self, *files: str) -> int:
        number = super().build(*CODE, *OTHERS, ".next/server/app/page.js", *files)
        subprocess.run(["chown", "-R", f"{USER}:", self.path(number)], check=True)
        self.path(number).chmod(0o750)
        return number

    def update(self, *files: str, **options: Any) -> Path:
        release = super().update(*files, **options)
        self.done(self.keeper.seal("shop", self.app))
        return release

    def confine(self, *, wanted: bool) -> None:
        self.app = replace(self.app, confine=wanted)
        self.assertTrue(self.done(self.keeper.seal("shop", self.app)))

    def can(self, command: str) -> bool:
        user = self.app.user
        return not subprocess.run(
            ["sh", "-ec", command],
            cwd=self.current,
            user=user,
            group=user,
            extra_groups=[],
            capture_output=True,
            check=False,
        ).returncode

    def assert_sealed(self) -> None:
        self.assertEqual(list(filter(self.can, ATTACKS)), [])
        self.assertEqual([command for command in WRITES if not self.can(command)], [])
        self.assertTrue(self.can("cat server.js node_modules/dep/index.js"))


class OwnershipTests(SealingCase):
    def test_site_writes_its_data_but_not_its_code(self) -> None:
        self.update()
        self.assert_sealed()

    def test_program_is_code_whatever_its_name(self) -> None:
        self.app = replace(self.app, confine=False)
        number = self.build("tool")
        (self.path(number) / "tool").write_text("#!/bin/sh\n")
        for name in ("tool", "db.json"):  # as in an archive from Windows
            (self.path(number) / name).chmod(0o777)
        self.switch(number)
        self.confine(wanted=True)
        self.assertEqual((self.can("./tool"), self.can("echo >tool")), (True, False))
        self.assert_sealed()

    def test_file_that_was_open_or_linked_before_changes_nothing_afterwards(self) -> None:
        self.app = replace(self.app, confine=False)
        release = self.update()
        os.link(release / "lib/a.js", self.data / "link")
        with (release / "server.js").open("a") as file:
            self.confine(wanted=True)
            file.write("late")
        (self.data / "link").write_text("late")
        self.assert_has("server.js", "lib/a.js", text="version 1")

    def test_root_follows_a_link_of_a_sealed_release_with_the_rights_of_the_site(self) -> None:
        secret = self.apps.parent / "secret"
        secret.write_text("secret")
        secret.chmod(0o600)
        number, links = self.build(), ("leak.js", "node_modules/dep/leak")
        for link in links:
            (self.path(number) / link).symlink_to(secret)
            os.lchown(self.path(number) / link, find_account(USER, None).uid, -1)
        self.switch(number)
        self.confine(wanted=True)
        for link in links:
            self.assertRaises(PermissionError, userfiles.read_file, self.current / link, -1)
            self.assertRaises(PermissionError, userfiles.open_file, self.current / link, keys=True)
        self.assertEqual(userfiles.directory_owner(str(self.current / "server.js")), USER)

    def test_private_code_stays_private(self) -> None:
        number = self.build()
        (self.path(number) / "server.js").chmod(0o600)
        self.switch(number)
        self.confine(wanted=True)
        self.assertEqual((self.current / "server.js").stat().st_mode & 0o007, 0)
        self.assert_sealed()

    def test_site_in_a_shared_group_is_not_sealed(self) -> None:
        self.app = replace(self.app, group="users")
        self.assertEqual(self.update().owner(), USER)


class ConversionTests(SealingCase):
    def test_conversions_are_not_taken_for_writes_and_keep_those_of_the_site(self) -> None:
        self.app = replace(self.app, confine=False)
        self.update()
        data = ("db.json", "uploads/a.js", "node_modules/dep/data.json")
        self.assertTrue(self.can("; ".join(f"printf written >{path}" for path in data)))
        for wanted in (True, False, True):
            self.confine(wanted=wanted)
            self.assertEqual(self.can("touch -r server.js server.js"), not wanted)
        self.update()
        self.assert_has(*data)
        self.assert_set_aside({})
        self.assertTrue(self.can(f"touch {' '.join(data)}"))

    def test_release_that_is_given_back_shares_nothing(self) -> None:
        first = self.update()
        os.link(first / "server.js", self.apps / "in-a-copy")
        self.confine(wanted=False)
        self.assertEqual({path.owner() for path in (first, *first.rglob("*"))}, {USER})
        self.assertTrue(self.can("echo x >server.js"))
        self.assertEqual((self.apps / "in-a-copy").read_text(), "version 1")

    def test_full_disk_leaves_a_release_as_it_was(self) -> None:
        self.app = replace(self.app, confine=False)
        release, room = self.update(), iter(range(2))

        def clone(*_: object) -> None:
            if next(room, None) is None:
                raise OSError(errno.ENOSPC, "full")

        self.patch(readonly, "copy_content", clone)
        attempt = self.keeper.seal("shop", replace(self.app, confine=True))
        self.failureResultOf(Deferred.fromCoroutine(attempt), ReleaseError)
        self.assertEqual({path.owner() for path in (release, *release.rglob("*"))}, {USER})

    def test_shared_code_is_the_sites_to_change(self) -> None:
        self.app = replace(self.app, shared=("themes",))
        first = self.path(self.build("themes/a.js")).name
        ReleaseFiles(self.apps).make_read_only(
            "shop", first, find_account(USER, None), static=False
        )
        self.app = replace(self.app, release=first)
        self.successResultOf(self.keeper.share("shop", self.app, None))
        self.app = replace(self.app, shared=("themes", "lib", "node_modules/dep/logs"))
        self.update("themes/a.js")
        self.assertTrue(self.can("echo x | tee lib/a.js themes/a.js node_modules/dep/logs/a"))
        self.assertEqual({path.owner() for path in self.data.rglob("*")}, {USER})

    def test_another_user_gets_the_release_sealed(self) -> None:
        self.update()
        self.app = replace(self.app, user=OTHER_USER)
        self.assertEqual(
            self.done(self.keeper.lend("shop", self.app)), find_account(USER, None).uid
        )
        self.successResultOf(self.keeper.settle("shop", self.app))
        self.assert_sealed()
        self.app = replace(self.app, user=USER)
        self.assertFalse(self.can("cat ../*/server.js"))


class LargeReleaseTests(SealingCase):
    def setUp(self) -> None:
        super().setUp()
        self.patch(offloading, "ENTRIES_MAX", 50)
        self.patch(readonly, "copy_content", lambda *_: self.fail("the service copies files"))
        self.switch(self.build(*(f"node_modules/dep/{number}.js" for number in range(50))))

    def test_packages_are_made_read_only_outside_the_service(self) -> None:
        self.confine(wanted=True)
        self.assert_sealed()

    def test_code_that_the_app_has_open_for_writing_is_named(self) -> None:
        with (
            (self.current / "server.js").open("a") as file,
            subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=file, user=USER, group=USER),
        ):
            attempt = Deferred.fromCoroutine(self.keeper.seal("shop", self.app))
        self.assertIn(
            "'server.js' open", self.failureResultOf(attempt, ConflictError).value.message
        )


class CopyTests(SealingCase):
    def copy(self, name: str, earlier: EarlierCopy | None = None) -> EarlierCopy:
        account = find_account(USER, None)
        reader = ReadAccess(account.identity, frozenset({account.uid}))
        return copy_tree(reader, self.current, self.apps / name, earlier)

    def test_copy_shares_only_what_the_site_cannot_change(self) -> None:
        release, copy = self.update(), Path(self.copy("copy").directory)
        shared = {path for path in (*CODE, *OTHERS) if (release / path).samefile(copy / path)}
        self.assertEqual(shared, {*CODE})

    def test_copy_from_another_machine_can_be_read(self) -> None:
        self.update()
        copy = Path(self.copy("copy").directory)
        os.chown(copy, 0, UNKNOWN_GROUP)
        self.assertIn("server.js", userfiles.names_in(copy))
        self.assertEqual(userfiles.read_file(copy / "server.js", -1), b"version 1")

    def test_copies_of_unconfined_releases_share_equal_files(self) -> None:
        self.app = replace(self.app, confine=False)
        self.update()
        first = self.copy("first")
        put(self.update(), "server.js", text="version 1")
        for path in ("server.js", "lib/a.js"):
            os.utime(self.current / path, (1, 1))
        second = Path(self.copy("second", first).directory)
        self.assertTrue((second / "server.js").samefile(Path(first.directory, "server.js")))
        self.assertEqual((second / "lib/a.js").read_text(), "version 2")
