"""Apps from npm that need special settings."""

from ood.detect.core.application import (
    FIRST,
    LAST,
    AnyApplication,
    Application,
    application_of,
    only_program,
)
from ood.model.values.placeholders import DATA, PORT, URL

any_application = AnyApplication("any-application", application_of, FIRST + 1)
installed = AnyApplication("installed-application", only_program, LAST)
node_red = Application("node-red", "Node-RED")
verdaccio = Application("verdaccio", "Verdaccio")
json_server = Application(
    "json-server",
    "JSON Server",
    args=("db.json",),
    persistent=("db.json",),
    files={"db.json": '{\n  "posts": [{ "id": "1", "title": "Hello" }]\n}\n'},
)
uptime_kuma = Application("uptime-kuma", "Uptime Kuma", args=("--run",))
http_server = Application(
    "http-server", "http-server", args=("public", "--no-dotfiles"), persistent=("public/",)
)
serve = Application("serve", "serve", args=("public",), persistent=("public/",))
tiddlywiki = Application(
    "tiddlywiki",
    "TiddlyWiki",
    args=("wiki", "--listen"),
    persistent=("wiki",),
    files={
        "wiki/tiddlywiki.info": """{
  "plugins": ["tiddlywiki/tiddlyweb", "tiddlywiki/filesystem"],
  "themes": ["tiddlywiki/vanilla", "tiddlywiki/snowwhite"]
}
"""
    },
)
cloudcmd = Application(
    "cloudcmd",
    "Cloud Commander",
    # It shows files to every visitor, but only those of its own directory, and without a shell.
    args=("--root", "files", "--no-console", "--no-terminal", "--no-config-dialog"),
    persistent=("files/",),
)
ghost = Application(
    "ghost",
    "Ghost",
    script="index.js",
    # It uses MySQL by default, but includes a driver for SQLite.
    env={
        "url": URL,
        "server__port": PORT,
        "database__client": "sqlite3",
        "database__connection__filename": f"{DATA}/ghost.db",
    },
    makes_database=True,
    health="/",
    # Themes aren't persistent: each release brings its own up-to-date copies.
    persistent=tuple(
        f"content/{name}/" for name in ("data", "files", "images", "media", "settings")
    ),
)
directus = Application(
    "directus",
    "Directus",
    script="start.mjs",
    env={"PUBLIC_URL": URL},
    makes_database=True,
    persistent=("uploads/", "extensions/"),
    files={
        "start.mjs": """// Starts Directus once its data base is ready, with a secret that stays.
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';

const { env } = process;
if (!existsSync('.env')) {
  const secret = `${env.HOME}/secret`;
  if (!existsSync(secret)) {
    writeFileSync(secret, randomBytes(32).toString('hex'), { mode: 0o600 });
  }
  env.SECRET ??= readFileSync(secret, 'utf8');
  env.DB_CLIENT ??= 'sqlite3';
  env.DB_FILENAME ??= `${env.HOME}/data.db`;
}
const program = 'node_modules/directus/cli.js';
const [status] = await once(
  spawn(process.execPath, [program, 'bootstrap'], { stdio: 'inherit' }),
  'exit',
);
if (status !== 0) {
  process.exit(status ?? 1);
}
process.argv.splice(2, 0, 'start');
await import(`./${program}`);
"""
    },
)
