"""A restore in a cluster brings back a release with the files that the site wrote into it."""

from __future__ import annotations

from tests.integration.cluster.case import MachinesCase
from tests.support.http import get

SERVER = """
const fs = require('fs')
require('http').createServer((request, response) => {
  if (request.url === '/upload') {
    fs.mkdirSync('uploads')
    fs.writeFileSync('uploads/picture', '')
  }
  response.end(`${fs.existsSync('uploads/picture')}`)
}).listen(process.env.PORT)
"""


class RestoredReleaseTests(MachinesCase):
    names = ("server1",)
    programs = ("etcd", "restic")
    disks = True

    def test_uploads_survive_the_restore_of_an_earlier_release(self) -> None:
        self.machines.form()
        machine = self.machines["server1"]
        source = machine.directory / "source"
        source.mkdir()
        (source / "server.js").write_text(SERVER)
        machine.ood("init", "shop", str(source), "--default")
        machine.ood("start", "shop")
        with machine.network():
            get(80, "shop", "/upload", address=machine.address)
        machine.ood("backup")
        machine.ood("deploy", "shop")
        machine.ood("restore", "shop", "--yes")
        with machine.network():
            self.assertEqual(get(80, "shop", address=machine.address).body, b"true")
