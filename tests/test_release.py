"""Publishing packages and downloading them, with a local git origin and web server as the forge."""

from __future__ import annotations

import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from platform import freedesktop_os_release
from threading import Thread

import psutil
import yaml
from twisted.trial.unittest import SynchronousTestCase

from tests.support.gitserver import GitServer, commit_sources
from tests.support.ood import PATIENCE_SECONDS
from tests.support.pages import ROOT
from tests.support.ports import free_port
from tests.support.terminal import Terminal

SCRIPTS = ("scripts/download", "scripts/release", "scripts/lib.sh")
CONTROL = "Package: ood\nVersion: {}\nArchitecture: {}\nMaintainer: a <a@b>\nDescription: c\n"
ENVIRONMENT = {"PATH": os.environ["PATH"], "no_proxy": "127.0.0.1"}
SIGNED_QUERY = "?signature=a%2Bb%3D&disposition=attachment%3B%20filename"
UNREACHABLE = "unreachable or private"
REFUSED = "failed verification, and won't be installed"
OTHER_USER = 65534


def run(*command: str | Path) -> str:
    return subprocess.check_output(command, env=ENVIRONMENT, text=True).strip()


class AssetHandler(SimpleHTTPRequestHandler):
    """Redirects to a signed URL, as GitHub does."""

    def do_GET(self) -> None:
        if self.path.endswith(SIGNED_QUERY):
            super().do_GET()
        else:
            self.send_response(302)
            self.send_header("Location", self.path.partition("?")[0] + SIGNED_QUERY)
            self.send_header("Content-Length", "0")
            self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


class ForgeTestCase(SynchronousTestCase):
    def setUp(self) -> None:
        if not Path("/usr/lib/apt/apt-helper").exists():
            self.skipTest("apt is not installed")
        self.place = Path(tempfile.mkdtemp(prefix="ood-release-"))
        self.addCleanup(shutil.rmtree, self.place)
        self.place.chmod(0o755)
        self.origin, self.clone, self.assets, self.target = (
            self.place / name for name in ("origin", "clone", "assets", "target")
        )
        self.target.mkdir()
        commit_sources(self.origin, {name: (ROOT / name).read_text() for name in SCRIPTS})
        run("git", "clone", "-q", "--depth=1", f"file://{self.origin}", self.clone)
        self.commit = self.git("rev-parse", "HEAD")
        system = {"VERSION_ID": "", "VERSION_CODENAME": "unknown", **freedesktop_os_release()}
        self.release = f"{system['VERSION_ID']}~{system['VERSION_CODENAME']}"
        self.architecture = run("dpkg", "--print-architecture")
        handler = partial(AssetHandler, directory=self.assets)
        server = ThreadingHTTPServer(("127.0.0.1", free_port()), handler)
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        self.url = f"http://127.0.0.1:{server.server_port}"

    def git(self, *arguments: str) -> str:
        return run("git", "-C", self.clone, *arguments)

    def package(self, build: str = "", release: str = "", architecture: str = "") -> Path:
        """Return an empty package, by default for this commit and system."""
        version = f"1.0.20270101000000.1+g{build or self.commit[:7]}~{release or self.release}"
        tree = Path(tempfile.mkdtemp(dir=self.place))
        (tree / "DEBIAN").mkdir()
        (tree / "DEBIAN").chmod(0o755)
        control = CONTROL.format(version, architecture or self.architecture)
        (tree / "DEBIAN/control").write_text(control)
        run("dpkg-deb", "--root-owner-group", "-Znone", "--build", tree)
        return Path(f"{tree}.deb")

    def script(self, name: str, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            ["sh", self.clone / "scripts" / name, *arguments],
            env=ENVIRONMENT,
            capture_output=True,
            text=True,
            timeout=PATIENCE_SECONDS,
            check=False,
        )

    def publish(self, *packages: Path, url: str = "") -> None:
        for step in ("collect", self.assets, *packages), ("announce", self.assets, url or self.url):
            done = self.script("release", *step)
            self.assertEqual(done.returncode, 0, done.stderr)


class ReleaseTests(ForgeTestCase):
    def test_checksums_name_files_that_a_forge_does_not_rename(self) -> None:
        self.publish(self.package(), self.package(release="26.04~resolute"))
        names = os.listdir(self.assets)
        self.assertEqual(len(names), 3)
        for name in names:
            self.assertRegex(name, r"^\w[\w.-]*\w$")
        checked = run("env", "-C", self.assets, "sha256sum", "--check", "SHA256SUMS")
        self.assertEqual(checked.count(": OK"), 2)

    def test_package_of_another_commit_or_with_local_changes_is_not_published(self) -> None:
        for build in ("0000000", f"{self.commit[:7]}.d20270101000000"):
            done = self.script("release", "collect", self.assets, self.package(build))
            self.assertIn("is not ood's package for this commit", done.stderr)
            self.assertEqual((done.returncode, self.assets.exists()), (1, False))

    def test_unusable_url_is_not_announced(self) -> None:
        self.script("release", "collect", self.assets, self.package())
        for url in ("/srv/packages", f"{self.url}/a b", self.url.replace("//", "//a:secret@")):
            self.assertIn(
                "the URL must", self.script("release", "announce", self.assets, url).stderr
            )
        self.assertEqual(self.git("ls-remote", "origin", "refs/packages/*"), "")


class DownloadTests(ForgeTestCase):
    def assert_downloads(self, package: Path) -> None:
        done = self.script("download", self.target)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertEqual(
            [file.read_bytes() for file in self.target.iterdir()], [package.read_bytes()]
        )

    def assert_gives_up(self, reason: str) -> None:
        done = self.script("download", self.target)
        self.assertIn(reason, done.stderr)
        self.assertEqual((done.returncode, os.listdir(self.target)), (1, []))

    def set_limit(self, name: str, value: int) -> None:
        """Lower a limit of the script, without git seeing a local change."""
        self.git("update-index", "--assume-unchanged", "scripts/download")
        script = self.clone / "scripts/download"
        script.write_text(re.sub(rf"(?m)^{name}=\d+", f"{name}={value}", script.read_text()))

    def silent_server(self) -> tuple[socket.socket, str]:
        listener = socket.create_server(("127.0.0.1", free_port()))
        self.addCleanup(listener.close)
        listener.settimeout(PATIENCE_SECONDS)
        return listener, f"127.0.0.1:{listener.getsockname()[1]}"

    def others(self) -> list[Path]:
        return [self.package(release="1~buzz"), self.package(architecture="m68k")]

    def test_package_for_this_release_and_architecture_is_chosen(self) -> None:
        package = self.package()
        self.publish(*self.others(), package)
        (self.clone / "install.log").touch()
        self.assert_downloads(package)

    def test_packages_of_other_systems_are_not_used(self) -> None:
        self.publish(*self.others())
        self.assert_gives_up("no package for this system")

    def test_package_of_an_earlier_commit_is_not_used(self) -> None:
        self.publish(self.package())
        commit_sources(self.clone, {"ood/new.py": ""})
        self.assert_gives_up("no package for this commit")

    def test_local_changes_need_a_build(self) -> None:
        self.publish(self.package())
        (self.clone / "ood").mkdir()
        for name in ("ood/new.py", "scripts/release"):
            (self.clone / name).write_text("changed")
            self.assert_gives_up("local changes")
            (self.clone / name).unlink()

    def test_copy_without_an_origin_or_without_git_needs_a_build(self) -> None:
        self.git("remote", "remove", "origin")
        self.assert_gives_up("has no origin")
        shutil.rmtree(self.clone / ".git")
        self.assert_gives_up("not a git clone")

    def test_replaced_package_is_refused_even_with_new_checksums_beside_it(self) -> None:
        self.publish(self.package())
        (asset,) = self.assets.glob("*.deb")
        asset.write_bytes(asset.read_bytes().replace(b"Description: c", b"Description: d"))
        (self.assets / "SHA256SUMS").write_text(
            run("env", "-C", self.assets, "sha256sum", asset.name)
        )
        self.assert_gives_up(REFUSED)

    def test_list_that_names_another_commits_package_is_refused(self) -> None:
        self.publish(self.package())
        commit_sources(self.clone, {"ood/new.py": ""})
        references = (f"refs/packages/{name}" for name in (self.git("rev-parse", "@"), self.commit))
        run("git", "-C", self.origin, "update-ref", *references)
        self.assert_gives_up(REFUSED)

    def test_oversized_or_missing_package_is_not_used(self) -> None:
        self.publish(self.package())
        self.set_limit("PACKAGE_MIB_MAX", 1)
        (asset,) = self.assets.glob("*.deb")
        os.truncate(asset, 2 << 20)
        self.assert_gives_up("couldn't be downloaded")
        asset.unlink()
        self.assert_gives_up("couldn't be downloaded")

    def test_silent_web_server_or_origin_is_given_up(self) -> None:
        _, address = self.silent_server()
        self.publish(self.package(), url=f"http://{address}")
        self.set_limit("SILENCE_SECONDS_MAX", 3600)
        self.set_limit("DOWNLOAD_SECONDS_MAX", 1)
        self.assert_gives_up("couldn't be downloaded")
        self.git("remote", "set-url", "origin", f"http://{address}/ood.git")
        self.set_limit("ORIGIN_SECONDS_MAX", 1)
        self.assert_gives_up(UNREACHABLE)

    def test_nothing_asks_for_a_password(self) -> None:
        """The stand-in for ssh asks on the terminal, as a jump host's does despite BatchMode."""
        ssh = self.place / "ssh"
        ssh.write_text("#!/bin/sh\necho Password: >/dev/tty && read -r _ </dev/tty\n")
        ssh.chmod(0o755)
        private = GitServer(self, self.origin).url
        for url in (re.sub("ci:.*@", "", private), "git@127.0.0.1:ood.git"):
            self.git("remote", "set-url", "origin", url)
            with Terminal(
                str(self.target),
                environment={**ENVIRONMENT, "PATH": f"{self.place}:{os.environ['PATH']}"},
                program=("sh", str(self.clone / "scripts/download")),
            ) as terminal:
                self.assertEqual(terminal.ended({}, PATIENCE_SECONDS), 1)
            self.assertRegex(terminal.seen, f"^The origin is {UNREACHABLE}[^\n]*\n$")

    def test_token_is_in_no_command_line_and_interruption_leaves_no_process(self) -> None:
        listener, address = self.silent_server()
        self.git("remote", "set-url", "origin", f"http://ci:s3cret@{address}/ood.git")
        self.set_limit("ORIGIN_SECONDS_MAX", 3600)
        command = ["sh", self.clone / "scripts/download", self.target]
        with psutil.Popen(command, env=ENVIRONMENT, stderr=subprocess.PIPE) as script:
            with listener.accept()[0] as connection:
                words = [" ".join(child.cmdline()) for child in script.children(recursive=True)]
                script.send_signal(signal.SIGTERM)
                connection.settimeout(PATIENCE_SECONDS)
                while connection.recv(4096):  # until git has ended
                    pass
            output = script.communicate()[1]
        self.assertIn(f"http://{address}/ood.git", words[-1])
        self.assertNotIn("s3cret", f"{words} {output}")

    def test_root_leaves_another_users_clone_unchanged(self) -> None:
        if os.geteuid() != 0:
            self.skipTest("this needs root")

        def files() -> dict[Path, tuple[int, int]]:
            return {p: (p.stat().st_uid, p.stat().st_mtime_ns) for p in self.clone.rglob("*")}

        package = self.package()
        self.publish(package)
        run("chown", "-R", f"{OTHER_USER}:{OTHER_USER}", self.clone, self.origin)
        before = files()
        self.assert_downloads(package)
        self.assertEqual(files(), before)


class WorkflowTests(SynchronousTestCase):
    def test_jobs_that_can_publish_wait_for_all_others(self) -> None:
        workflow = yaml.safe_load((ROOT / ".github/workflows/release.yml").read_text())
        jobs = workflow["jobs"]

        def awaited(name: str) -> set[str]:
            needs = jobs[name].get("needs", [])
            needs = [needs] if isinstance(needs, str) else needs
            return set(needs).union(*map(awaited, needs))

        self.assertEqual(workflow["permissions"], {"contents": "read"})
        publishing = {name for name, job in jobs.items() if "permissions" in job}
        self.assertTrue(publishing)
        for name in publishing:
            self.assertEqual(awaited(name) - publishing, jobs.keys() - publishing, name)
