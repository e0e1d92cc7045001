"""The life of a server with the Debian package. ``test_installed.py`` runs this in a container."""

from __future__ import annotations

from pathlib import Path

from ood.common.paths import SYSTEM_BACKUPS, SYSTEM_HOME
from tests.support.container import GIVEN
from tests.support.guest import prepare, purge_with_data, run, visitors
from tests.support.http import Client, get
from tests.support.ood import wait_until

APP = "notes"
HOST = "notes.localhost"
SOURCE = Path("/srv/notes")
KEEP_ALIVE, SHORT = 4, 2
SERVER = """\
const { execFileSync } = require('child_process');
const fs = require('fs');
const sql = (query) => String(execFileSync('psql', ['-XAtc', query, process.env.DATABASE_URL]));
sql('CREATE TABLE IF NOT EXISTS notes (name text)');
fs.mkdirSync('uploads', { recursive: true });
const server = require('http').createServer(async (request, response) => {
  let body = '';
  for await (const chunk of request) body += chunk;
  if (request.url !== '/notes') return response.end(`${request.url} ${body.length}`);
  if (request.method === 'POST') {
    sql(`INSERT INTO notes VALUES ('${body}')`);
    fs.writeFileSync(`uploads/${body}.txt`, body);
  }
  response.end(JSON.stringify({
    version: VERSION,
    rows: sql('SELECT name FROM notes ORDER BY name').match(/.+/g),
    uploads: fs.readdirSync('uploads').map((name) => fs.readFileSync(`uploads/${name}`, 'utf8')),
  }));
});
server.keepAliveTimeout = 120_000;
server.listen(process.env.PORT);
"""
"""Stores each note as a row and as a file, and answers ``Load``. With psql it needs no registry."""


def write_source(version: int) -> None:
    SOURCE.mkdir(exist_ok=True)
    (SOURCE / "package.json").write_text('{"scripts": {"start": "node server.js"}}')
    (SOURCE / "server.js").write_text(SERVER.replace("VERSION", str(version)))


def add_note(name: str) -> None:
    with Client(80, HOST) as client:
        answer = client.ask("/notes", method="POST", body=name.encode())
    assert answer.status == 200, answer


def assert_notes(*names: str, version: int = 2) -> None:
    answer = get(80, HOST, "/notes")
    assert answer.status == 200, answer
    assert answer.json() == {"version": version, "rows": [*names], "uploads": [*names]}, answer


def set_up_server() -> None:
    run("ln", "-sf", f"{GIVEN}/node", "/usr/local/bin/node")
    servers = Path("/usr/lib/postgresql").glob("*/bin/initdb")
    version = max(int(path.parents[1].name) for path in servers)
    run("pg_createcluster", "--start", "--locale=C.UTF-8", str(version), "main")


def install() -> str:
    output = run("dpkg", "--install", f"{GIVEN}/ood.deb")
    assert "ood is running and starts at boot" in output, output
    run("systemctl", "is-enabled", "ood")
    return output


def deploy() -> None:
    write_source(1)
    run("ood", "init", APP, str(SOURCE), "--database", "postgres")
    run("ood", "start", APP)
    add_note("a")
    assert_notes("a", version=1)


def update_under_load() -> None:
    write_source(2)
    with visitors(HOST, KEEP_ALIVE, SHORT):
        run("ood", "update", APP)
    assert_notes("a")


def back_up_and_restore() -> None:
    run("ood", "backup")
    add_note("b")
    run("ood", "restore", APP, "--yes")
    assert_notes("a")


def purge_and_reinstall() -> None:
    add_note("c")  # in no backup
    output = run("dpkg", "--purge", "ood")
    assert f"remain in {SYSTEM_HOME}" in output, output
    assert not Path("/opt/ood").exists()
    assert "ActiveState=inactive" in run("systemctl", "show", "ood")
    install()
    wait_until(lambda: get(80, HOST).status == 200, "the app answers again")
    assert_notes("a", "c")
    assert "ProtectProc=invisible" in run("systemctl", "show", "ood")


def purge_with_consent() -> None:
    output = purge_with_data()
    assert not SYSTEM_HOME.exists(), output


def restore_on_a_new_installation() -> None:
    command = f"ood restore --from {SYSTEM_BACKUPS}"
    for output in (install(), run("ood", "status")):
        assert command in output, output
    run(*command.split(), "--yes")
    assert_notes("a")


STEPS = (
    prepare,
    set_up_server,
    install,
    deploy,
    update_under_load,
    back_up_and_restore,
    purge_and_reinstall,
    purge_with_consent,
    restore_on_a_new_installation,
)

if __name__ == "__main__":
    for step in STEPS:
        step()
        print(step.__name__, flush=True)
