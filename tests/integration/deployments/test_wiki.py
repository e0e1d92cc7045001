"""A wiki that refuses symlinks keeps the pages that its users write, edit and delete."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.deployments.test_releases import HOST
from tests.persistent_files.test_handover import put
from tests.support.apps import nodes
from tests.support.http import get
from tests.support.sharedservice import shared_service

SERVER = """
const fs = require('fs'), path = require('path'), top = `${__dirname}/pages`;
const read = (directory) => fs.readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
  const file = `${directory}/${entry.name}`;
  if (entry.isDirectory()) return read(file);
  const text = fs.realpathSync(file) === file ? fs.readFileSync(file, 'utf8') : 'refused';
  return [[path.relative(top, file), text]];
});
const atStart = Object.fromEntries(read(top));
require('http').createServer((request, response) => {
  const [name, text] = request.url.split('?');
  if (text === 'delete') fs.unlinkSync(top + name);
  else if (text) {
    fs.mkdirSync(path.dirname(top + name), { recursive: true });
    fs.writeFileSync(top + name, text);
  }
  response.end(JSON.stringify([atStart, Object.fromEntries(read(top))]));
}).listen(process.env.PORT);
"""
BUSY = """
const fs = require('fs'), { promisify } = require('util');
fs.mkdirSync('uploads', { recursive: true });
fs.openSync('uploads/unfinished', 'a');
const { realpath, realpathSync } = fs;
const forms = [realpathSync, realpathSync.native, promisify(realpath), fs.promises.realpath];
const atStart = Promise.all(forms.map((form) => form('uploads')));
require('http').createServer(async (request, response) => {
  response.end(JSON.stringify([`${__dirname}/uploads`, ...await atStart]));
}).listen(process.env.PORT);
"""


class WikiTests(SynchronousTestCase):
    if not nodes():
        skip = "there is no node"

    def test_directory_that_is_in_use_has_its_real_path_in_the_new_release(self) -> None:
        service = shared_service(self)
        put(service.directory / "wiki", "server.js", text=BUSY)
        service.ood("init", HOST, str(service.directory / "wiki"))
        service.ood("start", HOST)
        service.ood("deploy", HOST)
        own, *real = get(service.http_port, HOST).json()
        self.assertEqual(real, [own] * 4)

    def test_pages_are_as_the_users_left_them_after_update_rollback_and_sharing(self) -> None:
        service = shared_service(self)
        site = service.directory / "wiki"
        put(site, "package.json", text='{"scripts": {"start": "node server.js"}}')
        put(site, "server.js", text=SERVER)
        put(site, "pages/home.md", "pages/sample.md", text="committed")
        service.ood("init", HOST, str(site))
        self.addCleanup(service.run, "delete", HOST, "--purge", "--yes")
        service.ood("start", HOST)
        pages = {"home.md": "edited", "new.md": "mine", "team/plan.md": "ours"}
        for name, text in {**pages, "sample.md": "delete"}.items():
            get(service.http_port, HOST, f"/{name}?{text}")
        for command in (
            ("deploy", HOST),
            ("rollback", HOST),
            ("config", "-a", HOST, "-s", "shared", "pages"),
            ("deploy", HOST),
        ):
            service.ood(*command)
            self.assertEqual(get(service.http_port, HOST).json(), [pages, pages], command)
