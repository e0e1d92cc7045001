"""The README of an app's archive, and the files with which it runs the app without ood."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from shlex import join, quote

from ood.deploy.nodes.releases import NPM_REGISTRY
from ood.model.apps.types import JOB, STATIC
from ood.model.data.app_archive import DATA, DATABASES, ArchivedDatabase, ArchiveManifest
from ood.model.data.engines import PORTS, SQL, TITLES
from ood.model.deployment.release import BUFFERED_BODY_BYTES
from ood.model.document import ACCESS_RULE_KEYS, EVERY_REQUEST, App
from ood.model.values import placeholders

RUN = "run"
PORT, REDIS_PORT = 3000, 6380
"""The app gets a Redis of its own, beside any that the server has."""
USER_LENGTH_MAX = 32

_RUN = """\
#!/bin/bash
# Starts the app. With arguments, runs that command with the app's variables instead.
set -e
app_root=$(dirname "$(readlink -f "$0")")
. "$app_root/server.env"
cd "$app_root"/{directory}
set -a
HOME=$app_root/data NODE_ENV=production NODE_APP_INSTANCE=0 PORT=$app_port
PATH=$app_root/node/bin:$PWD/node_modules/.bin:$PATH
. "$app_root/app.env"
[ $# = 0 ] || exec "$@"
exec {command}
"""
_MAIL = """\
# To let the app send mail, fill these in. smtp_url is like smtps://USER:PASSWORD@HOST:465
smtp_url= smtp_from=
smtp_host= smtp_port=465 smtp_user= smtp_password=''
smtp_secure=true smtp_starttls=false smtp_plaintext=false
"""
_NODE = """\
node --version | grep '^v{major}\\.' || {{
    arch=$(uname -m | sed 's/x86_64/x64/; s/aarch64/arm64/')
    curl -fo node.tar "https://nodejs.org/dist/v{version}/node-v{version}-linux-$arch.tar.xz" ||
        curl -fo node.tar "{registry}/node-linux-$arch/-/node-linux-$arch-{version}.tgz"
    mkdir -p node && tar -xf node.tar -C node --strip-components=1 --no-same-owner
}}"""
_UNIT = """\
cat >/etc/systemd/system/{unit}.service <<END
[Unit]
After=network.target {after}
[Service]
User={user}
ExecStart={command}
Restart=always
RestartSec=2
[Install]
WantedBy=multi-user.target
END
systemctl enable --now {unit}"""
_NGINX = """\
chmod a+rX -R {code} data
cat >/etc/nginx/conf.d/{user}.conf <<END
server {{
    listen 127.0.0.1:$app_port;
    root "$PWD/{root}";
    location ~ /\\.(?!well-known/) {{ return 404; }}
    location / {{ try_files \\$uri \\$uri.html \\$uri/{index} {fallback}; }}
}}
END
systemctl restart nginx"""
_PACKAGES = {"postgres": "postgresql", "mariadb": "mariadb-server", "redis": "redis-server"}
_LOADS = {
    "postgres": """\
runuser -u postgres -- env -C / psql -v ON_ERROR_STOP=1 <<END
CREATE USER "$postgres_user" PASSWORD '$postgres_password';
CREATE DATABASE "$postgres_database" OWNER "$postgres_user";
\\c "$postgres_database"{extensions}
END
pg_restore --list {dump} | grep -v ' COMMENT - EXTENSION ' >databases/postgres.list
PGPASSWORD=$postgres_password pg_restore --no-owner --no-privileges -L databases/postgres.list \\
    -h "$postgres_host" -p "$postgres_port" -U "$postgres_user" -d "$postgres_database" {dump}""",
    "mariadb": """\
mariadb <<END
CREATE DATABASE $mariadb_database CHARACTER SET utf8mb4;
CREATE USER $mariadb_user@'$mariadb_host' IDENTIFIED BY '$mariadb_password';
GRANT ALL ON $mariadb_database.* TO $mariadb_user@'$mariadb_host';
END
sed -E '/^(\\/\\*!|CREATE )/s/DEFINER=`[^`]*`@`[^`]*`//; /^ALTER DATABASE /s/`[^`]*`//' {dump} |
    MYSQL_PWD=$mariadb_password mariadb --max-allowed-packet=1G \\
    -h "$mariadb_host" -P "$mariadb_port" -u "$mariadb_user" "$mariadb_database\"""",
    "mongodb": 'mongorestore --host "$mongodb_host:$mongodb_port" --archive={dump}',
    "redis": """\
install -d -m 700 -o {user} redis
install -m 600 -o {user} {dump} redis/dump.rdb
cat >redis/redis.conf <<END
bind $redis_host
port $redis_port
requirepass $redis_password
dir "$PWD/redis"
save 60 1
END""",
}
_SCHEMES = {"mariadb": "mysql"}
_OF_PROXY = (*EVERY_REQUEST, *ACCESS_RULE_KEYS, "frontend", "directories", "hiddenFiles")
_PART = re.compile(r"(\{[\w.:]+\})")
_ROOT = "{app_root}"


@dataclass(frozen=True)
class Instructions:
    """Writes the files for one app.

    :ivar app: its settings, as in the archive.
    :ivar mail: the variables that it gets while it has a mail server.
    :ivar node: its version of Node.js; empty if that is unknown.
    """

    manifest: ArchiveManifest
    app: App
    mail: Mapping[str, str]
    node: str
    url: str

    def files(self) -> dict[str, str]:
        """Return the files' content by path."""
        files = {"README.md": "\n\n".join(self._readme()) + "\n"}
        files["server.env"] = "".join(self._server_variables())
        if self.app.is_program:
            files[RUN] = _RUN.format(directory=quote(self._directory), command=self._command())
            files["app.env"] = self._variables()
            commands = {f"cron-{name}": job.command for name, job in self.app.cron_jobs.items()}
            commands |= {f"worker-{k}": text for k, text in self.app.background_workers.items()}
            files |= {f"tasks/{name}": f"{text}\n" for name, text in commands.items()}
        return files

    @property
    def _user(self) -> str:
        return re.sub("[^a-z0-9]", "_", f"app_{self.manifest.name}")[:USER_LENGTH_MAX]

    @property
    def _directory(self) -> str:
        return "/".join(filter(None, (self.manifest.code, self.manifest.directory)))

    def _command(self) -> str:
        app = self.app
        start = app.deployed_start if app.release and len(app.deployed_start) > 1 else ()
        program, script, *args = start or (app.interpreter, app.script or "", *app.args)
        words = {
            "node": ("node", *app.node_args, script),
            "npm": ("npm", "run", script or "start", "--"),
            "none": (script if "/" in script else f"./{script}",),
        }.get(program, (program, script))
        return " ".join(map(self._word, (*words, *args)))

    def _word(self, text: str) -> str:
        """Return a value as a shell word, in which variables replace the placeholders."""
        for old in sorted(self.manifest.paths, key=len, reverse=True):
            place = f"{_ROOT}/{self.manifest.paths[old]}".replace("\\", r"\\")
            text = re.sub(rf"(?<![\w.}}-]){re.escape(old)}(?![\w.-])", place, text)
        known = {
            _ROOT: '"$app_root"',
            placeholders.DATA: f'"$app_root"/{DATA}',
            placeholders.PORT: '"$app_port"',
            placeholders.URL: '"$app_url"',
            placeholders.ORIGINS: '"$app_url"',
            placeholders.HOSTS: '"$app_hosts"',
            placeholders.BODY_LIMIT: str(self.app.body_limit or BUFFERED_BODY_BYTES),
            placeholders.INSTANCE: "0",
        }

        def word(part: str) -> str:
            if part not in known and placeholders.find_placeholders(part):
                return f'"${part.replace(".", "_")}"'
            return known.get(part) or quote(placeholders.unescape(part))

        return "".join(map(word, filter(None, _PART.split(text)))) or "''"

    def _variables(self) -> str:
        def lines(env: Mapping[str, str]) -> str:
            return "".join(f"{name}={self._word(value)}\n" for name, value in env.items())

        usual = {k: v for k, v in self.app.env.items() if not placeholders.MAIL.search(v)}
        mail = f'if [ -n "$smtp_url$smtp_host" ]; then\n{lines(self.mail)}fi\n' if self.mail else ""
        return f"# The app's variables, for Bash.\n{lines(usual)}{mail}"

    def _server_variables(self) -> Iterator[str]:
        yield "# What depends on this server. The README fills in the databases' passwords.\n"
        hosts = ",".join(self.app.hosts(self.manifest.name))
        yield f"app_port={PORT}\napp_url={quote(self.url)}\napp_hosts={quote(hosts)}\n"
        for database in self.manifest.databases:
            engine = database.engine
            is_redis, has_login = engine == "redis", engine != "mongodb"
            login = f"${engine}_user:${engine}_password@" if has_login else ""
            address = f"${engine}_host:${engine}_port/${engine}_database"
            values = {
                "host": "127.0.0.1",
                "port": REDIS_PORT if is_redis else PORTS.get(engine, ""),
                "database": self._user if engine in SQL else quote(database.name),
                "user": "default" if is_redis else self._user if has_login else "",
                "password": "NEW_PASSWORD" if has_login else "",
                "url": f"{_SCHEMES.get(engine, engine)}://{login}{address}",
            }
            yield "".join(f"{engine}_{key}={value}\n" for key, value in values.items())
        if self.mail:
            yield _MAIL

    def _readme(self) -> Iterator[str]:
        name, manifest = self.manifest.name, self.manifest
        yield f"# {name}"
        yield (
            f"The app's code is in `{manifest.code}`, the files that it has written are there and "
            f"in `{DATA}`, and any dumps are in `{DATABASES}`. ood exported it at {manifest.time}. "
            "Keep the archive private: it has the app's own secrets."
        )
        if manifest.missing:
            yield "## What is left out"
            yield "\n".join(f"- {text[0].upper()}{text[1:]}" for text in manifest.missing)
        yield "## Run it with ood"
        yield f"    sudo ood init {quote(name)} ARCHIVE\n    sudo ood start {quote(name)}"
        yield "## Run it without ood"
        yield (
            "These commands are for Debian or Ubuntu. Run them in one root shell (`sudo -i`), in "
            f"the unpacked archive, where the app then stays:\n\n"
            f"    tar -xf ARCHIVE -C /srv && cd /srv/{name}"
        )
        yield "Check the port and the public URL in `server.env` first."
        for text, commands in self._steps():
            yield f"{text}\n\n```sh\n{commands}\n```"
        yield from self._remarks()

    def _steps(self) -> Iterator[tuple[str, str]]:
        app, user, code = self.app, self._user, self.manifest.code
        engines = [database.engine for database in self.manifest.databases]
        packages = [*filter(None, map(_PACKAGES.get, engines)), *app.system_packages]
        packages += ["nginx"] if app.type == STATIC else ["curl", "openssl", "xz-utils"]
        packages += ["cron"] if app.cron_jobs or app.schedule else []
        install = f"apt-get update && apt-get install {join(packages)}"
        if app.type == STATIC:
            yield "Install nginx:", install
            root = "/".join(filter(None, (self._directory, app.root)))
            fallback = f"/{app.fallback}" if app.fallback else "=404"
            site = {"root": root, "index": app.index, "fallback": fallback}
            site = {key: re.sub(r"[\\$`]", r"\\\g<0>", text) for key, text in site.items()}
            setup = _NGINX.format(user=user, code=code, **site)
            yield "Serve its files:", f". ./server.env\nchmod 711 . */\n{setup}"
            return
        if self.node:
            major = self.node.partition(".")[0]
            install += "\n" + _NODE.format(major=major, version=self.node, registry=NPM_REGISTRY)
        mongodb = " Install MongoDB and its tools too, by MongoDB's own instructions."
        yield f"Install the programs that it needs.{mongodb * ('mongodb' in engines)}", install
        yield (
            "Create its user and passwords:",
            f'useradd --system --user-group --home-dir "$PWD/{DATA}" {quote(user)}\n'
            'sed -i "s/=NEW_PASSWORD$/=$(openssl rand -hex 24)/" server.env && . ./server.env\n'
            f"chown -R {quote(user)}: {quote(code.partition('/')[0])} {DATA}\n"
            f"chgrp {quote(user)} . run *.env && chmod 750 . run && chmod 640 *.env"
            + f"\nchgrp -R {quote(user)} tasks && chmod -R g+rX tasks"
            * bool(app.cron_jobs or app.background_workers),
        )
        yield from map(self._load, self.manifest.databases)
        yield "Start it, now and at each boot:", "\n".join(self._services(engines))

    def _load(self, database: ArchivedDatabase) -> tuple[str, str]:
        dump = f"{DATABASES}/{database.file}"
        extensions = "".join(
            f'\nCREATE EXTENSION IF NOT EXISTS "{name}" CASCADE;'
            for name in self.app.postgres_extensions
        )
        commands = _LOADS.get(database.engine, "# Use its own client to load {dump}")
        title = TITLES.get(database.engine, database.engine)
        return f"Load {title}:", commands.format(dump=dump, user=self._user, extensions=extensions)

    def _services(self, engines: list[str]) -> Iterator[str]:
        app, user = self.app, self._user
        units = {"postgres": "postgresql", "mongodb": "mongod", "redis": f"{user}-redis"}
        after = " ".join(f"{units.get(engine, engine)}.service" for engine in engines)
        commands = {"-redis": "redis-server $PWD/redis/redis.conf"} if "redis" in engines else {}
        commands |= {} if app.type == JOB else {"": f"$PWD/{RUN}"}
        jobs = [(app.schedule, f"$PWD/{RUN}")] if app.schedule else []
        if app.run_tasks:
            task = f"$PWD/{RUN} sh $PWD/tasks"
            commands |= {f"-worker-{k}": f"{task}/worker-{k}" for k in app.background_workers}
            jobs += ((job.schedule, f"{task}/cron-{k}") for k, job in app.cron_jobs.items())
        for suffix, command in commands.items():
            needed = "" if suffix == "-redis" else after
            yield _UNIT.format(unit=user + suffix, user=user, after=needed, command=command)
        if jobs:
            lines = (f"{' '.join(when.split()[-5:])} {user} {command}" for when, command in jobs)
            yield "\n".join((f"cat >/etc/cron.d/{user} <<END", *lines, "END"))

    def _remarks(self) -> Iterator[str]:
        app = self.app
        if self.manifest.platform:
            yield (
                f"Its packages were built for {self.manifest.platform}. On another platform, run "
                f"`runuser -u {self._user} ./run npm rebuild`."
            )
        schedules = [job.schedule for job in app.cron_jobs.values()] + [app.schedule or ""]
        zones = {app.timezone, *(job.timezone for job in app.cron_jobs.values())} - {None}
        if any(schedules) and (zones or any(re.search(r"( \S+){5}|[L#]", s) for s in schedules)):
            yield "Check the schedules: cron has no time zones, seconds, L or #."
        if not app.serves_http:
            return
        yield (
            f"Check it with `curl -i -H 'X-Forwarded-Proto: https' localhost:{PORT}`. **Keep that "
            "port closed in the firewall,** and put a web server in front of it. HTTPS and backups "
            "are now up to you."
        )
        if keys := sorted({*_OF_PROXY} & self.manifest.settings.keys()):
            yield (
                f"**That web server has to apply these settings, as ood did: {', '.join(keys)}.** "
                "Their values are in `ood-archive.json`."
            )
