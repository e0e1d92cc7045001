"""The manual's commands for restoring one table, run from the manual."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.plugins.ood_databases import SYSTEMD
from tests.support.databases import NO_POSTGRES, NO_REDIS
from tests.support.ood import COMMAND_SECONDS, PROGRAMS, RunningOod

MANUAL = Path(__file__).parents[3] / "docs/reference/postgres.md"
SERVER = "require('node:http').createServer((_, r) => r.end()).listen(process.env.PORT)"
TABLES = """
CREATE TABLE orders (id serial PRIMARY KEY, item text UNIQUE, state text DEFAULT 'new');
CREATE INDEX by_state ON orders (state);
CREATE TABLE payments (paid int REFERENCES orders);
CREATE TABLE booked (item text);
CREATE FUNCTION book() RETURNS trigger LANGUAGE plpgsql
    AS 'BEGIN INSERT INTO booked VALUES (new.item); RETURN new; END';
CREATE TRIGGER book BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION book();
CREATE TRIGGER unused BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION book();
ALTER TABLE orders DISABLE TRIGGER unused;
INSERT INTO orders (item) VALUES ('tea'), ('cheese');
"""
DEFINITION = """
SELECT indexdef FROM pg_indexes WHERE schemaname = 'public' ORDER BY 1;
SELECT conname FROM pg_constraint WHERE connamespace = 'public'::regnamespace ORDER BY 1;
SELECT tgname, tgenabled FROM pg_trigger WHERE NOT tgisinternal ORDER BY 1;
"""


def _missing() -> str | None:
    if os.geteuid() == 0 and SYSTEMD.is_dir():
        return "root's databases would be in this machine's own server"
    return (
        NO_POSTGRES
        or NO_REDIS
        or (None if shutil.which("restic") else "restic (apt install restic)")
    )


class RecipeTests(SynchronousTestCase):
    skip = _missing()

    def shell(self, script: str, text: str = "") -> str:
        environment = self.service.environment
        done = subprocess.run(
            ["/bin/sh", "-ec", script.replace("/root/", f"{self.service.directory}/")],
            input=text,
            env={**environment, "PATH": f"{PROGRAMS}:{environment['PATH']}"},
            cwd=self.service.directory,
            capture_output=True,
            text=True,
            timeout=COMMAND_SECONDS,
            check=False,
        )
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def sql(self, text: str) -> list[str]:
        return (
            self.shell("ood database shell shop.example postgres", text).replace("|", " ").split()
        )

    def test_deleted_rows_and_a_dropped_table_come_back(self) -> None:
        section = MANUAL.read_text().partition("## Restoring one table")[2]
        fetch, rows, table = re.findall(r"```\n(.*?)```", section, re.DOTALL)
        enter = fetch.splitlines()[-1]
        service = self.service = RunningOod()
        self.addCleanup(service.close)
        service.start()
        site = service.directory / "site"
        site.mkdir()
        (site / "app.js").write_text(SERVER)
        place = ("--cwd", str(site), "--script", "app.js")
        service.ood("init", "shop.example", *place, "--database", "redis,postgres")
        self.sql(TABLES)
        definition = self.sql(DEFINITION)
        service.ood("backup")
        self.shell(fetch)
        listing = "COPY (SELECT * FROM orders ORDER BY id) TO STDOUT CSV"

        self.sql("DELETE FROM orders WHERE id = 2; UPDATE orders SET state = 'sent'")
        self.shell(f"{enter}\n{rows}")
        self.assertEqual(self.sql(listing), ["1,tea,sent", "2,cheese,new"])
        self.assertEqual(self.sql("COPY booked TO STDOUT"), ["tea", "cheese"])
        self.assertEqual(self.sql(DEFINITION), definition)

        self.sql("DROP TABLE orders CASCADE")
        self.shell(f"{enter}\n{table}")
        self.sql("INSERT INTO orders (item) VALUES ('milk')")
        self.assertEqual(self.sql(listing), ["1,tea,new", "2,cheese,new", "3,milk,new"])
        self.assertEqual(self.sql(DEFINITION), definition)
