"""An administrator installs the origin's package on a bare Debian, without curl or Python."""

from __future__ import annotations

import shutil
import subprocess
import sys

from twisted.trial.unittest import SynchronousTestCase

from tests.support import debian
from tests.support.package import built_package

FORGE = """
    apt-get update; apt-get install --no-install-recommends git; apt-get purge curl
    mv /srv/ood /srv/origin; cd /srv/origin
    git init -q; git add .; git -c user.name=a -c user.email=a@b commit -qm ood
    git clone -q . /srv/ood; cd /srv/ood
    dpkg-deb --raw-extract /srv/built.deb /srv/package
    sed -i "/^Version/s/+.*~12/+g$(git rev-parse HEAD | cut -c -7)~12/" /srv/package/DEBIAN/control
    dpkg-deb -Znone --build /srv/package
    sh scripts/release collect /srv/assets /srv/package.deb
    sh scripts/release announce /srv/assets http://127.0.0.1:8000
    useradd -m admin; echo 'admin ALL=NOPASSWD: ALL' >/etc/sudoers.d/admin
    chown -R admin: /srv/origin /srv/ood
    """
"""The tests' package is relabelled as that of a new commit."""
INSTALL = "cd /srv/ood; runuser -u admin -- sudo sh scripts/install"
WILL_BUILD = "The package will be built here"


class PublishedTests(SynchronousTestCase):
    def setUp(self) -> None:
        package = built_package()
        if "~12~" not in package.name:
            self.skipTest("the package is not for Debian 12")
        self.server = server = debian.with_source(self, pythons=())
        shutil.copy(package, server.root / "srv/built.deb")
        server.boot()
        server.run(FORGE)
        serve = [sys.executable, "-m", "http.server", "-b", "127.0.0.1", "-d"]
        web = subprocess.Popen(
            [*server.enter("--net"), *serve, server.root / "srv/assets"],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        self.addCleanup(web.wait)
        self.addCleanup(web.terminate)
        server.wait_for("ss -Hltn | grep :8000")

    def test_only_a_verified_package_is_installed_and_nothing_is_built(self) -> None:
        """There are no wheels here, so a build fails as soon as it has begun."""
        run = self.server.run
        output = run(INSTALL)
        self.assertIn("ood is running", output)
        self.assertNotIn(WILL_BUILD, output)
        run("! command -v cc")
        self.assertEqual(run("find /srv/ood ! -user admin"), "")

        output = run(f"{INSTALL} --no-compile", status=1)
        self.assertIn("Building ood", output)
        self.assertNotIn("published", output)

        run("cp /srv/built.deb /srv/assets/ood_*.deb")
        output = run(debian.with_little_memory(INSTALL), status=1)
        self.assertRegex(output, f"(?s)failed verification.*{WILL_BUILD}.*ood wasn't changed")
