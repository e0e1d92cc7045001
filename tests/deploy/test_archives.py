"""Unpacking real-world archives, and refusing bad ones with a reason."""

from __future__ import annotations

import contextlib
import gzip
import io
import os
import select
import shutil
import socket
import ssl
import stat
import subprocess
import tarfile
import tempfile
import threading
import zipfile
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from unittest import TestCase, mock, skipUnless

from ood.deploy.archives import extractor
from ood.deploy.archives.entry import ArchiveError, NoArchiveError
from ood.deploy.archives.program import unpack
from ood.errors import ReleaseError
from ood.model.document import App
from tests.certs.pki import Authority
from tests.deploy.test_releases import ReleasesCase, run

SAMPLES = Path(__file__).parents[1] / "samples/archives"
SITE = {"bin/run.sh": True, "package.json": False, "public/Grüße aus Köln.txt": False,
        "server.js": False}  # fmt: skip
"""The files in most samples, and whether each is executable."""
PAGE = {"index.html": False}
OTHERS = {
    "latin1-name.tar.gz": {"Grüße.txt": False, "package.json": False, "server.js": False},
    **dict.fromkeys(("static-ds.tar.gz", "static-macos.tar.gz", "static-rel.tar.gz"), PAGE),
}

NO_ARCHIVES = (
    (b"", "it is empty"),
    (b"<!DOCTYPE html><title>Log in</title>", "it is a web page"),
    (b"7z\xbc\xaf\x27\x1c\0\4", "it is a 7-Zip archive"),
    (b"Rar!\x1a\7\0", "it is a RAR archive"),
    (b"console.log(1)", "it is not an archive"),
    (gzip.compress(b"console.log(1)"), "it is a single compressed file"),
)


def tar(
    *members: tuple[str, bytes, str], compress: bool = False, modified: int = 1_700_000_000
) -> bytes:
    """Return a tar archive of ``members``: (name, type, content or link target)."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz" if compress else "w") as file:
        for name, kind, text in members:
            info = tarfile.TarInfo(name)
            info.type, info.mtime = kind, modified
            data = text.encode() if kind == tarfile.REGTYPE else b""
            info.size, info.linkname = len(data), "" if data else text
            file.addfile(info, io.BytesIO(data))
    return buffer.getvalue()


def page(name: str = "a/index.html") -> tuple[str, bytes, str]:
    return (name, tarfile.REGTYPE, "page")


DANGEROUS = (
    ((page("../x"),), "../x points outside the archive"),
    ((page("a/../../x"),), "points outside the archive"),
    ((page(), ("a/x", tarfile.SYMTYPE, "../../x")), "the link a/x points outside"),
    ((page(), ("x", tarfile.SYMTYPE, "a"), page("x/y")), "x is both a link and something else"),
    (
        (
            page(),
            ("a/b/c/up", tarfile.SYMTYPE, "../.."),
            ("a/x", tarfile.SYMTYPE, "b/c/up/../x"),
        ),
        "the link a/x points outside",
    ),
    ((page(), ("a/x", tarfile.LNKTYPE, "../archive")), "points outside the archive"),
    ((page(), ("a/x", tarfile.LNKTYPE, "etc/passwd")), "which is not in the archive"),
    ((page(), ("a/x", tarfile.CHRTYPE, "")), "a/x is a device or a pipe"),
    ((page(), ("a/x", tarfile.FIFOTYPE, "")), "a/x is a device or a pipe"),
    ((page("a"), page("a/b")), "a is both a file and a directory"),
    ((("a/", tarfile.DIRTYPE, ""),), "it contains no files"),
)


class ArchiveCase(TestCase):
    """Unpacks archives into a temporary directory."""

    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="ood-"))
        self.addCleanup(shutil.rmtree, self.directory)

    def unpack(self, data: bytes, keep: str = "") -> Path:
        """Unpack ``data`` into a new directory and return it."""
        root = Path(tempfile.mkdtemp(dir=self.directory))
        path = self.directory / "archive"
        path.write_bytes(data)
        unpack(path.open("rb"), str(root), keep)
        return root

    def refused(self, data: bytes, words: str) -> ArchiveError:
        with self.assertRaises(ArchiveError) as caught:
            self.unpack(data)
        self.assertIn(words, str(caught.exception))
        return caught.exception


def found(root: Path) -> dict[str, bool]:
    """Map every file under ``root`` to whether it is executable."""
    files = (path for path in root.rglob("*") if path.is_file())
    return {str(one.relative_to(root)): bool(one.stat().st_mode & stat.S_IXUSR) for one in files}


class SampleTests(ArchiveCase):
    def test_samples_of_all_tools_unpack_to_the_same_site(self) -> None:
        """Samples unpack to the same site regardless of tool, compression, wrapper or name."""
        for path in sorted(SAMPLES.iterdir()):
            with self.subTest(path.name):
                self.assertEqual(found(self.unpack(path.read_bytes())), OTHERS.get(path.name, SITE))

    def test_archive_compressed_twice_is_unpacked(self) -> None:
        """An archive that the server compressed a second time is unpacked."""
        self.assertEqual(found(self.unpack(gzip.compress(tar(page(), compress=True)))), PAGE)

    def test_archive_inside_a_zip_is_unpacked(self) -> None:
        """An archive inside a zip (a GitHub workflow artifact) is unpacked; a PDF stays a file."""
        for name, content, wanted in (
            ("site-1.0.0.tgz", tar(page(), compress=True), PAGE),
            ("menu.pdf", b"%PDF-1.7", {"menu.pdf": False}),
        ):
            outer = io.BytesIO()
            with zipfile.ZipFile(outer, "w") as made:
                made.writestr(name, content)
            self.assertEqual(found(self.unpack(outer.getvalue())), wanted)

    def test_error_for_a_non_archive_says_what_the_file_is(self) -> None:
        for data, words in NO_ARCHIVES:
            with self.subTest(words):
                self.assertIsInstance(self.refused(data, words), NoArchiveError)

    def test_truncated_download_is_refused(self) -> None:
        """A truncated download is refused, not partly deployed."""
        for name in ("github.tar.gz", "y.txz", "y.tbz", "flat.zip"):
            data = (SAMPLES / name).read_bytes()
            with self.subTest(name):
                self.refused(data[: len(data) // 2], "the archive is damaged")

    def test_cut_off_between_files(self) -> None:
        """A tar file that ends in or before a header is incomplete."""
        data = tar(page(), page("a/b"))
        for size in (1024, 1100):
            self.refused(data[:size], "the archive is damaged")

    def test_damaged_content_is_noticed(self) -> None:
        """A changed byte in a file is noticed, and so is an end within a large file."""
        data = gzip.compress(tar(page(), ("a/b", tarfile.REGTYPE, "x" * 300_000)), 0)
        self.refused(data.replace(b"page", b"rage"), "the archive is damaged")
        self.refused(data[:200_000], "the archive is damaged")
        zipped = io.BytesIO()
        with zipfile.ZipFile(zipped, "w") as file:
            file.writestr("index.html", "page")
        self.refused(zipped.getvalue().replace(b"page", b"rage"), "the archive is damaged")

    @skipUnless(shutil.which("zstd"), "needs zstd")
    def test_failure_of_the_decompressing_program_counts(self) -> None:
        command = ("zstd", "--check")
        data = subprocess.run(command, input=tar(page()), capture_output=True, check=True).stdout
        self.refused(data[:-4] + bytes(4), "the archive is damaged")


class NameTests(ArchiveCase):
    """File name encodings."""

    def zipped(self, raw: bytes, system: int) -> bytes:
        """Return a zip archive with one file whose name is the bytes ``raw``."""
        buffer = io.BytesIO()
        info = zipfile.ZipInfo("x" * len(raw))
        info.create_system, info.external_attr = system, 0x20
        with zipfile.ZipFile(buffer, "w") as file:
            file.writestr(info, "#!/bin/sh\n")
        return buffer.getvalue().replace(b"x" * len(raw), raw)

    def test_names_are_decoded_from_code_pages_and_utf8(self) -> None:
        """Names are decoded from DOS code pages (Windows), Latin-1 (old Unix tools) and UTF-8."""
        for raw, system in (
            ("Grüße.sh".encode("cp850"), 0),
            ("Grüße.sh".encode("latin-1"), 3),
            ("Grüße.sh".encode(), 3),
        ):
            self.assertEqual(found(self.unpack(self.zipped(raw, system))), {"Grüße.sh": True})

    def test_name_in_an_unrecognized_encoding_is_refused(self) -> None:
        """A name in an unrecognized encoding is refused, not guessed."""
        self.refused(self.zipped("Привет.txt".encode("cp866"), 0), "the encoding of the name")

    def test_decomposed_names_are_normalized(self) -> None:
        """Decomposed names from macOS are normalized to NFC."""
        root = self.unpack(tar(page("a/u\u0308.html")))
        self.assertEqual(os.listdir(root), ["\u00fc.html"])


class TreeTests(ArchiveCase):
    """The unpacked file tree."""

    def test_escaping_special_and_conflicting_members_are_refused(self) -> None:
        """Escaping, special and conflicting members are refused, and nothing is written outside."""
        link = ("a/x", tarfile.SYMTYPE, str(self.directory))
        for members, words in (
            *DANGEROUS,
            ((page(), link), f"the link a/x points outside the archive: {self.directory}"),
            ((link, page("a/x/y")), "a/x is both a link and something else"),
        ):
            with self.subTest(words):
                self.refused(tar(*members), words)
        outside = [path.name for path in self.directory.iterdir() if not path.is_dir()]
        self.assertEqual(outside, ["archive"])

    def test_links_within_the_archive_are_kept(self) -> None:
        """Links within the archive are kept, such as those in node_modules/.bin."""
        root = self.unpack(
            tar(
                page("a/m/x/run.js"),
                page("a/b"),
                ("a/m/.bin/run", tarfile.SYMTYPE, "../x/run.js"),
                ("a/same", tarfile.LNKTYPE, "a/b"),
            )
        )
        self.assertEqual((root / "m/.bin/run").read_text(), "page")
        self.assertEqual((root / "same").read_text(), "page")

    def test_repeated_files_and_links_to_links_are_accepted(self) -> None:
        """A file may be listed twice, and links may name another link or a decomposed name."""
        root = self.unpack(
            tar(
                page("u\u0308.html"),
                ("u\u0308.html", tarfile.LNKTYPE, "./u\u0308.html"),
                ("index.html", tarfile.SYMTYPE, "u\u0308.html"),
                ("home.html", tarfile.LNKTYPE, "index.html"),
            )
        )
        self.assertEqual(sorted(found(root)), ["home.html", "index.html", "\u00fc.html"])

    def test_absolute_names_are_relative_to_the_release(self) -> None:
        """Absolute names are taken as relative to the release, as tar does."""
        self.assertEqual(found(self.unpack(tar(page("/srv/site/index.html")))), PAGE)

    def test_requested_directory_is_not_stripped_as_a_wrapper(self) -> None:
        """A directory that is part of the requested path is not stripped as a wrapper."""
        root = self.unpack(tar(page("repository/apps/web/index.html")), "apps/web")
        self.assertEqual(os.listdir(root), ["apps"])

    def test_modification_times_are_kept_unless_they_are_placeholders(self) -> None:
        """Modification times are kept for browser caches, unless they are a fixed placeholder."""
        (path,) = self.unpack(tar(page())).iterdir()
        self.assertEqual(path.stat().st_mtime, 1_700_000_000)
        (path,) = self.unpack(tar(page(), modified=499_162_500)).iterdir()
        self.assertGreater(path.stat().st_mtime, 1_700_000_000)

    def test_archive_bomb_is_stopped_by_the_limits(self) -> None:
        """An archive bomb is stopped by the limits on files, size and free disk space."""
        data = tar(page(), page("a/b"), page("a/c"))
        for name, most, words in (
            ("ENTRIES_MAX", 2, "more than 2 files"),
            ("BYTES_MAX", 9, "larger than"),
            ("FREE_BYTES_MIN", 1 << 62, "there is not enough disk space"),
        ):
            with mock.patch.object(extractor, name, most):
                self.refused(data, words)


class Forge(BaseHTTPRequestHandler):
    """Serves archives, redirects to itself, or a web page."""

    def do_GET(self) -> None:
        where = {"/same.tgz": "/site.tgz", "/inside.tgz": f"https://127.0.0.1:{self.port}/site.tgz",
                 "/plain.tgz": f"http://localhost:{self.port}/site.tgz"}.get(self.path)  # fmt: skip
        archives = {"/site.tgz": "github.tar.gz", "/download?id=5": "flat.zip"}
        archives["/my%20b%C3%BCcher.zip"] = "flat.zip"
        data = b"<html>"
        if where:
            self.send_response(302)
            self.send_header("Location", where)
        elif self.path in archives:
            data = (SAMPLES / archives[self.path]).read_bytes()
            self.send_response(200)
        else:
            self.send_response(404 if self.path == "/none.tgz" else 200)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    @property
    def port(self) -> int:
        return int(self.server.server_address[1])

    def log_message(self, *arguments: object) -> None:
        """Keep the test's output clean."""


class Proxy(Forge):
    """Tunnels connections to a port on loopback."""

    def do_CONNECT(self) -> None:
        with socket.create_connection(("127.0.0.1", int(self.path.rpartition(":")[2]))) as server:
            self.send_response(200)
            self.end_headers()
            other = {server: self.connection, self.connection: server}
            with contextlib.suppress(ConnectionError):
                while data := (ready := select.select(list(other), [], [])[0][0]).recv(65536):
                    other[ready].sendall(data)


class DownloadTests(ReleasesCase):
    """Archives from a URL, which the unpack program downloads as the app's user."""

    def setUp(self) -> None:
        super().setUp()
        authority = Authority("forge")
        (self.directory / "ca.pem").write_bytes(authority.pem)
        (self.directory / "ca.pem").chmod(0o644)
        pair = self.directory / "forge.pem"
        pair.write_bytes(b"".join(authority.pair("localhost", "127.0.0.1")))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(pair)
        server = ThreadingHTTPServer(("127.0.0.1", 0), Forge)
        server.socket = context.wrap_socket(server.socket, server_side=True)
        self.serve(server)
        self.url = f"https://localhost:{server.server_address[1]}"
        env = dict.fromkeys(("SSL_CERT_FILE", "GIT_SSL_CAINFO"), str(self.directory / "ca.pem"))
        self.app = App(cwd=self.app.cwd, port=3001, script="server.js", env=env)

    def serve(self, server: ThreadingHTTPServer) -> None:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        for end in (server.server_close, thread.join, server.shutdown):
            self.addCleanup(end)

    @run
    async def test_proxy_may_be_private_but_a_redirect_target_may_not(self) -> None:
        """A proxy may be in a private network; the target of a redirect still may not."""
        proxy = ThreadingHTTPServer(("127.0.0.1", 0), Proxy)
        self.serve(proxy)
        env = {**self.app.env, "https_proxy": f"http://127.0.0.1:{proxy.server_address[1]}"}
        self.app = App(cwd=self.app.cwd, port=3001, script="server.js", env={**env, "no_proxy": ""})
        error = await self.refused(ReleaseError, source=f"{self.url}/inside.tgz")
        self.assertIn("it redirects to 127.0.0.1", error.message)
        await self.made(source=f"{self.url}/same.tgz")

    @run
    async def test_named_host_is_trusted_in_any_spelling(self) -> None:
        await self.made(source=f"{self.url.replace('localhost', 'LocalHost')}/site.tgz")

    @run
    async def test_archive_is_unpacked_whatever_its_url_looks_like(self) -> None:
        for path in ("site.tgz", "same.tgz", "download?id=5", "my bücher.zip"):
            release = await self.made(source=f"{self.url}/{path}")
            self.assertLessEqual(SITE.items(), found(release).items())

    @run
    async def test_unsafe_redirects_errors_and_non_archives_are_refused(self) -> None:
        """Redirects to a private address or plain HTTP, errors and non-archives are refused."""
        for path, words in (
            ("inside.tgz", "it redirects to 127.0.0.1, whose address 127.0.0.1 is in a private"),
            ("plain.tgz", "it redirects to localhost without encryption"),
            ("none.tgz", "the server responded with 404"),
            ("page.tgz", "it is a web page"),
            ("page", "failed: "),
        ):
            error = await self.refused(ReleaseError, source=f"{self.url}/{path}")
            self.assertIn(words, error.message)
