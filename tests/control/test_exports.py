"""What an app's archive takes along, and what unpacking one refuses."""

from __future__ import annotations

import gzip
import io
import os
import shutil
import tarfile
import tempfile
from functools import partial
from pathlib import Path
from threading import Event

from twisted.trial.unittest import SynchronousTestCase

from ood.common.progress import ProgressMeter
from ood.control.exports import secret_search
from ood.control.exports.cleaning import Cleaner, check_and_pack, find_logins
from ood.control.exports.portable import SettingsFilter, without_login
from ood.control.exports.secret_search import SecretSearch, spellings
from ood.control.exports.tar_reader import unpack
from ood.errors import ConflictError, OodError
from ood.model.data.app_archive import MANIFEST
from ood.model.deployment.release import Release
from ood.system.programs.child import run_in_child
from tests.support.sources import write_sources

KEY = "k3yOfTheServer4711x"


class ArchiveCase(SynchronousTestCase):
    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.directory)
        self.top, self.file = self.directory / "top", self.directory / "app.tar"
        write_sources(self.top, {MANIFEST: {"format": 1}})

    def pack(self, *secrets: secret_search.Secret) -> None:
        search, idle = SecretSearch(secrets), (Event(), ProgressMeter(""))
        Cleaner(self.top, search, {"/old/data": "data"}).run(*idle)
        with self.file.open("wb") as file:
            check_and_pack(self.top, "shop", search, file.fileno(), *idle)

    def unpack(self) -> Path:
        target = Path(tempfile.mkdtemp(dir=self.directory), "new")
        work = partial(unpack, str(self.file), target, (os.geteuid(), os.getegid()))
        run_in_child(work, Event(), ProgressMeter(""))
        return target


class SecretTests(ArchiveCase):
    def test_secret_is_found_between_two_pieces_of_a_large_file(self) -> None:
        write_sources(self.top, {"data/a": "\0" * (secret_search.PIECE_BYTES - 5) + KEY})
        with self.assertRaises(ConflictError) as caught:
            self.pack(*spellings("a key", [KEY], is_given=True))
        self.assertIn("data/a contains a key", caught.exception.message)

    def test_only_a_secret_that_the_app_was_given_is_overwritten(self) -> None:
        write_sources(self.top, {"data/config.json": {"pass": f"ä{KEY}"}})
        self.assertRaises(ConflictError, self.pack, *spellings("a key", [f"ä{KEY}"]))
        self.pack(*spellings("a key", [f"ä{KEY}"], is_given=True))
        self.assertNotIn(KEY.encode(), self.file.read_bytes())

    def test_short_password_counts_only_where_it_is_one(self) -> None:
        files = {"data/post": "password: secret, or hunter2", "cwd/node_modules/a": "pass=hunter2"}
        write_sources(self.top, files)
        secrets = spellings("a password", ["secret", "hunter2"])
        self.pack(*secrets)
        write_sources(self.top, {"data/mail.json": {"password": "hunter2"}})
        self.assertRaises(ConflictError, self.pack, *secrets)

    def test_tokens_of_git_and_npm_are_found_in_their_files_and_variables(self) -> None:
        files = {
            "cwd/.npmrc": "//a.example/:_authToken=one\n//b.example/:_authToken=${PRIVATE}",
            "cwd/package.json": {"dependencies": {"a": "git+https://me:three@a.example/a.git"}},
            "cwd/node_modules/a/.npmrc": "_authToken=public",
        }
        write_sources(self.top, files)
        found = find_logins(self.top, {"PRIVATE": "two"}, Event(), ProgressMeter(""))
        self.assertEqual({secret.value for secret in found}, {"one", "two", "three"})

    def test_user_in_a_url_is_no_token(self) -> None:
        urls = "https://the-company-of-my-client@a.example https://glpat-aB3_x-Yz12-abcd_EFG@b"
        self.assertEqual({*secret_search.url_passwords(urls)}, {"glpat-aB3_x-Yz12-abcd_EFG"})

    def test_source_loses_its_token_but_not_its_ssh_user(self) -> None:
        self.assertEqual(without_login("https://a:b@host/a.zip?token=c"), "https://host/a.zip")
        self.assertEqual(without_login("ssh://git@host/a.git"), "ssh://git@host/a.git")


class UnpackTests(ArchiveCase):
    def test_compressed_archive_keeps_names_times_and_links_but_no_setuid_bit(self) -> None:
        name = os.fsdecode(b"data/\xff\n" + b"long" * 50)
        write_sources(self.top, {name: "text", "cwd/a": ""})
        (self.top / name).chmod(0o4755)
        (self.top / "cwd/link").symlink_to(f"/old/{name}")
        self.pack()
        self.file.write_bytes(gzip.compress(self.file.read_bytes()))
        link = self.unpack() / "cwd/link"
        self.assertEqual((link.read_text(), link.stat().st_mode & 0o7777), ("text", 0o755))
        self.assertEqual(link.stat().st_mtime_ns, (self.top / name).stat().st_mtime_ns)

    def test_archive_that_is_cut_anywhere_is_refused(self) -> None:
        write_sources(self.top, {"data/a": "a" * 2000})
        self.pack()
        whole = self.file.read_bytes()
        for size in (1600, 2048, 5500, len(whole) - 2048, len(whole) - 1500):
            self.file.write_bytes(whole[:size])
            self.assertIn("damaged", self.assertRaises(OodError, self.unpack).message)

    def test_newer_format_is_refused(self) -> None:
        write_sources(self.top, {MANIFEST: {"format": 2}})
        self.pack()
        self.assertIn("newer version", self.assertRaises(OodError, self.unpack).message)

    def test_nothing_is_written_outside_or_through_a_link(self) -> None:
        outside = str(self.directory)
        for *links, (name, kind) in (
            [("../../escaped", tarfile.REGTYPE)],
            [(f"{outside}/escaped", tarfile.REGTYPE)],
            [("data/link", tarfile.SYMTYPE), ("data/link/escaped", tarfile.REGTYPE)],
            [("data/link", tarfile.SYMTYPE), ("data/link", tarfile.DIRTYPE)],
            [("records", tarfile.SYMTYPE)],
            [("data/hard", tarfile.LNKTYPE)],
            [("data/device", tarfile.CHRTYPE)],
        ):
            with tarfile.open(self.file, "w") as archive:
                first = ((MANIFEST, tarfile.REGTYPE), ("data", tarfile.DIRTYPE))
                for path, each in (*first, *links, (name, kind)):
                    member = tarfile.TarInfo(f"shop/{path}")
                    member.type, member.linkname = each, outside
                    archive.addfile(member, io.BytesIO())
            self.assertIn(name, self.assertRaises(OodError, self.unpack).message)
        self.assertFalse((self.directory / "escaped").exists())


class SettingsTests(SynchronousTestCase):
    def test_paths_stay_only_if_they_are_the_apps_own(self) -> None:
        portable = SettingsFilter(["/own"], "web")
        pages = {"404": "../404.html", "502": "/own/502.html", "503": "/own/../etc/shadow"}
        kept = portable.settings({"errorPages": pages, "clientCa": "../../ca.pem"})
        self.assertEqual(kept, {"errorPages": {"404": "../404.html", "502": "/own/502.html"}})
        self.assertEqual(portable.dropped, {"errorPages.503", "clientCa"})
        self.assertTrue(portable.has_dropped_rules)

    def test_release_and_recipe_supply_nothing_that_the_settings_could_not(self) -> None:
        portable, wanted = SettingsFilter([], ""), {"user": "root", "source": "/", "script": "a.js"}
        record = portable.release(Release(name="", time="", source="", found=wanted, config=wanted))
        recipe = {"title": "", "settings": wanted, "first": {"title": "", "settings": wanted}}
        kept = portable.settings({"recipe": recipe})["recipe"]
        for values in (record.found, record.config, kept["settings"], kept["first"]["settings"]):
            self.assertEqual(values, {"script": "a.js"})
