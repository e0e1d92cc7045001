"""Dumps as people bring them, through the real unpacking program."""

import bz2
import codecs
import gzip
import io
import lzma
import os
import shutil
import subprocess
import tarfile
import tempfile
import zipfile
from pathlib import Path
from unittest import skipUnless

from twisted.internet import reactor
from twisted.trial.unittest import TestCase

from ood.common import atomic, userfiles
from ood.databases import unpack_program
from ood.databases.clients import ClientRunner
from ood.databases.core.dump_formats import DumpFormatError
from ood.databases.dumps.unpacker import DumpUnpacker
from ood.databases.mongodb.archive import ArchiveReader
from ood.errors import ConflictError, NotFoundError
from ood.model.logins import Login

TEXT = "--\n-- PostgreSQL database dump\n--\nTRUNCATE TABLE t;\nINSERT INTO t VALUES ('Grüße');\n"
SQL = TEXT.encode()
MYSQL = b"-- MySQL dump 10.13\n/*!40101 SET NAMES latin1 */;\nINSERT INTO t VALUES ('\xfc');\n"


def zipped(files):
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for name, content in files.items():
            archive.writestr(name, content)
    return packed.getvalue()


def tarred(files):
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    return packed.getvalue()


def as_powershell(output, page="utf-8"):
    """Return the file that ``>`` writes for a program's output."""
    return output.decode(page).replace("\n", "\r\n").encode("utf-16")


class MongodumpDirectoryTests(TestCase):
    DOCUMENT = b"\5\0\0\0\0"

    def namespaces(self, packed):
        with open(self.mktemp(), "w+b") as target:
            unpack_program.unpack(io.BytesIO(packed), target, "mongodb")
            return [namespace for namespace, _ in ArchiveReader(target).documents()]

    def test_collections_and_oplog_are_found_in_any_archive(self):
        files = {"README": b"hi", "d/shop/a%2Fb.bson": self.DOCUMENT, "d/oplog.bson": self.DOCUMENT}
        for packed in (zipped(files), gzip.compress(tarred(files))):
            self.assertEqual(sorted(self.namespaces(packed)), [("", "oplog"), ("shop", "a/b")])

    def test_incomplete_or_ambiguous_dump_is_refused(self):
        for files, cause in (
            ({"shop/a.metadata.json": b"{}"}, "a.bson is missing"),
            ({"shop/a.metadata.json": b"{"}, "cut off"),
            ({"shop/a.bson": self.DOCUMENT[:-1]}, "cut off"),
            ({"1/shop/a.bson": b"", "2/shop/a.bson": b""}, "several dumps"),
        ):
            error = self.assertRaises(DumpFormatError, self.namespaces, tarred(files))
            self.assertIn(cause, str(error))


class UnpackingTests(TestCase):
    timeout = 120

    def setUp(self):
        self.directory = Path(self.mktemp()).absolute()
        self.directory.mkdir()

    async def read(self, path, engine="postgres"):
        login = Login(engine=engine, host="", port=0, database="", user="", password="")
        unpacker = DumpUnpacker(ClientRunner(reactor), self.directory)
        async with unpacker.unpacked(str(path), login, "dump") as directory:
            return (directory / "dump").read_bytes()

    async def unpacked(self, content, engine="postgres"):
        path = self.directory / "brought"
        path.write_bytes(content)
        try:
            return await self.read(path, engine)
        finally:
            self.assertEqual(os.listdir(self.directory), ["brought"])

    async def assert_refused(self, cause, content, engine="postgres"):
        with self.assertRaises(ConflictError) as raised:
            await self.unpacked(content, engine)
        self.assertIn(cause, raised.exception.message)

    async def test_packed_dump_is_unpacked(self):
        for content in (
            SQL,
            gzip.compress(SQL[:50]) + gzip.compress(SQL[50:]),
            bz2.compress(SQL),
            lzma.compress(SQL),
            zipped({"a/": b"", "a/shop.sql": SQL, "__MACOSX/a/._shop.sql": b"\0\5"}),
            zipped({"shop.sql.gz": gzip.compress(SQL)}),
            gzip.compress(tarred({"./._shop.sql": b"\0\5", "./shop.sql": SQL})),
        ):
            self.assertEqual(await self.unpacked(content), SQL)

    @skipUnless(shutil.which("zstd"), "zstd (apt install zstd)")
    async def test_zstd_is_unpacked_unless_it_is_cut_off(self):
        packed = subprocess.run(["zstd"], input=SQL, capture_output=True, check=True).stdout
        self.assertEqual(await self.unpacked(packed), SQL)
        await self.assert_refused("damaged", packed[:-3])

    async def test_text_from_windows_becomes_utf8(self):
        for content in (
            codecs.BOM_UTF8 + SQL,
            as_powershell(SQL),
            TEXT.encode("utf-16-be"),
            zipped({"shop.sql": as_powershell(SQL)}),
        ):
            self.assertEqual(await self.unpacked(content), SQL)

    async def test_line_ends_between_pieces_are_converted(self):
        for start in (b"SELECT 1;", b"SELECT 12;"):
            dump = start + b"\n" * unpack_program.PIECE_BYTES
            self.assertTrue(await self.unpacked(as_powershell(dump)) == dump)

    async def test_formats_of_the_engines_stay_as_they_are(self):
        tar = tarred({"toc.dat": b"PGDMP", "1.dat": b"rows", "restore.sql": SQL})
        self.assertEqual(await self.unpacked(tar), tar)
        self.assertEqual(await self.unpacked(gzip.compress(tar)), tar)
        self.assertEqual(await self.unpacked(MYSQL, "mariadb"), MYSQL)
        self.assertEqual(await self.unpacked(gzip.compress(b"REDIS0010"), "redis"), b"REDIS0010")
        self.assertEqual(await self.unpacked(tarred({}), "of-a-plugin"), tarred({}))

    async def test_damaged_or_ambiguous_archive_is_refused_by_its_cause(self):
        for cause, content in (
            ("damaged", gzip.compress(SQL)[:-4]),
            ("damaged", lzma.compress(SQL)[:-9]),
            ("damaged", zipped({"shop.sql": SQL})[:-30]),
            ("damaged", zipped({"shop.sql": SQL}).replace(b"TABLE", b"TABLF")),
            ("damaged", gzip.compress(tarred({"shop.sql": SQL}))[:-4]),
            ("several files", zipped({"README": b"Hello", "shop.sql": SQL})),
            ("no file", zipped({})),
            ("directory format", tarred({"shop/1.dat.gz": b"", "shop/toc.dat": b"PGDMP"})),
            ("within an archive", zipped({"shop.zip": zipped({"shop.sql": SQL})})),
            ("RAR", b"Rar!\x1a\x07"),
        ):
            await self.assert_refused(cause, content)

    async def test_what_powershell_has_spoilt_is_refused(self):
        await self.assert_refused("garbled", as_powershell(SQL, "cp850"))
        await self.assert_refused("binary dump as text", as_powershell(b"PGDMP\1\xe4", "cp437"))
        await self.assert_refused("dumped in latin1", as_powershell(MYSQL, "cp850"), "mariadb")
        await self.assert_refused("cut off", as_powershell(SQL)[:-1])

    async def test_dump_that_an_editor_has_recoded_is_refused(self):
        recoded = MYSQL.decode("latin-1").encode("utf-8-sig")
        await self.assert_refused("dumped in latin1", recoded, "mariadb")
        recoded = codecs.BOM_UTF8 + b"SET client_encoding = 'LATIN1';\n" + SQL
        await self.assert_refused("dumped in LATIN1", recoded)

    async def test_other_files_are_refused_by_what_they_are(self):
        for cause, content, engine in (
            ("from MySQL or MariaDB", MYSQL, "postgres"),
            ("from PostgreSQL", gzip.compress(SQL), "mariadb"),
            ("from PostgreSQL", b"PGDMP\1\16", "redis"),
            ("from PostgreSQL", b"SET statement_timeout = 0;", "mariadb"),
            ("from SQLite", b"PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;", "postgres"),
            ("append-only", b"REDIS0009\xfa\x0caof-preamble\xc0\x01", "redis"),
            ("append-only", b"REDIS0010\xfa\x08aof-base\xc0\x01", "redis"),
            ("not a Redis dump", b"SET a 1", "redis"),
            ("empty", b"\n", "mariadb"),
            ("empty", gzip.compress(b""), "postgres"),
            ("web page", b"<!DOCTYPE html>", "mariadb"),
            ("neither SQL", b"id,name\n1,Ann\n", "postgres"),
            (
                "message from the dump program",
                b"mysqldump: [Warning] password\n" + MYSQL,
                "mariadb",
            ),
        ):
            await self.assert_refused(cause, content, engine)

    async def test_data_is_not_taken_for_a_signature(self):
        dump = b"INSERT INTO notes VALUES ('\n-- MySQL dump 10.13\n');\n"
        self.assertEqual(await self.unpacked(dump), dump)

    def test_space_for_the_sites_is_left_free(self):
        self.patch(atomic, "RESERVED_SHARE", 1)
        self.patch(atomic, "RESERVED_BYTES_MAX", 1 << 62)
        with tempfile.TemporaryFile() as target, self.assertRaises(OSError):
            unpack_program.unpack(io.BytesIO(gzip.compress(SQL)), target, "postgres")

    @skipUnless(os.geteuid() == 0, "only root can read what others can't")
    async def test_link_of_a_user_does_not_reach_roots_files(self):
        secret = self.directory / "secret"
        secret.write_bytes(SQL)
        secret.chmod(0o600)
        given = Path(tempfile.mkdtemp(dir="/tmp"))
        self.addCleanup(shutil.rmtree, given)
        os.chown(given, userfiles.NOBODY, userfiles.NOBODY)
        (given / "link").symlink_to(secret)
        with self.assertRaises(NotFoundError):
            await self.read(given / "link")
