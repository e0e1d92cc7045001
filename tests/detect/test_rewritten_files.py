"""Which code shows, before it runs, that an app keeps its data in one file."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.detect.core.project import Project
from ood.detect.request import RUNNING, AnalysisRequest, StartScript
from ood.detect.runtime.analysis import analyse_runtime
from ood.detect.runtime.facts import RuntimeFacts
from tests.detect.support import Tree, package

LOAD = "const data = JSON.parse(fs.readFileSync(FILE));"
SAVE = "function save() { fs.writeFileSync(FILE, JSON.stringify(data)) }"


def facts_of(code: str, *packages: str) -> RuntimeFacts:
    files = Tree({"package.json": package(*packages), "server.js": code})
    request = AnalysisRequest(stage=RUNNING, root="", app="shop", start=StartScript("server.js"))
    return analyse_runtime(Project(files), request)


class RewrittenFileTests(SynchronousTestCase):
    def test_file_is_found_however_its_path_is_spelled(self) -> None:
        for path in (
            "'./data/db.json'",
            "path.join(__dirname, 'data', 'db.json')",
            "path.join(DATA, 'db.json'), DATA = path.resolve(process.cwd(), 'data')",
            "`${__dirname}/data/db.json`",
            "process.env.DB_FILE || 'data/db.json'",
        ):
            found = facts_of(f"const FILE = {path}; {LOAD} {SAVE}")
            self.assertEqual(found.rewritten_file, "data/db.json", path)

    def test_defaults_logs_caches_and_fallbacks_are_left_out(self) -> None:
        named = "const FILE = 'db.json';"
        for code in (
            f"{named} {SAVE}",
            f"{named} {LOAD} function add() {{ fs.appendFileSync(FILE, JSON.stringify(data)) }}",
            f"{named} {LOAD} {SAVE.replace('{ fs', '{ if (!fs.existsSync(FILE)) fs')}",
            f"{named} {SAVE.replace('{ fs', '{ try { return fs.readFileSync(FILE) } catch {} fs')}",
            f"const FILE = 'cache/rates.json'; {LOAD} {SAVE}",
        ):
            self.assertEqual(facts_of(code).rewritten_file, "", code)
        self.assertEqual(facts_of(f"{named} {LOAD} {SAVE}", "pg").rewritten_file, "")

    def test_computed_names_are_records(self) -> None:
        for path in ("`users/${id}.json`", "path.join('users', id, 'profile.json')"):
            load = f"const load = (id) => fs.readFileSync({path});"
            found = facts_of(
                f"{load} const save = (id) => fs.writeFile({path}, JSON.stringify(id))"
            )
            self.assertEqual((found.rewritten_file, found.writes_records), ("", True), path)


class OwnWriteTests(SynchronousTestCase):
    def test_writes_in_the_apps_directory_are_found(self) -> None:
        for code in (
            "fs.appendFileSync(path.join(__dirname, 'visits.log'), line)",
            "fs.promises.writeFile(`notes/${name}`, text)",
            "new DatabaseSync('shop.db')",
            "multer({ dest: 'uploads/' })",
        ):
            self.assertEqual(facts_of(code).own_write, "server.js:1", code)
        self.assertEqual(facts_of("", "lowdb").own_write, "lowdb")

    def test_reads_and_writes_elsewhere_are_left_out(self) -> None:
        for code in (
            LOAD,
            "fs.writeFileSync('/tmp/report.csv', text)",
            "fs.writeFileSync(path.join(os.tmpdir(), name), text)",
            "multer({ storage: multer.memoryStorage() }); config.db",
        ):
            self.assertEqual(facts_of(code, "pg").own_write, "", code)
