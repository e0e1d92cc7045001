"""What a confined site can do with files and programs, on each version of Landlock."""

from __future__ import annotations

import json
import shutil
import tempfile
from pathlib import Path

from tests.sandbox.support import PROGRAM, ConfinedTestCase
from tests.support.http import get
from tests.support.ood import wait_until
from tests.support.ports import free_ports


class NewestKernelTests(ConfinedTestCase):
    def test_site_keeps_to_its_own_files_and_programs(self) -> None:
        common = self.open_directory("common")
        (common / "upload").write_text("a neighbour's")
        shutil.copy("/usr/bin/id", common / "id")
        (common / "id").chmod(0o4755)
        site = self.deployed({"bin/tool": PROGRAM}, allowRun=common / "id")

        self.assertEqual(site.tries("env", "TMPDIR"), str(site.temporary))
        self.assertEqual(site.tries("write", "server.js"), "EACCES")
        for place in (site.data, site.temporary, Path(site.tries("run", "pwd"))):
            self.assertEqual(site.runs_dropped(place / "miner"), "EACCES")
        self.assertEqual(site.tries("run", "bin/tool"), "ran")
        self.assertEqual(site.tries("mkdir", "uploads"), "done")
        self.assertEqual(site.tries("write", site.temporary / "photo"), "done")
        self.assertEqual(site.tries("rename", site.temporary / "photo", "uploads/photo"), "done")
        self.assertEqual(site.tries("read", "uploads/photo"), "written")
        self.assertEqual(site.tries("list", site.temporary), ["miner"])
        self.assertEqual((site.temporary / "miner").stat().st_mode & 0o777, 0o750)

        cache = next(site.data.parent.glob("cache-*"))
        for place in (common, cache):
            self.assertEqual(site.tries("write", place / site.name), "EACCES", place)
        self.assertEqual(site.tries("read", common / "upload"), "EACCES")
        self.assertEqual(site.tries("list", common), "EACCES")
        self.assertEqual(site.tries("run", common / "id", "-u"), str(site.data.stat().st_uid))
        self.assertRegex(site.tries("read", "/proc/self/limits"), r"Max processes +2048 +2048")

        by_hand = self.service.run("run", site.name, "--", "touch", str(common / "file"))
        self.assertIn("Permission denied", by_hand.stderr)

        self.service.ood("delete", site.name, "--purge")
        self.assertFalse(site.temporary.exists())


class Linux61Tests(NewestKernelTests):
    abi = 2


class Linux515Tests(NewestKernelTests):
    abi = 1


class ExceptionTests(ConfinedTestCase):
    def test_advice_for_a_refusal_allows_that_and_no_more(self) -> None:
        media, other = self.open_directory("media"), self.open_directory("other")
        (other / "list").write_text("entries")
        site = self.deployed()
        site.tries("mkdir", site.data / "tools")

        self.assertEqual(site.tries("write", media / "photo"), "EACCES")
        self.assertEqual(site.tries("read", other / "list"), "EACCES")
        self.assertEqual(site.runs_dropped(site.data / "tools/convert"), "EACCES")
        self.assertIn("'{data}/tools'", site.advice("run"))
        self.assertIn(
            f"did not allow the app to write {media}/photo", self.service.ood("why", site.name)
        )
        for action in ("write", "read", "run"):
            self.follow(site.advice(action))

        self.assertEqual(site.runs_dropped(site.data / "tools/convert"), "ran")
        self.assertEqual(site.runs_dropped(site.data / "miner"), "EACCES")
        self.assertEqual(site.runs_dropped(media / "miner"), "EACCES")
        self.assertEqual(site.tries("read", other / "list"), "entries")
        self.assertEqual(site.tries("write", other / "new"), "EACCES")

        site.tries("rename", site.data / "tools", site.data / "old")
        site.tries("link", site.data, site.data / "tools")
        self.service.ood("restart", site.name)
        self.assertEqual(site.tries("run", site.data / "miner"), "EACCES")

    def test_project_cannot_loosen_its_confinement(self) -> None:
        common = self.open_directory("common")
        wishes = {"confine": False, "allowWrite": [str(common)], "allowRun": ["{data}"]}
        site = self.deployed({"ood.json": json.dumps({**wishes, "env": {"HOME": str(common)}})})
        self.assertEqual(site.tries("write", common / "file"), "EACCES")
        self.assertEqual(site.runs_dropped(site.data / "miner"), "EACCES")

    def test_turning_it_on_leaves_the_old_workers_if_the_new_ones_fail(self) -> None:
        file = self.open_directory("common") / "state"
        site = self.deployed(confine=False, WRITE_AT_START=file)
        worker = site.tries("pid")
        self.assertIn("-s confine true", self.finding(site)["fix"])
        site.set("confine", True)
        failed = self.service.run("restart", site.name)
        self.assertIn(f"did not allow the app to read {file}", failed.stderr)
        self.assertEqual(site.tries("pid"), worker)
        self.assertIn("still has workers that are not sandboxed", self.finding(site)["text"])

        site.set("allowWrite", file.parent)
        self.service.ood("restart", site.name)
        self.assertEqual(site.tries("env", "TMPDIR"), str(site.temporary))
        self.assertEqual(site.tries("write", "server.js"), "EACCES")
        self.assertIn(", except for allowWrite", self.finding(site)["text"])

    def test_doctor_names_a_withdrawn_exception_while_a_worker_has_it(self) -> None:
        common = self.open_directory("common")
        site = self.deployed(allowWrite=common)
        self.service.ood("config", "-a", site.name, "--unset", "allowWrite")
        self.assertEqual(site.tries("write", common / "file"), "done")
        self.assertIn(f"except for allowWrite {common}", self.finding(site)["text"])
        self.service.ood("restart", site.name)
        wait_until(lambda: "except" not in self.finding(site)["text"], "the old worker has ended")

    def test_directory_of_a_neighbour_stays_hidden_once_it_runs_releases(self) -> None:
        other = self.planned({"secret": "a neighbour's"})
        place = Path(tempfile.mkdtemp(prefix="ood-", dir="/opt"))
        self.addCleanup(shutil.rmtree, place)
        shutil.copytree(other.source, place, dirs_exist_ok=True)
        options = ("--cwd", str(place), "--user", "new", "--port", str(other.port))
        self.service.ood("init", other.name, *options)
        self.service.ood("deploy", other.name)
        site = self.deployed()
        self.assertEqual(site.tries("read", place / "secret"), "EACCES")

    def test_directory_of_a_neighbour_is_hidden_behind_a_link(self) -> None:
        place = Path(tempfile.mkdtemp(prefix="ood-", dir="/opt"))
        self.addCleanup(shutil.rmtree, place)
        place.chmod(0o755)
        (place / "index.html").write_text("a neighbour's")
        link = self.service.directory / "current"
        link.symlink_to(place)
        self.service.ood("init", "other", "--static", str(link), "--port", str(*free_ports(1)))
        self.assertEqual(self.deployed().tries("read", place / "index.html"), "EACCES")

    def test_source_of_a_neighbour_is_hidden_if_it_is_given_as_a_url(self) -> None:
        place = Path(tempfile.mkdtemp(prefix="ood ", dir="/opt"))
        self.addCleanup(shutil.rmtree, place)
        place.chmod(0o755)
        (place / "secret").write_text("a neighbour's")
        self.deployed().set("source", place.as_uri())
        self.assertEqual(self.deployed().tries("read", place / "secret"), "EACCES")

    def test_repository_of_a_neighbour_is_hidden_by_each_name_that_git_takes(self) -> None:
        place = Path(tempfile.mkdtemp(prefix="ood", dir="/opt"))
        self.addCleanup(shutil.rmtree, place)
        place.chmod(0o755)
        files = (place / "bare.git/HEAD", place / "work/.env")
        for file, source in zip(files, ("bare", "work/.git/"), strict=True):
            file.parent.mkdir()
            file.write_text("a neighbour's")
            self.deployed().set("source", f"file://{place}/{source}")
        site = self.deployed()
        self.assertEqual([site.tries("read", file) for file in files], ["EACCES", "EACCES"])

    def test_front_end_cannot_be_a_link_to_a_neighbour(self) -> None:
        other = self.open_directory("other")
        (other / "plan.txt").write_text("a neighbour's")
        site = self.deployed({"ood.json": json.dumps({"frontend": "pages"})})
        address = (self.service.http_port, f"{site.name}.localhost", "/plan.txt")
        self.assertEqual(site.tries("link", other, "pages"), "done")
        self.assertNotIn(b"a neighbour's", get(*address).body)

    def test_job_is_confined(self) -> None:
        file = self.open_directory("common") / "state"
        site = self.planned({"job.js": f"require('fs').writeFileSync('{file}', '')"})
        self.service.ood(
            "init", site.name, str(site.source), "--script", "job.js", "-s", "type", "job"
        )
        self.service.run("start", site.name)
        self.assertIn(f"allowWrite {file.parent}", site.advice("write"))
        self.assertFalse(file.exists())
