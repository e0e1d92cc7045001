"""Helper programs: their calls, and their work for a user who can reach neither Python nor ood."""

import importlib
import os
import re
import shutil
import signal
import socket
import sqlite3
import sys
import tempfile
import zipfile
from contextlib import closing
from pathlib import Path
from typing import get_type_hints
from unittest import skipUnless

from msgspec.structs import replace
from twisted.internet import reactor
from twisted.trial.unittest import TestCase

import ood
from ood.audit.core.scan import ScanRequest
from ood.certs.dns.programs import Lookup, ProviderRequest
from ood.common.userfiles import NOBODY
from ood.control.logs.search_process import LogQuery, SearchRequest
from ood.databases.clients import ClientRunner
from ood.databases.dumps.relay_program import RelayRequest
from ood.databases.mariadb.dump_program import Inspect, MariadbRequest
from ood.databases.mongodb.core import Action, MongodbJob
from ood.databases.postgres.dump_program import DumpJob as PostgresJob
from ood.deploy.archives.entry import UnpackRequest
from ood.deploy.nodes.remote_request import NodeRequest
from ood.detect.request import SOURCES, AnalysisRequest
from ood.diagnostics.data.file_program import FileCheck
from ood.model.data.pruning import PruneOrder
from ood.model.logins import Login
from ood.snapshots.copying.sqlite_program import SqliteRequest
from ood.snapshots.loss_detection.sqlite_stats_program import TablesRequest
from ood.system.accounts import SystemUser
from ood.system.app_sizes import AppFiles, SizeQuery
from ood.system.diskgrowth import GrowthQuery
from ood.system.dns.request import AddressQuery
from ood.system.programs.calling import ProgramCrashError, call_blocking, memory_file
from ood.system.programs.protocol import HelperProgram, HelperProgramError
from tests.deploy.test_releases import run

PACKAGE = Path(ood.__file__).parent
USER = SystemUser("", "/", NOBODY, NOBODY, frozenset(), other=True)
SQL = "CREATE TABLE notes (id int);\n"
PROBE = HelperProgram("the probe", "probe", str, str)
PROBE_SOURCE = """
import os, signal, sys
from ood.system.programs.protocol import HelperProgramError

def main(request: str):
    exec(request, globals())
    return result
"""


def modules_matching(pattern):
    for path in PACKAGE.rglob("*.py"):
        if re.search(pattern, path.read_bytes()):
            yield ".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts)


def declared_programs():
    modules = map(importlib.import_module, modules_matching(rb"HelperProgram\("))
    values = (value for module in modules for value in vars(module).values())
    return {value for value in values if isinstance(value, HelperProgram)}


class DeclarationTests(TestCase):
    def test_each_function_has_the_declared_types(self):
        for program in declared_programs():
            function = getattr(importlib.import_module(program.module), program.function)
            types = get_type_hints(function)
            self.assertEqual((types["request"], types["return"]), (program.request, program.result))

    def test_no_program_changes_its_user_by_itself(self):
        self.assertEqual(
            {*modules_matching(rb"os\.set(e|re|res)?uid\(")},
            {
                "ood.system.programs.user",
                "ood.system.process",
                "ood.proxy.process.privileges",
                "ood.cluster.features.standby.watchdog",  # starts Patroni, and stays root itself
            },
        )


class PrivatePythonCase(TestCase):
    """Starts programs from a Python, its libraries and ood in a directory like /root."""

    def setUp(self):
        private = self.directory()
        for name in ("python/bin", "venv/bin", "source"):
            (private / name).mkdir(parents=True)
        (private / "venv/bin/python").symlink_to(
            shutil.copy(sys.executable, private / "python/bin")
        )
        (private / "venv/pyvenv.cfg").write_text(f"home = {private}/python/bin\n")
        for name in {"lib", sys.platlibdir}:
            (private / "python" / name).symlink_to(Path(sys.base_prefix, name))
            (private / "venv" / name).symlink_to(Path(sys.prefix, name))
        self.source = private / "source"
        self.source.chmod(0o755)
        (self.source / "ood").symlink_to(PACKAGE)
        (self.source / "probe.py").write_text(PROBE_SOURCE)
        self.patch(sys, "executable", str(private / "venv/bin/python"))
        self.patch(ood, "__file__", str(self.source / "ood/__init__.py"))

    def directory(self):
        path = Path(tempfile.mkdtemp(prefix="ood-"))
        self.addCleanup(shutil.rmtree, path)
        return path

    def probe(self, code, seconds=60, **declared):
        return call_blocking(replace(PROBE, **declared), code, USER, seconds=seconds)


class CallTests(PrivatePythonCase):
    def crash(self, code, **options):
        return self.assertRaises(ProgramCrashError, self.probe, code, **options)

    def test_request_is_not_in_the_process_list_and_output_is_not_in_the_result(self):
        found = self.probe("print('s3cret'); result = open('/proc/self/cmdline').read()")
        self.assertNotIn("s3cret", found)

    def test_error_arrives_with_its_fields_even_if_it_is_not_utf8(self):
        error = self.assertRaises(
            HelperProgramError, self.probe, r"raise HelperProgramError('\udcff', 'b', 7)"
        )
        self.assertEqual((error.message, error.hint, error.code), (r"\udcff", "b", 7))

    def test_exception_signal_and_timeout_are_told_apart(self):
        self.assertRegex(self.crash("1 / 0").message, "^the probe .* 1: ZeroDivisionError")
        self.assertEqual(self.crash("os.kill(os.getpid(), 9)").ended.signal, signal.SIGKILL)
        self.assertTrue(self.crash("signal.pause()", seconds=0.1).ended.timed_out)

    def test_missing_mistyped_and_oversized_results_are_refused(self):
        self.assertIn("invalid", self.crash("os._exit(0)").message)
        self.assertIn("invalid", self.crash("result = 1").message)
        self.assertIn("too large", self.crash("result = 'x' * 100", reply_bytes_max=100).message)


@skipUnless(os.geteuid() == 0, "only root can change the user")
class OtherUserTests(PrivatePythonCase):
    def test_user_keeps_no_id_of_root_and_cannot_reach_python_by_its_path(self):
        ids = self.probe("result = str({*os.getresuid(), *os.getresgid(), *os.getgroups()})")
        self.assertEqual(ids, str({NOBODY}))
        code = "import re, msgspec, ood; files = re.__file__, msgspec.__file__, ood.__file__"
        self.assertEqual(
            self.probe(f"{code}; result = str(any(map(os.path.exists, files)))"), "False"
        )

    def test_modules_extensions_and_codecs_are_imported_on_demand(self):
        code = "import sqlite3, yaml._yaml, ood.errors; result = b'\\x81'.decode('cp850')"
        self.assertEqual(self.probe(code), "ü")

    def test_private_file_beside_the_modules_stays_private(self):
        (self.source / "private.py").touch(0o600)
        with self.assertRaisesRegex(ProgramCrashError, "PermissionError"):
            self.probe("import private")

    @run
    async def test_every_program_works(self):
        programs = declared_programs()
        with memory_file() as shared, socket.socket() as refusing:
            refusing.bind(("127.0.0.1", 0))
            examples = self.examples(shared, refusing.getsockname()[1])
            self.assertEqual({program.request for program in programs}, {*examples})
            for program in programs:
                request, content, expected = examples[program.request]
                with memory_file(content) as stdin, tempfile.TemporaryFile() as stdout:
                    try:
                        result = await ClientRunner(reactor).call(
                            program,
                            request,
                            USER,
                            stdin=stdin,
                            stdout=stdout.fileno(),
                            pass_fds=(shared,),
                        )
                    except ProgramCrashError:
                        raise
                    except HelperProgramError as error:
                        result = error
                self.assertRegex(str(result), expected, program.module)

    def examples(self, shared, port):
        """Return a request of each type, its input, and a pattern for the result or error."""
        app, target, private = self.directory(), self.directory(), self.directory()
        (app / "package.json").write_text('{"scripts": {"start": "node a.js"}}')
        (app / "a.js").write_text("require('http').createServer().listen(3000)")
        (app / "pnpm-workspace.yaml").write_text("packages: []\n")
        (app / "package-lock.json").write_text(
            '{"packages": {"node_modules/a": {"version": "1.0.0"}}}'
        )
        with closing(sqlite3.connect(app / "db")) as database:
            database.execute(SQL)
        with zipfile.ZipFile(private / "zip", "w") as archive:
            archive.writestr("dump.sql", SQL.encode("utf-16"))
        for path in (app, target, *app.iterdir()):
            os.chown(path, NOBODY, NOBODY)
        zipped, url = (private / "zip").read_bytes(), f"https://127.0.0.1:{port}"
        scan = ScanRequest(
            top=str(app), directory=str(app), env={"npm_config_registry": url}, is_static=True
        )
        node = NodeRequest(mirror=url, registry=url, platform="", scratch=str(app), target="")
        # The timeout ends the driver's attempts to connect.
        login = Login(
            engine="mongodb",
            host="127.0.0.1",
            port=port,
            database="a",
            user="a",
            password="a",
            options="timeoutMS=300",
        )
        mongodb = MongodbJob(login=login)
        counts = dict.fromkeys(("daily", "weekly", "monthly", "grace_days"), 1)
        prune = PruneOrder(
            directory=str(app), key="a", dry_run=True, search_path=os.defpath, **counts
        )
        sizes = SizeQuery(bytes(app), False, {"a": AppFiles([bytes(app)], frozenset({1}), [])})
        growth = GrowthQuery(mount=bytes(app), counts_inodes=False, since=0, pause_seconds=0)
        return {
            AddressQuery: (AddressQuery(("a.example",), 0.1, f"127.0.0.1:{port}"), b"", "None"),
            FileCheck: (FileCheck([bytes(app / "db")], is_sqlite=True), b"", "intact"),
            GrowthQuery: (growth, b"", "^{}$"),
            SizeQuery: (sizes, b"", "total=0"),
            list[int]: ([port], b"", r"^\[\]$"),
            tuple[str, int]: ((str(target), 0), b"", r"^\(\["),
            PruneOrder: (prune, b"", "no backups|need restic"),
            AnalysisRequest: (
                AnalysisRequest(stage=SOURCES, root=str(app), app="shop"),
                b"",
                "^Facts",
            ),
            ScanRequest: (scan, b"", "^Scan.*refused"),
            list[bytes]: ([bytes(app)], b"", r"^\[\([1-9]"),
            SearchRequest: (SearchRequest(str(app), "shop", LogQuery()), b"", r"^\[\]"),
            SqliteRequest: (SqliteRequest(bytes(private / "db"), bytes(app / "db")), b"", "^{}"),
            TablesRequest: (TablesRequest([bytes(app / "db")], 1, False), b"", "'notes': 0"),
            RelayRequest: (RelayRequest(shared, compressed=True), SQL.encode(), "^None"),
            str: ("postgres", zipped, "^None"),
            UnpackRequest: (UnpackRequest(str(target)), zipped, "^None"),
            Lookup: (Lookup("a..b", "a"), b"", "can't look up"),
            ProviderRequest: (
                ProviderRequest("powerdns", {}, ("a..b",), "a"),
                b"",
                "look up|powerdns",
            ),
            NodeRequest: (node, b"", "refused"),
            PostgresJob: (PostgresJob(restore="", digest=True), SQL.encode(), "^DumpJobResult"),
            MariadbRequest: (MariadbRequest(Inspect()), SQL.encode(), "^DumpJobResult"),
            MongodbJob: (mongodb, b"", "^MongoDB: "),
            tuple[Action, MongodbJob]: (("check", mongodb), b"", "^MongoDB: "),
        }
