"""A clone reaches Unix sockets only where it may write, with the Landlock of Linux 6.1."""

from __future__ import annotations

import json
import shutil
import socket
import tempfile
from pathlib import Path

from tests.sandbox.support import PrivateTmpTestCase

REFUSED = "ECONNREFUSED"
PLACES = ("/run", "/tmp", "/var/lib", "/srv", "/opt", "/dev/shm")


class SocketTests(PrivateTmpTestCase):
    abi = 2

    def directory_in(self, place: str) -> Path:
        directory = Path(tempfile.mkdtemp(prefix="ood-", dir=place))
        self.addCleanup(shutil.rmtree, directory)
        directory.chmod(0o755)
        return directory

    def listening(self, path: Path) -> Path:
        self.addCleanup(socket.create_server(str(path), family=socket.AF_UNIX).close)
        path.chmod(0o777)
        return path

    def test_sockets_that_production_reaches_are_refused_until_allowed(self) -> None:
        directories = [self.directory_in(place) for place in PLACES]
        early = [self.listening(directory / "early") for directory in directories]
        site = self.deployed(allowRead=",".join(map(str, directories)))
        clone = self.cloned(site, "--unisolated")
        late = [self.listening(directory / "late") for directory in directories]
        for path in (*early, *late):
            results = [app.tries("connect", path) for app in (site, clone)]
            self.assertEqual(results, ["done", REFUSED], path)
        for path in (f"/proc/{site.tries('pid')}/root{early[0]}", f"{'../' * 12}{early[0]}"):
            self.assertIn(clone.tries("connect", path), ("EACCES", REFUSED))

        clone.tries("link", directories[1], clone.data / "link")
        clone.set("allowWrite", f"{directories[0]},{{data}}/link")
        self.service.ood("restart", clone.name)
        self.assertEqual([clone.tries("connect", path) for path in early[:2]], ["done", REFUSED])

    def test_clone_works_like_its_original_but_gets_no_links_to_sockets(self) -> None:
        linked = self.listening(self.directory_in("/tmp") / "mysql.sock")
        site = self.deployed()
        clone = self.cloned(site)
        self.assertEqual(
            [app.tries("connect", linked) for app in (site, clone)], ["done", "ENOENT"]
        )
        own = "net.createServer().listen(process.argv[1], function () { const at = this.address();"
        own += "net.connect(at.port ?? at, () => process.exit(console.log('done'))) })"
        for address in ("/tmp/own", clone.data / "own", "0"):
            self.assertEqual(clone.tries("run", "node", "-e", own, address), "done")
        script = f"echo >/dev/null; : <>/dev/ptmx; echo >$TMPDIR/a; ln $TMPDIR/a {clone.data}/a"
        self.assertEqual(clone.tries("run", "sh", "-ec", script), "")
        for command in (("cat", "/etc/resolv.conf"), ("getent", "hosts", "localhost")):
            self.assertEqual(clone.tries("run", *command), site.tries("run", *command))
        self.assertIn("is sandboxed", self.finding(clone)["text"].replace("partly ", ""))
        clone.tries("write", "/srv/file")
        self.assertIn("allowWrite /srv/file", clone.advice("write"))


class WithoutMountsTests(PrivateTmpTestCase):
    """Like a service that was upgraded in place, and still has an older unit's capabilities."""

    wrapper = ("setpriv", "--bounding-set=-sys_admin")

    def test_cloning_needs_consent_and_the_doctor_names_the_remedy(self) -> None:
        site = self.deployed()
        refused = self.service.run("clone", site.name, "staging")
        self.assertRegex(" ".join(refused.stderr.split()), "namespaces.*restart ood.*--unisolated")
        self.assertIsInstance(self.cloned(site, "--unisolated").tries("pid"), int)
        findings = json.loads(self.service.run("doctor", "--json").stdout)["findings"]
        (finding,) = (found for found in findings if found["text"].startswith("clones may"))
        self.assertIn("systemctl restart", finding["fix"])
